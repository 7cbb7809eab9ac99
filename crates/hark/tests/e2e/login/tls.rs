//! TLS on the client port: certificate reloads, closed connections, and secrets over plain HTTP.

use std::path::Path;
use std::sync::Arc;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::Secured;
use crate::fixtures::run;
use crate::until;

async fn connect(it: &Secured) -> TlsStream<TcpStream> {
    let ca = it.path("pki/ca.crt");
    let config = tls::client_config(tls::TrustRoots::File(Path::new(&ca)), None).unwrap();
    let tcp = TcpStream::connect(it.node.http).await.unwrap();
    let name = "node.example".try_into().unwrap();
    TlsConnector::from(Arc::new(config))
        .connect(name, tcp)
        .await
        .unwrap()
}

async fn polls_waiting(it: &Secured, count: u64) {
    let waiting = async || it.node.status().await.unwrap().counters.polls_waiting == count;
    until("so many polls wait", waiting).await;
}

#[tokio::test]
async fn new_certificates_are_used_without_a_restart() {
    let it = Secured::start(&[]).await;
    let mut open = connect(&it).await;
    // The node closes a new connection after 10 s of silence, but one that has sent a request only after 75 s.
    let first = b"GET /healthz HTTP/1.1\r\nhost: node.example\r\n\r\n";
    open.write_all(first).await.unwrap();
    it.hark("init --hosts node.example --dir next").ok();
    let by_next = || it.hark("status --ca next/ca.crt");
    by_next().fails(77, "unknown authority");

    let replace = |name: &str| {
        let [from, to] =
            ["next", "pki"].map(|dir| it.path(&format!("{dir}/server-node.example/{name}")));
        std::fs::rename(from, to).unwrap();
    };
    replace("server.crt");
    until("it sees half of them", async || {
        it.all_files().contains("keeping the old ones")
    })
    .await;
    it.hark("status").ok();
    replace("server.key");
    until("it has both", async || by_next().output().0 == 0).await;

    open.write_all(b"GET /healthz HTTP/1.0\r\n\r\n")
        .await
        .unwrap();
    let mut answer = String::new();
    open.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert!(answer.contains("HTTP/1.0 200"), "{answer}");
}

#[tokio::test]
async fn a_poll_over_tls_is_answered_in_full_or_freed_when_its_client_is_gone() {
    let it = Secured::start(&[]).await;
    it.hark("topic create t").ok();
    let poll = b"GET /poll?topic=t&timeout_ms=300000 HTTP/1.1\r\nhost: node.example\r\nconnection: close\r\n\r\n";
    let mut clients = Vec::new();
    for _ in 0..4 {
        clients.push(connect(&it).await);
        clients.last_mut().unwrap().write_all(poll).await.unwrap();
    }
    polls_waiting(&it, 4).await;
    // Clients 1 and 2 half-close cleanly. Then clients 2 and 3 disconnect.
    for client in &mut clients[1..3] {
        client.shutdown().await.unwrap();
    }
    clients.truncate(2);
    polls_waiting(&it, 2).await;

    let message = "large".repeat(100_000);
    it.hark("pub t").input(&message).ok();
    for mut client in clients {
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.unwrap();
        assert!(answer.contains("200 OK") && answer.len() > message.len());
    }
}

#[test]
fn a_secret_is_not_sent_in_clear_to_another_machine() {
    // The client treats this name as remote, but it can only resolve to loopback.
    let plain = "http://far.localhost:1".to_owned();
    let refusal = "not sent over plain HTTP";
    run(&plain, "topic list")
        .login("alice", "secret")
        .fails(77, refusal);
    run(&plain, "pub t m")
        .env("HARK_TOKEN", "hark_a")
        .fails(77, refusal);
    run(&plain, "token add ci --for alice").fails(77, refusal);
    run(&plain, "user password alice --password-file -")
        .input("new")
        .fails(77, refusal);
}
