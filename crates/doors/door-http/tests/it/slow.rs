//! Clients that read large responses slowly, or not at all.

use std::time::Duration;

use futures_util::StreamExt as _;
use memchr::memchr;
use reqwest::{Method, Response};
use serde_json::{Value, json};

use crate::node::{Node, TIMEOUT, node_with};

/// The messages of each response. Together they far exceed the buffers of a connection.
const MESSAGES: usize = 8;
const MESSAGE_BYTES: usize = 1_000_000;
const CLIENTS: usize = 3;
/// Enough memory for one such response.
const ANSWER_BYTES_MAX: usize = 9_400_000;
pub(crate) const READ_AGAIN: &str = "hark_http_answers_read_again_total";
const CUT_OFF: &str = "hark_http_clients_cut_off_total";

/// Sends a GET, and reads only the response head.
async fn start_get(node: &Node, path: &str) -> Response {
    let response = node.open(path).await;
    assert_eq!(response.status(), 200, "{path}");
    response
}

async fn node_with_room_for_one_response() -> Node {
    node_with(|it| it.limits.memory.answers = ANSWER_BYTES_MAX).await
}

async fn publish_large_messages(node: &Node) {
    for number in 0..MESSAGES {
        let message = number.to_string().repeat(MESSAGE_BYTES);
        node.publish_raw("t", message).await;
    }
}

/// Reads the records of a response as bytes. Under memory pressure, a response has only a prefix of the records.
async fn read(path: &str, response: Response) -> Vec<u8> {
    if !path.contains("/stream") {
        let body = response.bytes().await.unwrap();
        // The records are the first list of a JSON response, or follow the first line.
        return match serde_json::from_slice::<Value>(&body) {
            Ok(_) => body[..memchr(b']', &body).unwrap()].to_vec(),
            Err(_) => body[memchr(b'\n', &body).unwrap()..].to_vec(),
        };
    }
    let mut stream = response.bytes_stream();
    let mut text = Vec::new();
    while text.len() < MESSAGES * MESSAGE_BYTES || !text.ends_with(b"\n\n") {
        let piece = tokio::time::timeout(TIMEOUT, stream.next()).await;
        text.extend_from_slice(&piece.unwrap().unwrap().unwrap());
    }
    text
}

