//! SCRAM across nodes: challenges, throttling, and the version that imported credentials need.

use std::net::IpAddr;

use broker::{AccessError, Broker, LoginOptions, ScramChange, UserChanges};
use futures_util::future::join_all;
use login::ScramMechanism::Sha256;
use login::{LoginProof, ScramCredential, ScramExchange, ScramStart};
use model::NodeId;

use crate::cluster::Hub;

async fn start(node: &Broker, user: &str) -> ScramExchange {
    let first = ScramStart::parse(format!("n,,n={user},r=x").as_bytes()).unwrap();
    node.start_scram(Sha256, first).await.unwrap()
}

/// Returns the salt and the iteration count of a challenge.
async fn parameters(node: &Broker, user: &str) -> String {
    let exchange = start(node, user).await;
    exchange.challenge().split_once(',').unwrap().1.to_owned()
}

fn credential(password: &str) -> ScramChange {
    let salted = Sha256.salt_password(password, b"salt", 4096);
    ScramChange::Set(ScramCredential::import(Sha256, b"salt", 4096, &salted).unwrap())
}

async fn add_root(node: &Broker) {
    let settings = UserChanges {
        password: Some("secret".to_owned().into()),
        is_admin: Some(true),
    };
    node.add_user("root", settings).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn challenges_do_not_reveal_which_users_exist() {
    let (_hub, nodes) = Hub::of(2).await;
    let one = &nodes[0].broker;
    let other = &nodes[1].broker;
    add_root(one).await;
    let unknown = parameters(one, "eve").await;
    assert_eq!(unknown.len(), parameters(one, "root").await.len());
    assert_ne!(unknown, parameters(one, "eva").await);
    one.change_scram("ann", &credential("a")).await.unwrap();
    assert_eq!(unknown, parameters(other, "eve").await);
}

#[tokio::test(start_paused = true)]
async fn a_stale_node_challenges_with_the_newest_salt() {
    let (hub, nodes) = Hub::of(2).await;
    add_root(&nodes[0].broker).await;
    hub.set_stale(NodeId(1), true);
    let change = credential("a");
    nodes[0].change_scram("ann", &change).await.unwrap();
    assert_eq!(
        parameters(&nodes[1].broker, "ann").await,
        "s=c2FsdA==,i=4096"
    );
}

#[tokio::test(start_paused = true)]
async fn guesses_are_throttled_without_delaying_passwords() {
    let (_hub, nodes) = Hub::of(1).await;
    let node = &nodes[0].broker;
    let address = Some(IpAddr::from([192, 0, 2, 1]));
    add_root(node).await;
    let client = node.client(LoginOptions::default());
    let guess = async |number: u8| {
        let exchange = start(node, "root").await;
        let nonce = exchange.challenge().split(',').next().unwrap();
        let last = format!("c=biws,{nonce},p={number:042}A=");
        let proof = LoginProof::Scram(Box::new(exchange.proof(last.as_bytes()).unwrap()));
        client.log_in(&proof, address).await.unwrap_err()
    };
    let errors = join_all((0..40).map(&guess)).await;
    assert!(errors.contains(&AccessError::TooManyLogins));
    let password = LoginProof::of_password("root", "secret");
    assert!(client.log_in(&password, address).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn importing_credentials_raises_the_version() {
    let (hub, nodes) = Hub::of(1).await;
    let node = &nodes[0].broker;
    let change = credential("a");
    let version = hub.catalog().version();
    node.change_scram("ann", &change).await.unwrap_err();
    assert_eq!(hub.catalog().version(), version, "a first user is refused");

    let (hub, nodes) = Hub::of(2).await;
    let node = &nodes[1].broker;
    add_root(node).await;
    node.change_scram("ann", &change).await.unwrap();
    assert_eq!(hub.catalog().version(), 13);
    let client = node.client(LoginOptions::default());
    let basic = b"Basic YW5uOmE=";
    let principal = client.log_in(&LoginProof::of_header(basic), None).await;
    assert_eq!(principal.unwrap().user(), Some("ann"));
}
