use serde_json::{Value, json};
use test_broker::{Retry, until};

use crate::node::{Node, assert_error, cursor, messages, node};

async fn poll(node: &Node, consumer: &str, more: &str) -> Value {
    let path = format!("/poll?topic=t&group=g&consumer={consumer}&timeout_ms=200{more}");
    node.get_ok(&path).await
}

async fn topic(node: &Node, messages: u32) {
    node.create(json!({"name": "t", "partitions": 2})).await;
    for n in 0..messages {
        node.publish_to(n % 2, &n.to_string()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn two_consumers_share_a_topic() {
    let node = node().await;
    topic(&node, 10).await;
    let a = json!({"group": "g", "consumer": "a", "topic": "t"});
    let first = node.post_ok("/subscribe", a).await;
    assert_eq!(first["assignment"], json!({"t": [0, 1]}));
    let b = json!({"group": "g", "consumer": "b", "topics": ["t"]});
    // The first consumer must poll again for the rebalance to complete.
    let keep_polling = until(async || poll(&node, "a", "").await, |_| false);
    let (status, second) = tokio::select! {
        joined = node.post("/subscribe", b) => joined,
        _ = keep_polling => unreachable!("it polls without end"),
    };
    assert_eq!(status, 200, "{second}");

    let mut seen = Vec::new();
    let mut cursors = [String::new(), String::new()];
    let retry = Retry::start();
    while seen.len() < 10 {
        retry.pause(&seen).await;
        for (name, at) in ["a", "b"].iter().zip(&mut cursors) {
            let path = format!("/poll?topic=t&group=g&consumer={name}&timeout_ms=50{at}");
            let (status, response) = node.get(&path).await;
            if status == 409 {
                at.clear();
                continue;
            }
            seen.extend(messages(&response).into_iter().map(String::from));
            *at = format!("&cursor={}", cursor(&response));
        }
    }
    seen.sort_by_key(|n| n.parse::<u32>().unwrap());
    assert_eq!(seen, (0..10).map(|n| n.to_string()).collect::<Vec<_>>());
    let (_, group) = node.get("/admin/groups/g").await;
    let members = group["members"].as_array().unwrap();
    assert_eq!(members.len(), 2, "{group}");
    let held = |member: &Value| member["assignment"]["t"].as_array().map_or(0, Vec::len);
    assert_eq!(members.iter().map(held).sum::<usize>(), 2, "{group}");
}

#[tokio::test(start_paused = true)]
async fn uncommitted_records_are_redelivered() {
    let node = node().await;
    topic(&node, 4).await;
    let first = poll(&node, "a", "").await;
    assert_eq!(messages(&first).len(), 4);
    assert_eq!(messages(&poll(&node, "a", "").await).len(), 4);
    let commit = json!({"group": "g", "consumer": "a", "cursor": cursor(&first)});
    let response = node.post_ok("/commit", commit).await;
    assert_eq!(response, json!({"group": "g", "consumer": "a"}));
    assert_eq!(messages(&poll(&node, "a", "").await).len(), 0);
    let (_, group) = node.get("/admin/groups/g").await;
    let row = |it: &Value| json!([it["partition"], it["offset"], it["lag"]]);
    let commits = Vec::from_iter(group["commits"].as_array().unwrap().iter().map(row));
    assert_eq!(commits, [json!([0, 2, 0]), json!([1, 2, 0])]);
}

#[tokio::test(start_paused = true)]
async fn auto_commit_delivers_at_most_once() {
    let node = node().await;
    topic(&node, 4).await;
    for expected in [4, 0] {
        let polled = poll(&node, "a", "&auto_commit=true").await;
        assert_eq!(messages(&polled).len(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_is_listed_reset_and_deleted() {
    let node = node().await;
    topic(&node, 4).await;
    let polled = poll(&node, "a", "").await;
    let (_, all) = node.get("/admin/groups").await;
    assert_eq!(all["groups"][0]["name"], "g");
    let reset = json!({"topic": "t", "from": "latest"});
    let busy = node.post("/admin/groups/g/reset", reset.clone()).await;
    assert_error(&busy, 409, "group_not_empty");
    node.post_ok("/unsubscribe", json!({"group": "g", "consumer": "a"}))
        .await;
    let group = node.post_ok("/admin/groups/g/reset", reset).await;
    assert_eq!(group["commits"][0]["lag"], 0, "{group}");
    assert_eq!(messages(&poll(&node, "a", "").await).len(), 0);
    node.post_ok("/unsubscribe", json!({"group": "g", "consumer": "a"}))
        .await;
    // An empty group accepts commits from non-members.
    let commit = json!({"group": "g", "cursor": cursor(&polled)});
    node.post_ok("/commit", commit).await;
    let deleted = node.delete_ok("/admin/groups/g").await;
    assert_eq!(deleted, json!({"deleted": "g"}));
    assert_error(&node.get("/admin/groups/g").await, 404, "unknown_group");
}

/// To diagnose a stuck consumer, an operator needs its lag, its address and its last heartbeat.
#[tokio::test(start_paused = true)]
async fn a_group_without_commits_shows_its_lag() {
    let node = node().await;
    topic(&node, 4).await;
    poll(&node, "a", "").await;
    let (_, group) = node.get("/admin/groups/g").await;
    assert_eq!(group["lag"], 4, "{group}");
    assert_eq!(group["commits"], json!([]));
    let mut uncommitted = json!({"topic": "t", "partition": 0, "offset": 0, "end": 2, "lag": 2});
    uncommitted["oldest_unread"] = group["oldest_unread"].clone();
    assert_eq!(group["uncommitted"][0], uncommitted);
    let member = &group["members"][0];
    let client = member["client"].as_str().unwrap();
    assert!(client.starts_with("127.0.0.1:"), "{member}");
    assert!(member["last_heard"].as_i64() > Some(0), "{member}");
    let (_, all) = node.get("/admin/groups").await;
    assert_eq!(all["groups"][0]["lag"], 4, "{all}");

    let metrics = node.metrics().await;
    for partition in [0, 1] {
        let line = format!("hark_group_lag{{group=\"g\",topic=\"t\",partition=\"{partition}\"}} 2");
        assert!(metrics.contains(&line), "{line}: {metrics}");
    }
}