#[tokio::test(start_paused = true)]
async fn slow_clients_share_little_memory_and_get_everything() {
    let node = node_with_room_for_one_response().await;
    publish_large_messages(&node).await;
    for path in [
        "/poll?topic=t&from=earliest",
        "/poll?topic=t&from=earliest&consumer=c&group=",
        "/topics/t/batches?from=earliest",
        "/topics/t/stream?from=earliest",
    ] {
        let path_of = |client: usize| match path.strip_suffix("group=") {
            Some(_) => format!("{path}{client}"),
            None => path.to_owned(),
        };
        let expected = read(path, start_get(&node, &path_of(CLIENTS)).await).await;
        assert!(expected.len() > 2 * MESSAGE_BYTES, "{path}");

        let before = node.metric(READ_AGAIN).await;
        let mut clients = Vec::new();
        for client in 0..CLIENTS {
            clients.push(start_get(&node, &path_of(client)).await);
        }
        node.until_metric(READ_AGAIN, |count| count > before).await;
        assert!(node.metric("hark_http_answer_bytes").await <= ANSWER_BYTES_MAX);
        node.publish("other", "small").await;

        for client in clients {
            let messages = read(path, client).await;
            assert!(messages.len() > MESSAGE_BYTES, "{path}");
            assert!(expected.starts_with(&messages), "{path}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_stops_reading_is_disconnected() {
    let node = node_with(|it| it.limits.write_timeout = Duration::from_millis(200)).await;
    publish_large_messages(&node).await;
    let stuck = start_get(&node, "/poll?topic=t&from=earliest").await;
    node.until_metric(CUT_OFF, |count| count == 1).await;
    assert!(
        stuck.bytes().await.is_err(),
        "the client received the whole response"
    );
}

#[tokio::test(start_paused = true)]
async fn a_response_is_aborted_if_its_evicted_records_are_deleted() {
    let node = node_with_room_for_one_response().await;
    publish_large_messages(&node).await;
    let path = "/poll?topic=t&from=earliest";
    let slow = start_get(&node, path).await;
    // The budget fits only one response, so completing the second evicts the first.
    let other = start_get(&node, path).await.bytes().await.unwrap();
    assert!(other.len() > MESSAGE_BYTES);
    let request = json!({"partition": 0, "before": MESSAGES});
    node.post_ok("/admin/topics/t/delete-records", request)
        .await;
    assert!(
        slow.bytes().await.is_err(),
        "the client received deleted records"
    );
}

#[tokio::test(start_paused = true)]
async fn evicted_records_are_reread_from_their_own_topics() {
    let node = node_with_room_for_one_response().await;
    for topic in ["a", "b", "c", "d"].repeat(2) {
        node.publish_raw(topic, topic.repeat(MESSAGE_BYTES)).await;
    }
    let path = "/poll?topic=*&from=earliest";
    let stalled = start_get(&node, path).await;
    // The budget fits only one response, so completing the second evicts the first.
    start_get(&node, path).await.bytes().await.unwrap();
    let polled: Value = stalled.json().await.unwrap();
    let records = polled["records"].as_array().unwrap();
    assert_eq!(records.len(), 8);
    assert!(node.metric(READ_AGAIN).await > 0);
    for record in records {
        let topic = record["topic"].as_str().unwrap();
        assert!(record["message"] == topic.repeat(MESSAGE_BYTES), "{topic}");
    }
}

/// A read for an `<img>` must not subscribe the node to a gossip topic, even when it rereads evicted records.
#[tokio::test(start_paused = true)]
async fn rereading_for_a_slow_browser_get_does_not_subscribe_the_node() {
    let node = node_with_room_for_one_response().await;
    node.create(json!({"name": "t", "mode": "gossip"})).await;
    publish_large_messages(&node).await;
    let image = async |path: &str| {
        let request = node.request(Method::GET, path);
        let request = request.header("user-agent", "Mozilla/5.0");
        request.send().await
    };
    for path in [
        "/poll?topic=t&from=earliest",
        "/topics/t/batches?from=earliest",
        "/topics/t/stream?from=earliest",
    ] {
        let before = node.metric(READ_AGAIN).await;
        let slow = image(path).await;
        // The budget fits only one response, so completing the second evicts the first.
        let other = read(path, image(path).await).await;
        assert!(other.len() > MESSAGE_BYTES, "{path}");
        assert!(read(path, slow).await.len() > MESSAGE_BYTES, "{path}");
        let again = node.metric(READ_AGAIN).await;
        assert!(again > before, "{path} was not read again");
        let subscribers = node.get("/subscribers").await.1;
        assert_eq!(subscribers["topics"][0]["nodes"], json!([]), "{path}");
    }
}

/// A topic description cannot be read again from the log, so its slow client is disconnected instead.
#[tokio::test(start_paused = true)]
async fn slow_clients_of_large_lists_are_cut_off_when_others_need_the_memory() {
    const PATH: &str = "/admin/topics/wide";
    let node = node_with(|it| {
        it.limits.memory.answers = 3 << 20;
        it.limits.slow_timeout = Duration::from_millis(50);
    })
    .await;
    let wide = json!({"name": "wide", "partitions": 10_000});
    node.create(wide).await;
    let whole = start_get(&node, PATH).await;
    let length = whole.content_length().unwrap();
    let expected = whole.bytes().await.unwrap();
    assert_eq!(length, expected.len() as u64);
    assert!(length > 1 << 20, "{length}");

    let mut slow = Vec::new();
    for _ in 0..6 {
        slow.push(start_get(&node, PATH).await);
        tokio::time::sleep(Duration::from_millis(60)).await;
    }
    let mut cut_off = 0;
    for response in slow {
        match response.bytes().await {
            Ok(bytes) => assert!(bytes == expected),
            Err(_) => cut_off += 1,
        }
    }
    assert!((1..6).contains(&cut_off), "{cut_off}");
    assert_eq!(node.metric(CUT_OFF).await, cut_off);
}

#[tokio::test(start_paused = true)]
async fn slow_workers_share_little_memory_and_get_their_leases() {
    let node = node_with_room_for_one_response().await;
    publish_large_messages(&node).await;
    let mut workers = Vec::new();
    for queue in 0..2 * CLIENTS {
        let take =
            json!({"topic": "t", "group": format!("q{queue}"), "max": 2, "lease_ms": 600_000});
        workers.push(node.request(Method::POST, "/take").json(&take).send().await);
    }
    node.until_metric(READ_AGAIN, |count| count > 0).await;
    for (queue, response) in workers.into_iter().enumerate() {
        let taken: Value = response.json().await.unwrap();
        for (offset, record) in taken["records"].as_array().unwrap().iter().enumerate() {
            assert!(record["message"] == offset.to_string().repeat(MESSAGE_BYTES));
            assert_eq!(
                (&record["attempt"], &record["lease_ms"]),
                (&json!(1), &json!(600_000))
            );
        }
        let ack = json!({"group": format!("q{queue}"), "leases": [taken["records"][0]["lease"]]});
        node.post_ok("/ack", ack).await;
    }
}
