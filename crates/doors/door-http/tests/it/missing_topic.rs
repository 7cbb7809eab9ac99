//! Readers that start before their topic exists.

use futures_util::StreamExt as _;
use reqwest::Method;
use serde_json::{Value, json};
use test_broker::{eventually, until};

use crate::node::{Node, TIMEOUT, cursor, execute, messages, node, waiting_polls};

async fn topics(node: &Node) -> Value {
    node.get("/topics").await.1["topics"].clone()
}

#[tokio::test(start_paused = true)]
async fn a_poll_waits_for_the_topic_and_gets_all_of_it() {
    let node = node().await;
    let starts = [
        "",
        "&from=latest",
        "&from=earliest",
        "&from=7",
        "&from=1h",
        "&partition=0",
    ];
    for (at, from) in starts.into_iter().enumerate() {
        let topic = format!("t{at}");
        let query = format!("topic={topic}");
        let first = node
            .get_ok(&format!("/poll?{query}&timeout_ms=0{from}"))
            .await;
        assert!(messages(&first).is_empty(), "{from}: {first}");
        let count = topics(&node).await.as_array().unwrap().len();
        assert_eq!(count, at, "a read must not create the topic");

        let waiting = node.spawn_get(&format!("/poll?{query}{from}"));
        waiting_polls(&node, 1).await;
        node.publish(&topic, "first").await;
        let (_, polled) = waiting.await.unwrap();
        assert_eq!(messages(&polled), ["first"], "{from}");
        node.publish(&topic, "second").await;
        // A cursor obtained before the topic existed also reads it from its first message.
        let later = node.poll_after(&query, &first).await;
        assert_eq!(messages(&later), ["first", "second"], "{from}");
        let next = node.poll_after(&query, &polled).await;
        assert_eq!(messages(&next), ["second"], "{from}");
    }
}

#[tokio::test(start_paused = true)]
async fn subscriptions_follow_a_topic_across_recreation() {
    let node = node().await;
    let stream = node.open("/topics/t/stream").await;
    assert_eq!(stream.status(), 200);
    let mut stream = stream.bytes_stream();
    let mut socket = crate::ws::open(&node, "/topics/t/ws?partition=0").await;
    let batches = node.spawn_get("/topics/t/batches");
    waiting_polls(&node, 3).await;
    let mut streamed = String::new();
    let mut received = String::new();
    for message in ["first", "second"] {
        // A topic that is created and deleted without a message must not disturb the readers.
        node.create(json!({"name": "t"})).await;
        node.delete_ok("/admin/topics/t").await;
        node.publish("t", message).await;
        let all = async {
            // The deletion below must not overtake this read.
            eventually("the batches are read", || batches.is_finished()).await;
            while !streamed.contains(message) {
                streamed += &String::from_utf8_lossy(&stream.next().await.unwrap().unwrap());
            }
            while !received.contains(message) {
                received += &socket.next().await.unwrap().unwrap().into_text().unwrap();
            }
        };
        tokio::time::timeout(TIMEOUT, all)
            .await
            .expect("no message");
        assert!(!streamed.contains("event: error"), "{streamed}");
        node.delete_ok("/admin/topics/t").await;
    }
    assert!(batches.await.unwrap().1.to_string().contains("first"));
}

#[tokio::test(start_paused = true)]
async fn members_of_a_group_join_before_their_topic() {
    let node = node().await;
    for from in ["earliest", "latest"] {
        let poll = |rest: &str| {
            let path = format!("/poll?topic={from}&from={from}&group={from}&consumer=c{rest}");
            execute(node.request(Method::POST, &path))
        };
        let (status, first) = poll("&timeout_ms=0").await;
        assert_eq!((status, messages(&first).len()), (200, 0), "{first}");
        let group = node.get(&format!("/admin/groups/{from}")).await.1;
        assert_eq!(group["members"].as_array().unwrap().len(), 1, "{group}");
        node.publish(from, "first").await;
        let mut polled = poll("").await.1;
        for _ in 0..3 {
            if messages(&polled).is_empty() {
                // An empty response only reports the rebalance that assigns the new topic, so poll again.
                polled = poll(&format!("&cursor={}", cursor(&polled))).await.1;
            }
        }
        assert_eq!(messages(&polled), ["first"], "{from}");
        node.publish(from, "second").await;
        let next = poll(&format!("&cursor={}", cursor(&polled))).await.1;
        assert_eq!(messages(&next), ["second"], "{from}");
    }
}

#[tokio::test(start_paused = true)]
async fn reserved_and_invalid_names_are_refused_without_waiting() {
    let node = node().await;
    for (path, expected) in [
        ("/poll?topic=__groups", "unknown_topic"),
        ("/poll?topic=a%20b", "invalid_topic_name"),
        ("/topics/__groups/stream", "unknown_topic"),
    ] {
        let (_, refused) = node.get(path).await;
        assert_eq!(refused["error"]["code"], expected, "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_can_subscribe_before_the_topic_exists() {
    let node = node().await;
    let subscribe = json!({"topic": "t"});
    let response = node.post_ok("/subscribe", subscribe).await;
    assert_eq!(response["subscribed"], true, "{response}");
    assert_eq!(topics(&node).await, json!([]));
    node.create(json!({"name": "t", "mode": "gossip"})).await;
    let subscribers = async || node.get("/subscribers").await.1;
    until(subscribers, |it| it["topics"][0]["nodes"] == json!([0])).await;
    // The origin log does not start at offset 0, but the first response must still contain the message.
    node.publish("t", "hello").await;
    let batches = node.get_ok("/topics/t/batches?from=earliest").await;
    assert!(batches.to_string().contains("hello"));
}
