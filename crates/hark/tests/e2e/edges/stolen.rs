//! A hub, and a peer that has the files of one of its edge nodes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catalog::{Command, Encryption, PeerIdentity, Refusal, User};
use model::{Incarnation, NodeId, StorageId};
use peer::{AdmissionPolicy, PeerOptions, PeerSecurity, Peers, Service, Target};

use super::edge;
use crate::fixtures::{Cluster, run};
use crate::until;

const TIMEOUT: Duration = Duration::from_secs(30);
const SHOP: u16 = 5;

struct Claim(PeerIdentity);

impl AdmissionPolicy for Claim {
    fn claim(&self) -> PeerIdentity {
        self.0.clone()
    }

    fn admit(&self, _: &PeerIdentity) -> Result<(), Refusal> {
        Ok(())
    }
}

/// Calls the hub with the shop's certificate, and returns the response or the error as text.
async fn call(hubs: &Cluster, id: u16, is_edge: bool, service: Service, body: &[u8]) -> String {
    let boot = catalog::new_boot_id([7; 16], Encryption::Off);
    let claim = PeerIdentity {
        cluster: None,
        id: Some(NodeId(id)),
        storage: StorageId::from_bytes([7; 16]),
        boot: if is_edge {
            catalog::edge_boot_id(boot)
        } else {
            boot
        },
        known_boots: Vec::new(),
        incarnation: Incarnation(99),
    };
    let security = PeerSecurity::load(&hubs.path("secrets/node-5"), None).unwrap();
    let peers = Peers::new(PeerOptions::new(security, 1), Arc::new(Claim(claim)));
    let hub = Target::anybody(hubs.nodes[0].peer.to_string());
    match peers
        .call(&hub, service, body.to_vec().into(), TIMEOUT)
        .await
    {
        Ok(response) => String::from_utf8_lossy(&response).into_owned(),
        Err(error) => error.to_string(),
    }
}

/// Encodes the shop's proposal to node 0.
fn proposal(command: &Command) -> Vec<u8> {
    let command = command.encode();
    let ids = [0, u64::from(SHOP)].map(u64::to_be_bytes).concat();
    let length = u32::try_from(command.len()).unwrap().to_be_bytes();
    [&ids[..], &[6; 17], &length, &command].concat()
}

#[tokio::test]
async fn the_files_of_an_edge_node_give_its_topics_until_it_is_removed() {
    let mut hubs = Cluster::new(1).with_certificates();
    hubs.introduce();
    hubs.node(0).up().await.unwrap();
    let hub = hubs.servers();
    let secrets = hubs.path("secrets");
    let init = run(&hub, "init --ids 5 --edge");
    init.env("HARK_INIT_DIR", secrets.to_str().unwrap()).ok();
    let key = |dir: &str| std::fs::read(secrets.join(dir).join("cluster.key")).unwrap();
    assert_ne!(key("node-5"), key("node-0"));
    let mut shop = edge(&hubs, SHOP.into());
    shop.options([format!("--cluster-dir={}/node-5", secrets.display())]);
    shop.up().await.unwrap();

    run(&shop.url(), "pub prices high").ok();
    run(&hub, "node confine 5 sales shop.*").ok();
    assert!(run(&hub, "node list").ok().contains("sales,shop.*"));
    until("the shop knows its topics", async || {
        run(&shop.url(), "node list").ok().contains("sales,shop.*")
    })
    .await;
    run(&shop.url(), "pub sales tea").ok();
    for words in [
        "pub prices low",
        "user add thief --admin --no-password",
        "node unconfine 5",
    ] {
        let (code, _, warned) = run(&shop.url(), words).output();
        assert!(code != 0 && warned.contains("to a hub"), "{warned}");
    }

    let add_user = proposal(&Command::PutUser(User {
        name: "thief".to_owned(),
        credential: Vec::new(),
    }));
    for ((id, is_edge), service, expected) in [
        ((SHOP, true), Service::Control, "send the request to a hub"),
        ((SHOP, true), Service::Relay, "only a hub"),
        ((SHOP, true), Service::Passed, "only a hub"),
        ((SHOP, true), Service::MemberSync, "only a hub"),
        ((SHOP, false), Service::Control, "that of an edge node"),
        ((0, true), Service::Control, "not that of node 0"),
    ] {
        let answer = call(&hubs, id, is_edge, service, &add_user).await;
        assert!(answer.contains(expected), "{service:?}: {answer}");
    }
    assert!(!run(&hub, "user list").ok().contains("thief"));
    let printed = hubs.nodes[0].printed();
    assert!(
        printed.contains("refused a change of the cluster"),
        "{printed}"
    );

    // The shop still runs, as a thief would let it.
    run(&hub, "node drain 5").ok();
    run(&hub, "node remove 5 --lose-partitions --yes").ok();
    let answer = call(&hubs, SHOP, true, Service::Ping, b"").await;
    assert!(answer.contains("was removed"), "{answer}");
}

