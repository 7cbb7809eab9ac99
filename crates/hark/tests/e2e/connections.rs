//! A node keeps serving well-behaved clients under a flood of connections.

use test_support::{allow_open_files, scaled};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::fixtures::{Node, http, single, single_limited};
use crate::{DEADLINE, until};

/// Slowloris: many clients never finish their request headers. The node keeps serving other clients, and closes
/// all their connections after the header timeout.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_clients_time_out_and_block_nobody() {
    let clients = scaled(2_000, 10_000);
    if !allow_open_files(clients + 1_000) {
        return;
    }
    let (_dir, node) = single(&[]).await;
    let mut slow = Vec::new();
    for _ in 0..clients {
        let mut stream = TcpStream::connect(node.http).await.unwrap();
        stream
            .write_all(b"GET /status HTTP/1.1\r\nhost:")
            .await
            .unwrap();
        slow.push(stream);
    }
    assert!(publishes(&node).await, "{}", node.printed());
    for mut stream in slow {
        let mut answer = Vec::new();
        // Either a 408 response or a reset is fine, as long as the connection ends.
        let ended = tokio::time::timeout(DEADLINE, stream.read_to_end(&mut answer)).await;
        assert!(ended.is_ok(), "the node still waits for a request's head");
    }
    assert!(publishes(&node).await, "{}", node.printed());
}

/// With a low file limit, the node rejects new connections before the store runs out of descriptors. A connected client
/// can still write and read more topics than the limit has files.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_do_not_exhaust_the_file_descriptors_of_the_store() {
    const FILES: u32 = 96;
    let (_dir, mut node) = single_limited(&format!("ulimit -n {FILES}")).await;
    // This client keeps reusing its first connection.
    let client = http();
    assert!(publishes_to(&client, &node, "first").await);
    let mut held = Vec::new();
    for _ in 0..3 * FILES {
        held.push(TcpStream::connect(node.http).await.unwrap());
    }
    // Retry: a full node closes a connection without a response unless its first bytes arrive promptly.
    until("a new client is refused", async || {
        let answer = response_to(&node, b"GET /status HTTP/1.1\r\n\r\n").await;
        answer.contains("too_many_connections")
    })
    .await;
    let kafka_request = b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\xff\xff";
    assert!(!response_to(&node, kafka_request).await.contains("HTTP"));
    let topics: Vec<String> = (0..FILES + 24)
        .map(|number| format!("topic-{number}"))
        .collect();
    // Retry: if the pooled connection is still busy, the client opens a new one, which is rejected.
    for topic in &topics {
        until(topic, async || publishes_to(&client, &node, topic).await).await;
    }
    for topic in &topics {
        until(topic, async || reads(&client, &node, topic).await).await;
    }
    drop(held);
    until("the node takes new clients again", async || {
        publishes(&node).await
    })
    .await;
    assert!(node.exit_status().is_none());
    assert!(
        !node.printed().contains("file descriptor"),
        "{}",
        node.printed()
    );
}

/// Sends a request on a new connection, and returns the first bytes of the response.
async fn response_to(node: &Node, request: &[u8]) -> String {
    let mut stream = TcpStream::connect(node.http).await.unwrap();
    let mut answer = Vec::with_capacity(4096);
    // A refused connection may be reset.
    let _ = stream.write_all(request).await;
    let read = tokio::time::timeout(DEADLINE, stream.read_buf(&mut answer));
    let _ = read.await.unwrap();
    String::from_utf8_lossy(&answer).into_owned()
}

async fn reads(client: &reqwest::Client, node: &Node, topic: &str) -> bool {
    let url = format!("{}/poll?topic={topic}&from=earliest", node.url());
    let Ok(answer) = client.get(url).send().await else {
        return false;
    };
    answer.text().await.is_ok_and(|text| text.contains("yes"))
}

async fn publishes(node: &Node) -> bool {
    publishes_to(&http(), node, "still-here").await
}

async fn publishes_to(client: &reqwest::Client, node: &Node, topic: &str) -> bool {
    let record = serde_json::json!({"topic": topic, "message": "yes"});
    let sent = client
        .post(format!("{}/publish", node.url()))
        .json(&record)
        .send()
        .await;
    let Ok(answer) = sent else {
        return false;
    };
    // The connection returns to the pool only after the body has been read.
    answer.status().is_success() && answer.bytes().await.is_ok()
}
