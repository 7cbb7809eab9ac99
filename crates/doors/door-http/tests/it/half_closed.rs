//! Clients that close their sending side after their request.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::Instant;

use crate::node::{
    Node, TIMEOUT, assert_status, node, node_with, raw_over, until_counted, waiting_polls,
};

async fn send_and_half_close(node: &Node, line: &str, rest: &str) -> TcpStream {
    let mut stream = TcpStream::connect(node.address).await.unwrap();
    let request = format!("{line}\r\nhost: localhost\r\n{rest}");
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.shutdown().await.unwrap();
    stream
}

async fn send_and_disconnect(node: &Node, line: &str, body: &Value) {
    // Corking sends the request and the end of the connection in one segment, as a paused node finds them.
    let mut stream = std::net::TcpStream::connect(node.address).unwrap();
    socket2::SockRef::from(&stream).set_tcp_cork(true).unwrap();
    let body = body.to_string();
    let length = body.len();
    let request = format!("{line}\r\nhost: localhost\r\ncontent-length: {length}\r\n\r\n{body}");
    std::io::Write::write_all(&mut stream, request.as_bytes()).unwrap();
    drop(stream);

    // Long enough for the node to probe the client, and to serve it if it does not notice the reset.
    tokio::time::sleep(Duration::from_secs(1)).await;
}

async fn read_until(stream: &mut TcpStream, wanted: &str) -> String {
    let mut bytes = Vec::new();
    let started = Instant::now();
    loop {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        assert!(started.elapsed() < TIMEOUT, "no {wanted:?} in {text}");
        if text.contains(wanted) {
            return text;
        }
        let read = tokio::time::timeout(TIMEOUT, stream.read_buf(&mut bytes)).await;
        assert_ne!(read.unwrap().unwrap(), 0, "no {wanted:?} in {text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn half_closed_clients_get_their_responses() {
    let node = node().await;
    let body = r#"{"topic":"t","message":"x"}"#;
    let rest = format!("content-length: {}\r\n\r\n{body}", body.len());
    for version in ["1.0", "1.1"] {
        let mut publish =
            send_and_half_close(&node, &format!("POST /publish HTTP/{version}"), &rest).await;
        let receipt = read_until(&mut publish, "\"offset\"").await;
        assert!(
            receipt.starts_with(&format!("HTTP/{version} 200")),
            "{receipt}"
        );
        let mut poll =
            send_and_half_close(&node, &format!("GET /poll?topic=t HTTP/{version}"), "\r\n").await;
        waiting_polls(&node, 1).await;
        let probe = read_until(&mut poll, "H").await;
        node.publish("t", "news").await;
        let polled = probe + &read_until(&mut poll, "news").await;
        assert!(
            polled.starts_with(&format!("HTTP/{version} 200")),
            "{polled}"
        );
    }
    let mut stream = send_and_half_close(&node, "GET /topics/t/stream HTTP/1.1", "\r\n").await;
    read_until(&mut stream, "heartbeat").await;
    node.publish("t", "more").await;
    read_until(&mut stream, "more").await;
    // A truncated body is an error, and is not treated as a half-close.
    let truncated = "content-length: 9\r\n\r\n{";
    let mut broken = send_and_half_close(&node, "POST /publish HTTP/1.1", truncated).await;
    read_until(&mut broken, "body_incomplete").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disconnected_client_frees_its_slot() {
    // Disable heartbeats, so that only the probe can detect the disconnect in time.
    let node = node_with(|it| it.options.heartbeat = Duration::from_secs(3600)).await;
    node.publish("t", "old").await;
    for path in [
        "/poll?topic=t&timeout_ms=300000",
        "/poll?topic=early&timeout_ms=300000",
        "/poll?topic=t&group=g&consumer=c&from=latest&timeout_ms=300000",
        "/topics/t/batches?timeout_ms=300000",
        "/topics/t/stream",
    ] {
        let client = send_and_half_close(&node, &format!("GET {path} HTTP/1.1"), "\r\n").await;
        waiting_polls(&node, 1).await;
        drop(client);
        until_counted(&node, |counters| counters.polls_waiting == 0).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_take_gets_ready_messages_but_does_not_wait() {
    let node = node().await;
    let body = r#"{"topic":"t","group":"q","timeout_ms":300000,"lease_ms":600000}"#;
    let rest = format!("content-length: {}\r\n\r\n{body}", body.len());
    for version in ["1.0", "1.1"] {
        let line = format!("POST /take HTTP/{version}");
        let mut idle = send_and_half_close(&node, &line, &rest).await;
        read_until(&mut idle, r#""records":[]"#).await;
        node.publish("t", "job").await;
        // A slow disk can make the first take come back empty, but must not cost an attempt.
        let started = Instant::now();
        loop {
            let mut take = send_and_half_close(&node, &line, &rest).await;
            if read_until(&mut take, "]").await.contains(r#""attempt":1"#) {
                break;
            }
            assert!(started.elapsed() < TIMEOUT);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closed_connection_gets_no_lease() {
    let node = node().await;
    let take = json!({"topic": "t", "group": "q", "lease_ms": 600_000});
    node.publish("t", "first").await;
    node.post_ok("/take", take.clone()).await;

    for (version, timeout_ms) in [("1.0", 0), ("1.0", 60_000), ("1.1", 0), ("1.1", 60_000)] {
        node.publish("t", "job").await;
        let mut body = take.clone();
        body["timeout_ms"] = timeout_ms.into();
        send_and_disconnect(&node, &format!("POST /take HTTP/{version}"), &body).await;

        let taken = node.post_ok("/take", take.clone()).await;
        assert_eq!(taken["records"][0]["attempt"], 1, "{version} {timeout_ms}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closed_connection_joins_no_group() {
    let node = node().await;
    node.publish("t", "first").await;
    let member = |topic, consumer| json!({"topic": topic, "group": "g", "consumer": consumer});
    node.post_ok("/subscribe", member("t", "stays")).await;

    for (path, topic) in [("/poll", "t"), ("/poll", "t*"), ("/subscribe", "t")] {
        let line = format!("POST {path} HTTP/1.1");
        send_and_disconnect(&node, &line, &member(topic, "gone")).await;

        let group = node.get_ok("/admin/groups/g").await.to_string();
        assert!(
            group.contains("stays") && !group.contains("gone"),
            "{path} {topic}: {group}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_prompt_response_comes_without_a_probe() {
    let node = node().await;
    let mut stream = node.connect();
    let request =
        b"POST /topics/t/records HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\n\r\nx";
    stream.write_all(request).await.unwrap();
    stream.shutdown().await.unwrap();
    let response = raw_over(stream, b"").await;
    assert_status(&response, 200);
}
