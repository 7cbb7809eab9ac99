//! The memory budget for requests.

use std::time::Duration;

use broker::UserChanges;
use reqwest::Method;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::time::{Instant, timeout};

use crate::client::Request;
use crate::node::{NDJSON, Node, execute, node_with, until_counted};

const LARGE: usize = 700_000;
const BODY_BYTES: &str = "hark_http_body_bytes";

/// Starts a node with memory for one large request at a time.
async fn small_node() -> Node {
    let node = node_with(|it| {
        it.limits.memory.requests = 1_000_000;
        it.limits.memory_timeout = Duration::from_millis(300);
        it.limits.slow_timeout = Duration::from_millis(50);
    })
    .await;
    node.publish("t", "m").await;
    node
}

fn large_message(node: &Node) -> Request {
    node.request(Method::POST, "/topics/t/records")
        .body(vec![b'x'; LARGE])
}

async fn begin(node: &Node, head: &str, bytes: usize) -> DuplexStream {
    let mut stream = node.connect();
    let head = format!("{head}\r\nhost: localhost\r\n\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(&vec![b'x'; bytes]).await.unwrap();
    stream
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_for_memory_and_is_refused_after_the_timeout() {
    let node = small_node().await;
    node.store.hold();
    let served = tokio::spawn(large_message(&node).send());
    until_counted(&node, |counters| counters.bytes_in_flight > LARGE as u64).await;
    let refused = large_message(&node).send().await;
    assert_eq!(refused.status(), 503);
    assert_eq!(refused.headers()["retry-after"], "1");
    assert!(refused.text().await.unwrap().contains("\"busy\""));
    assert_eq!(node.get("/status").await.0, 200);
    node.store.release();
    assert_eq!(served.await.unwrap().status(), 200);
    assert_eq!(execute(large_message(&node)).await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn the_names_that_readers_follow_count_while_they_wait() {
    let node = small_node().await;
    let names = Vec::from_iter((0..2000).map(|it| format!("t{it}"))).join(",");
    let mut waiting = Vec::new();
    for (count, path) in [
        (1, format!("/poll?topic={names}")),
        (2, format!("/topics/{names}/stream")),
    ] {
        waiting.push(begin(&node, &format!("GET {path} HTTP/1.1"), 0).await);
        node.until_metric(BODY_BYTES, |held| held >= count * 2000 * 64)
            .await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_partitions_of_large_readers_count_while_they_wait() {
    let node = small_node().await;
    node.create(json!({"name": "wide", "partitions": 250}))
        .await;
    let mut waiting = Vec::new();
    let mut counted = 0;
    for (path, counts) in [
        ("/poll?topic=wide", true),
        ("/poll?topic=wide&partition=1,2", false),
        ("/poll?topic=w*", true),
        ("/topics/wide/stream", true),
        ("/topics/w*/stream", true),
        ("/topics/t/stream", false),
        ("/poll?topic=wide&group=g&consumer=c", false),
        ("/poll?topic=wide&group=g&consumer=c", true),
    ] {
        waiting.push(begin(&node, &format!("GET {path} HTTP/1.1"), 0).await);
        counted += usize::from(counts) * 250 * 80;
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert_eq!(node.metric(BODY_BYTES).await, counted, "{path}");
    }
    waiting.clear();
    node.until_metric(BODY_BYTES, |held| held == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_declared_length_reserves_no_memory() {
    let node = small_node().await;
    let mut waiting = Vec::new();
    for _ in 0..20 {
        let head = "POST /topics/t/records HTTP/1.1\r\ncontent-length: 30000000";
        waiting.push(begin(&node, head, 100).await);
    }
    assert_eq!(execute(large_message(&node)).await.0, 200);
    assert!(node.metric(BODY_BYTES).await < 100_000);
}

/// On every route, a stalled upload loses its memory to other clients.
#[tokio::test(start_paused = true)]
async fn slow_uploads_lose_their_memory_to_other_clients() {
    let node = small_node().await;
    let json = "POST /publish HTTP/1.1\r\ncontent-length: 900000";
    let message = "POST /topics/t/records HTTP/1.1\r\ncontent-length: 900000";
    let lines = "POST /topics/t/records HTTP/1.1\r\ncontent-type: application/x-ndjson\r\ncontent-length: 900000";
    for head in [json, message, lines] {
        let mut slow = begin(&node, head, LARGE).await;
        node.until_metric(BODY_BYTES, |held| held >= LARGE).await;
        assert_eq!(execute(large_message(&node)).await.0, 200, "{head}");
        let mut refusal = [0; 12];
        slow.read_exact(&mut refusal).await.unwrap();
        assert_eq!(&refusal, b"HTTP/1.1 503", "{head}");
    }
    let upgrade = "GET /topics/t/ws?from=none HTTP/1.1\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
                   sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==";
    let mut slow = begin(&node, upgrade, 0).await;
    // The header of a text frame of 900,000 bytes.
    let head = [0x81, 0xff, 0, 0, 0, 0, 0, 0x0d, 0xbb, 0xa0, 0, 0, 0, 0];
    slow.write_all(&head).await.unwrap();
    slow.write_all(&[b' '; LARGE]).await.unwrap();
    node.until_metric(BODY_BYTES, |held| held >= LARGE).await;
    assert_eq!(execute(large_message(&node)).await.0, 200);
    // The socket stays open, and reports the error once the message is complete.
    slow.write_all(&[b' '; 900_000 - LARGE]).await.unwrap();
    let mut received = Vec::new();
    while !String::from_utf8_lossy(&received).contains("came slowly") {
        let count = slow.read_buf(&mut received).await.unwrap();
        assert!(count > 0, "{received:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn half_sent_bodies_delay_no_other_user() {
    let node = node_with(|it| it.limits.memory.requests = 16 << 20).await;
    node.publish("t", "m").await;
    let mut tokens = Vec::new();
    for name in ["greedy", "modest"] {
        let admin = UserChanges {
            password: None,
            is_admin: Some(true),
        };
        node.broker.add_user(name, admin).await.unwrap();
        let (_, token) = node.broker.add_token(name, "test", None).await.unwrap();
        tokens.push(token.exposed().to_owned());
    }
    let head = "POST /publish HTTP/1.1\r\ncontent-length: 900000\r\nauthorization: Bearer";
    let mut stalled = Vec::new();
    for _ in 0..40 {
        let stream = stalled.push_mut(begin(&node, &format!("{head} {}", tokens[0]), 0).await);
        let part = vec![b' '; LARGE];
        let _ = timeout(Duration::from_millis(1), stream.write_all(&part)).await;
    }
    let request = large_message(&node).bearer_auth(&tokens[1]);
    let began = Instant::now();
    assert_eq!(execute(request).await.0, 200);
    assert!(began.elapsed() < Duration::from_millis(100));
}

#[tokio::test(start_paused = true)]
async fn a_long_stream_of_lines_needs_little_memory() {
    let node = small_node().await;
    let line = format!("{{\"message\":\"{}\"}}\n", "x".repeat(1000));
    let lines = node.upload("/topics/t/records", NDJSON, line.repeat(12_000));
    let (status, receipt) = execute(lines).await;
    assert_eq!((status, &receipt["count"]), (200, &json!(12_000)));
    until_counted(&node, |counters| counters.published.records == 12_001).await;
    node.until_metric(BODY_BYTES, |held| held == 0).await;
}