/// Returns true if a file below `path` has these bytes.
fn has_bytes(path: &Path, bytes: &[u8]) -> bool {
    match std::fs::read_dir(path) {
        Ok(mut entries) => entries.any(|it| has_bytes(&it.unwrap().path(), bytes)),
        Err(_) => std::fs::read(path).is_ok_and(|file| {
            let pages = file.chunks(4096).filter(|page| *page != [0; 4096]);
            pages
                .collect::<Vec<_>>()
                .concat()
                .windows(bytes.len())
                .any(|it| it == bytes)
        }),
    }
}

#[tokio::test]
async fn an_edge_node_keeps_only_the_credentials_of_its_users() {
    let mut hubs = Cluster::form(1).await;
    let hub = hubs.servers();
    let owner = std::fs::read_to_string(hubs.nodes[0].data.join("admin.token")).unwrap();
    let administer = |words: &str| run(&hub, words).env("HARK_TOKEN", owner.trim()).ok();
    let add_token = |user: &str, name: &str| {
        let text = administer(&format!("token add {name} --for {user}"))
            .trim()
            .to_owned();
        let hash = login::Token::parse(&text).unwrap().hash;
        (text, hash)
    };
    let mut shop = edge(&hubs, SHOP.into());
    shop.up().await.unwrap();
    administer("user add root --admin --no-password");
    administer("user add till --no-password");
    administer("acl allow till read,write sales");
    administer("topic create sales --mode gossip");
    let (root, root_hash) = add_token("root", "first");
    let (till, till_hash) = add_token("till", "first");
    let url = shop.url();
    let data = shop.data.clone();
    let publish = |token: &str| run(&url, "pub sales tea").env("HARK_TOKEN", token);
    publish(&root).ok();
    assert!(has_bytes(&data, &root_hash));

    let listed = administer("node confine 5 --users ti*,clerk");
    assert!(listed.contains("ti*,clerk"), "{listed}");
    until("the hash has left the disk", async || {
        !has_bytes(&data, &root_hash)
    })
    .await;
    let (_, later_hash) = add_token("root", "later");
    let (later_till, _) = add_token("till", "later");
    publish(&later_till).ok();
    assert!(has_bytes(&data, &till_hash) && !has_bytes(&data, &later_hash));
    let unknown = run(&url, "pub sales tea").login("unknown", "some password");
    for refused in [publish(&root), unknown] {
        let (code, _, warned) = refused.output();
        assert!(
            code != 0 && warned.contains("confined to other users"),
            "{warned}"
        );
    }

    administer("node unconfine 5");
    until("the user can log in again", async || {
        publish(&root).output().0 == 0
    })
    .await;
    administer("node confine 5 --users till");
    until("the hash has left the disk", async || {
        !has_bytes(&data, &later_hash)
    })
    .await;
    hubs.nodes[0].kill();
    shop.kill();
    shop.up().await.unwrap();
    publish(&till).ok();
}
