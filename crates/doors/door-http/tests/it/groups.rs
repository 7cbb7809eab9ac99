use reqwest::Method;
use serde_json::{Value, json};
use test_broker::{Retry, until};

use crate::node::{Node, cursor, messages, node};

async fn poll(node: &Node, consumer: &str, more: &str) -> Value {
    let path = format!("/poll?topic=t&group=g&consumer={consumer}&timeout_ms=200{more}");
    node.get_ok(&path).await
}

async fn topic(node: &Node, messages: usize) {
    node.create(json!({"name": "t", "partitions": 2})).await;
    for n in 0..messages {
        let body = json!({"topic": "t", "message": n.to_string(), "partition": n % 2});
        node.post_ok("/publish", body).await;
    }
}

#[tokio::test(start_paused = true)]
async fn two_consumers_share_a_topic() {
    let node = node().await;
    topic(&node, 10).await;
    let first = node
        .post_ok(
            "/subscribe",
            json!({"group": "g", "consumer": "a", "topic": "t"}),
        )
        .await;
    assert_eq!(first["assignment"], json!({"t": [0, 1]}));
    let b = node.post(
        "/subscribe",
        json!({"group": "g", "consumer": "b", "topics": ["t"]}),
    );
    // The first consumer must poll again for the rebalance to complete.
    let keep_polling = until(async || poll(&node, "a", "").await, |_| false);
    let (status, second) = tokio::select! {
        joined = b => joined,
        _ = keep_polling => unreachable!("it polls without end"),
    };
    assert_eq!(status, 200, "{second}");

    let mut seen = Vec::new();
    let mut cursors: [Option<String>; 2] = [None, None];
    let retry = Retry::start();
    while seen.len() < 10 {
        retry.pause(&seen).await;
        for (name, at) in ["a", "b"].iter().zip(&mut cursors) {
            let more = at
                .as_ref()
                .map(|at| format!("&cursor={at}"))
                .unwrap_or_default();
            let (status, response) = node
                .get(&format!(
                    "/poll?topic=t&group=g&consumer={name}&timeout_ms=50{more}"
                ))
                .await;
            if status == 409 {
                *at = None;
                continue;
            }
            seen.extend(messages(&response).into_iter().map(String::from));
            *at = Some(cursor(&response).to_owned());
        }
    }
    seen.sort_by_key(|n| n.parse::<u32>().unwrap());
    assert_eq!(seen, (0..10).map(|n| n.to_string()).collect::<Vec<_>>());
    let (_, group) = node.get("/admin/groups/g").await;
    assert_eq!(group["members"].as_array().unwrap().len(), 2, "{group}");
    let held: usize = group["members"]
        .as_array()
        .unwrap()
        .iter()
        .map(|member| member["assignment"]["t"].as_array().map_or(0, Vec::len))
        .sum();
    assert_eq!(held, 2, "{group}");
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
    let offsets: Vec<_> = group["commits"]
        .as_array()
        .unwrap()
        .iter()
        .map(|commit| {
            (
                commit["partition"].clone(),
                commit["offset"].clone(),
                commit["lag"].clone(),
            )
        })
        .collect();
    assert_eq!(
        offsets,
        [
            (json!(0), json!(2), json!(0)),
            (json!(1), json!(2), json!(0))
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn auto_commit_delivers_at_most_once() {
    let node = node().await;
    topic(&node, 4).await;
    assert_eq!(
        messages(&poll(&node, "a", "&auto_commit=true").await).len(),
        4
    );
    assert_eq!(
        messages(&poll(&node, "a", "&auto_commit=true").await).len(),
        0
    );
}

#[tokio::test(start_paused = true)]
async fn a_group_is_listed_reset_and_deleted() {
    let node = node().await;
    topic(&node, 4).await;
    let polled = poll(&node, "a", "").await;
    let (_, all) = node.get("/admin/groups").await;
    assert_eq!(all["groups"][0]["name"], "g");
    let reset = json!({"topic": "t", "from": "latest"});
    let (status, busy) = node.post("/admin/groups/g/reset", reset.clone()).await;
    assert_eq!(
        (status, &busy["error"]["code"]),
        (409, &json!("group_not_empty"))
    );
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
    assert_eq!(
        node.ok(Method::DELETE, "/admin/groups/g", json!(null))
            .await,
        json!({"deleted": "g"})
    );
    assert_eq!(
        node.get("/admin/groups/g").await.1["error"]["code"],
        "unknown_group"
    );
}

/// To diagnose a stuck consumer, an operator needs its lag, its address and its last heartbeat.
#[tokio::test(start_paused = true)]
async fn a_group_without_commits_shows_its_lag() {
    let node = node().await;
    topic(&node, 4).await;
    poll(&node, "a", "").await;
    let (_, group) = node.get("/admin/groups/g").await;
    assert_eq!(
        (&group["lag"], &group["commits"]),
        (&json!(4), &json!([])),
        "{group}"
    );
    let mut uncommitted = json!({"topic": "t", "partition": 0, "offset": 0, "end": 2, "lag": 2});
    uncommitted["oldest_unread"] = group["oldest_unread"].clone();
    assert_eq!(group["uncommitted"][0], uncommitted);
    let member = &group["members"][0];
    let client = member["client"].as_str().unwrap();
    assert!(client.starts_with("127.0.0.1:"), "{member}");
    assert!(member["last_heard"].as_i64() > Some(0), "{member}");
    let (_, all) = node.get("/admin/groups").await;
    assert_eq!(all["groups"][0]["lag"], 4, "{all}");

    let (_, metrics) = node.get("/metrics").await;
    let metrics = metrics.as_str().unwrap();
    for partition in [0, 1] {
        let line = format!("hark_group_lag{{group=\"g\",topic=\"t\",partition=\"{partition}\"}} 2");
        assert!(metrics.contains(&line), "{line}: {metrics}");
    }
}
