//! Logins with SASL and client certificates, and the end of a login.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{ApiVersionsRequest, FetchRequest, MetadataRequest};
use listener::Tls;
use login::ScramMechanism;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;
use tls::{Identity, ServerFiles, ServerTls, TrustRoots};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::fetch::until_waiting;
use crate::sasl::{FAILED, PASSWORD, PLAIN, SHA_256, SHA_512, password, respond};
use crate::server::{Connection, Server, topic};

const ILLEGAL_STATE: i16 = 34;

/// Starts a cluster with users and two topics, of which ann may see one.
async fn secured() -> Server {
    secure(Server::start().await).await
}

async fn secure(server: Server) -> Server {
    server.create_topic("open", 1).await;
    server.create_topic("secret", 1).await;
    server.add_rule("allow ann read topic open").await;
    server.with_users().await
}

#[tokio::test(start_paused = true)]
async fn every_mechanism_and_version_gives_the_rights_of_the_user() {
    let server = secured().await;
    for mechanism in [PLAIN, SHA_256, SHA_512] {
        for version in [None, Some(0), Some(1), Some(2)] {
            let mut client = server.connect();
            let outcome = client
                .log_in_with(version, mechanism, "ann", PASSWORD)
                .await;
            assert_eq!(outcome, Ok(()), "{mechanism} {version:?}");
            assert_eq!(client.visible_topics().await, Some(1));
        }
        for (version, user, password) in [(None, "ann", "wrong"), (Some(0), "eve", PASSWORD)] {
            let mut client = server.connect();
            let outcome = client.log_in_with(version, mechanism, user, password).await;
            assert_eq!(outcome, Err(FAILED), "{mechanism} {user}");
            assert_eq!(client.receive_frame().await, None);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_login_is_served_before_a_required_login() {
    let server = secured().await;
    let mut client = server.connect();
    let versions = client.call(0, &ApiVersionsRequest::default()).await;
    assert_eq!(versions.error_code, 0);
    assert_eq!(client.visible_topics().await, None);

    let mut client = server.connect();
    client.stream.write_i32(1 << 20).await.unwrap();
    assert_eq!(client.receive_frame().await, None);

    server.add_rule("allow anonymous read topic open").await;
    assert_eq!(server.connect().visible_topics().await, Some(1));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_log_in_is_disconnected() {
    let server = Server::with(|it| {
        it.limits.body_timeout = Duration::from_millis(50);
        it.login.is_required = true;
    })
    .await;
    assert_eq!(server.connect().receive_frame().await, None);
}

#[tokio::test(start_paused = true)]
async fn half_sent_requests_delay_neither_a_login_nor_another_user() {
    const POOL_BYTES: usize = 1 << 20;
    let server = secure(Server::with(|it| it.limits.memory.requests = POOL_BYTES).await).await;
    let mut stalled = Vec::new();
    for _ in 0..30 {
        stalled.extend([server.connect_as("ann").await, server.connect()]);
    }
    for client in &mut stalled {
        client.stream.write_i32(60_000).await.unwrap();
        let part = vec![0; 50_000];
        let _ =
            tokio::time::timeout(Duration::from_millis(1), client.stream.write_all(&part)).await;
    }
    tokio::time::sleep(Duration::from_millis(10)).await;
    assert!(server.door.budget().memory().requests.bytes() > POOL_BYTES);
    let began = tokio::time::Instant::now();
    let mut root = server.connect_as("root").await;
    assert_eq!(root.visible_topics().await, Some(2));
    assert!(began.elapsed() < Duration::from_millis(100));
}

#[tokio::test(start_paused = true)]
async fn a_broken_exchange_gets_an_error_and_is_closed() {
    let server = secured().await;
    let mut clients = [(); 5].map(|()| server.connect());
    assert_eq!(clients[0].handshake(1, "GSSAPI").await, 33);
    let too_early = clients[1].authenticate(2, "\0ann\0x").await;
    assert_eq!(too_early.error_code, ILLEGAL_STATE);
    assert_eq!(clients[2].handshake(1, PLAIN).await, 0);
    assert_eq!(clients[2].handshake(1, PLAIN).await, ILLEGAL_STATE);
    assert_eq!(clients[3].handshake(1, SHA_256).await, 0);
    let response = clients[3].authenticate(2, "n,,n=,r=hunter2").await;
    assert_eq!(response.error_code, FAILED);
    assert!(!response.error_message.unwrap().contains("hunter2"));
    assert_eq!(clients[4].log_in(PLAIN, "ann", PASSWORD).await, 0);
    assert_eq!(clients[4].handshake(1, PLAIN).await, 0);
    clients[4].send(1, &MetadataRequest::default()).await;
    for mut client in clients {
        assert_eq!(client.receive_frame().await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_scram_proof_cannot_be_replayed() {
    let server = secured().await;
    let bare = "n=ann,r=nonce,tokenauth=false";
    let mut recorded = None;
    for expected in [0, FAILED] {
        let mut client = server.connect();
        client.handshake(1, SHA_256).await;
        let response = client.authenticate(2, &format!("n,,{bare}")).await;
        let challenge = str::from_utf8(&response.auth_bytes).unwrap();
        let (last, _) = recorded
            .get_or_insert_with(|| respond(ScramMechanism::Sha256, bare, challenge, PASSWORD));
        assert_eq!(client.authenticate(2, last).await.error_code, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_may_log_in_again_as_the_same_user_only() {
    let server = secured().await;
    let mut client = server.connect_as("ann").await;
    assert_eq!(client.visible_topics().await, Some(1));
    assert_eq!(client.log_in(SHA_512, "ann", PASSWORD).await, 0);
    assert_eq!(client.visible_topics().await, Some(1));
    assert_eq!(client.log_in(PLAIN, "root", PASSWORD).await, FAILED);
    assert_eq!(client.receive_frame().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_closed_when_its_credential_ends() {
    let server = secured().await;
    let owner = &server.broker;
    let hour = Duration::from_secs(3600);
    let (_, token) = owner.add_token("ann", "ci", Some(hour)).await.unwrap();
    let mut by_token = server.connect();
    by_token.handshake(1, PLAIN).await;
    let message = format!("\0any\0{}", token.exposed());
    let lifetime_ms = by_token.authenticate(1, &message).await.session_lifetime_ms;
    assert!((1..=3_600_000).contains(&lifetime_ms));

    let mut by_scram = server.connect();
    assert_eq!(by_scram.log_in(SHA_512, "ann", PASSWORD).await, 0);
    let mut by_plain = server.connect_as("ann").await;
    owner.change_user("ann", password("new")).await.unwrap();
    assert_eq!(by_scram.receive_frame().await, None);
    assert_eq!(by_plain.receive_frame().await, None);

    assert_eq!(by_token.visible_topics().await, Some(1));
    owner.revoke_token("ann", "ci").await.unwrap();
    assert_eq!(by_token.receive_frame().await, None);

    let lifetime = Some(hour / 10_000);
    let (_, token) = owner.add_token("ann", "ci", lifetime).await.unwrap();
    let mut expiring = server.connect();
    assert_eq!(expiring.log_in(PLAIN, "any", token.exposed()).await, 0);
    assert_eq!(expiring.receive_frame().await, None);

    let mut deleted = server.connect_as("root").await;
    owner.delete_user("root", false).await.unwrap();
    let began = tokio::time::Instant::now();
    assert_eq!(deleted.receive_frame().await, None);
    assert_eq!(began.elapsed().as_secs(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_fetch_ends_without_a_response_when_its_user_is_deleted() {
    let server = secured().await;
    let mut ann = server.connect_as("ann").await;
    let partition = FetchPartition::default().with_partition_max_bytes(1024);
    let open = FetchTopic::default().with_topic(topic("open"));
    let request = FetchRequest::default()
        .with_max_wait_ms(600_000)
        .with_min_bytes(1)
        .with_topics(vec![open.with_partitions(vec![partition])]);
    ann.send(11, &request).await;
    until_waiting(&server, 1).await;
    server.broker.delete_user("ann", false).await.unwrap();
    assert_eq!(ann.receive_frame().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_cluster_without_users_ignores_plain_until_it_has_some() {
    let server = Server::start().await;
    assert_eq!(server.try_login(SHA_256, "ann", PASSWORD).await, FAILED);
    let mut plain = server.connect_as("ann").await;
    let mut anonymous = server.connect();
    assert_eq!(plain.visible_topics().await, Some(0));
    server.add_rule("allow anonymous describe cluster").await;
    let _server = server.with_users().await;
    assert_eq!(plain.visible_topics().await, None);
    assert_eq!(anonymous.visible_topics().await, Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_logs_in_unless_sasl_follows() {
    let pki = Pki::new();
    let files = ServerFiles {
        identity: pki.issue("node"),
        client_authorities: Some(pki.directory.path().join("ca.crt")),
    };
    let tls = Some(Tls {
        server: ServerTls::load(files).unwrap(),
        is_required: true,
    });
    let server = secure(Server::with(|it| it.tls = tls).await).await;
    let mut ann = pki.connect(&server, "ann").await;
    assert_eq!(ann.visible_topics().await, Some(1));
    let mut eve = pki.connect(&server, "eve").await;
    assert_eq!(eve.visible_topics().await, None);
    for name in ["ann", "eve"] {
        let mut client = pki.connect(&server, name).await;
        assert_eq!(client.log_in(SHA_256, "root", PASSWORD).await, 0);
        assert_eq!(client.visible_topics().await, Some(2));
    }
    server.broker.delete_user("ann", false).await.unwrap();
    assert_eq!(ann.receive_frame().await, None);
}

struct Pki {
    directory: TempDir,
    authority: CertifiedIssuer<'static, KeyPair>,
}

impl Pki {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let directory = TempDir::new().unwrap();
        std::fs::write(directory.path().join("ca.crt"), authority.pem()).unwrap();
        Self {
            directory,
            authority,
        }
    }

    fn issue(&self, name: &str) -> Identity {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.authority).unwrap();
        let path = |kind| self.directory.path().join(format!("{name}.{kind}"));
        std::fs::write(path("crt"), certificate.pem()).unwrap();
        std::fs::write(path("key"), key.serialize_pem()).unwrap();
        std::fs::set_permissions(path("key"), Permissions::from_mode(0o600)).unwrap();
        Identity {
            certificate: path("crt"),
            key: path("key"),
        }
    }

    /// Connects with a certificate for `name`, through a local tunnel that encrypts.
    async fn connect(&self, server: &Server, name: &str) -> Connection {
        let authority = self.directory.path().join("ca.crt");
        let config =
            tls::client_config(TrustRoots::File(&authority), Some(&self.issue(name))).unwrap();
        let tcp = TcpStream::connect(server.address).await.unwrap();
        let encrypted =
            TlsConnector::from(Arc::new(config)).connect("node".try_into().unwrap(), tcp);
        let mut encrypted = encrypted.await.unwrap();
        let (client, mut plain) = tokio::io::duplex(4096);
        tokio::spawn(
            async move { tokio::io::copy_bidirectional(&mut plain, &mut encrypted).await },
        );
        Connection::new(client)
    }
}
