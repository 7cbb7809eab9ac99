//! `POST /transactions`.

use reqwest::Method;
use serde_json::{Value, json};
use test_broker::until;

use crate::node::{Node, assert_error, execute, messages, node};

async fn transact(node: &Node, body: Value) -> (u16, Value) {
    node.post("/transactions", body).await
}

fn output(text: &str) -> Value {
    json!([{"topic": "out", "message": text}])
}

fn commit_of(polled: &Value) -> Value {
    json!({"group": "g", "from": polled["from"], "cursor": polled["cursor"]})
}

#[tokio::test(start_paused = true)]
async fn a_repeat_gets_the_first_receipts_and_other_contents_are_refused() {
    let node = node().await;
    let body = json!({"id": "1", "messages": [
        {"topic": "a", "message": "x"}, {"topic": "b", "message": "y"}, {"topic": "a", "message": "z"},
    ]});
    let first = node.post_ok("/transactions", body.clone()).await;
    assert_eq!(
        [0, 1, 2].map(|at| first["receipts"][at]["offset"].clone()),
        [0, 0, 1]
    );
    let again = node.post_ok("/transactions", body).await;
    assert_eq!(
        (&again["duplicate"], &again["receipts"][2]["offset"]),
        (&json!(true), &json!(1))
    );
    assert_eq!(again["receipts"][2]["nodes"], json!([0]));
    assert_error(
        &transact(&node, json!({"id": "1", "messages": output("x")})).await,
        409,
        "id_reused",
    );
    assert_eq!(node.stored("a").await, ["x", "z"]);
    assert_eq!(node.stored("b").await, ["y"]);
    assert_eq!(node.get_ok("/admin/topics/a").await["records"], 2);
    assert_eq!(
        node.get_ok("/admin/transactions").await["transactions"],
        json!([])
    );
}

#[tokio::test(start_paused = true)]
async fn a_repeat_gets_the_first_receipts_although_its_topic_would_refuse_it_now() {
    let node = node().await;
    let body = |id| json!({"id": id, "messages": output(&"x".repeat(500))});
    node.post_ok("/transactions", body("1")).await;
    node.ok(
        Method::PATCH,
        "/admin/topics/out",
        json!({"max_message_bytes": 200}),
    )
    .await;
    assert_eq!(
        node.post_ok("/transactions", body("1")).await["duplicate"],
        true
    );
    for _ in 0..2 {
        assert_eq!(transact(&node, body("2")).await.0, 413);
    }
    assert_eq!(
        node.get_ok("/admin/transactions").await["transactions"],
        json!([])
    );
}

#[tokio::test(start_paused = true)]
async fn only_one_transaction_commits_the_same_messages() {
    let node = node().await;
    node.publish("in", "1").await;
    let polled = node.get_ok("/poll?topic=in&group=g&consumer=c").await;
    let body = |id| json!({"id": id, "messages": output(id), "commit": commit_of(&polled)});
    let swapped = json!({"id": "0", "commit": {"group": "g", "from": polled["cursor"], "cursor": polled["from"]}});
    assert_error(&transact(&node, swapped).await, 400, "invalid_request");
    assert_eq!(transact(&node, body("first")).await.0, 200);
    assert_error(
        &transact(&node, body("second")).await,
        409,
        "commit_conflict",
    );
    let group = node.get_ok("/admin/groups/g").await;
    assert_eq!(group["lag"], 0);
    assert!(group["last_commit"].is_i64(), "{group}");
    assert_eq!(node.stored("out").await, ["first"]);
    assert_eq!(
        node.get_ok("/topics/out/last").await["record"]["message"],
        "first"
    );
    assert_eq!(
        messages(&node.get_ok("/topics/out/browse").await),
        ["first"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_lost_lease_publishes_nothing() {
    let node = node().await;
    node.publish("jobs", "1").await;
    let take = json!({"topic": "jobs", "group": "q", "lease_ms": 1000});
    let lost = node.post_ok("/take", take.clone()).await;
    let held = node.post_ok("/take", take).await;
    let body = |id, taken: &Value| json!({"id": id, "messages": output(id), "ack": {"group": "q", "leases": [taken["records"][0]["lease"]]}});
    assert_error(
        &transact(&node, body("lost", &lost)).await,
        409,
        "lease_lost",
    );
    assert_eq!(transact(&node, body("held", &held)).await.0, 200);
    assert_error(
        &transact(&node, body("twice", &held)).await,
        409,
        "lease_lost",
    );
    assert_eq!(node.stored("out").await, ["held"]);
    assert_eq!(
        node.get_ok("/admin/groups/q").await["queue"]["totals"]["acked"],
        1
    );
}

#[tokio::test(start_paused = true)]
async fn a_group_that_commits_only_messages_passes_the_last_marker_of_a_predecessor() {
    let node = node().await;
    node.post_ok(
        "/transactions",
        json!({"id": "1", "messages": output("before")}),
    )
    .await;
    node.post_ok("/admin/topics/out/mode", json!({"mode": "gossip"}))
        .await;
    node.publish("out", "after").await;
    for (group, topics) in [("one", "out"), ("several", "out*")] {
        let mut received = Vec::new();
        for _ in 0..5 {
            let polled = node
                .get_ok(&format!(
                    "/poll?topic={topics}&group={group}&consumer=c&max=1&timeout_ms=2000"
                ))
                .await;
            if let [message] = messages(&polled)[..] {
                received.push(message.to_owned());
                node.post_ok(
                    "/commit",
                    json!({"group": group, "consumer": "c", "cursor": polled["cursor"]}),
                )
                .await;
            }
        }
        assert_eq!(received, ["before", "after"], "{topics}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_that_commits_only_in_transactions_passes_an_empty_partition_of_a_predecessor() {
    let node = node().await;
    node.create(json!({"name": "in", "partitions": 2})).await;
    for (partition, mode) in [(1, "gossip"), (0, "leader"), (0, "gossip"), (0, "leader")] {
        node.post_ok(
            "/publish",
            json!({"topic": "in", "partition": partition, "message": "m"}),
        )
        .await;
        node.post_ok("/admin/topics/in/mode", json!({"mode": mode}))
            .await;
    }
    for id in 0..12 {
        let polled = node
            .get_ok("/poll?topic=in&group=g&consumer=c&timeout_ms=2000")
            .await;
        if !messages(&polled).is_empty() {
            let body = json!({"id": id.to_string(), "messages": output("copy"), "commit": commit_of(&polled)});
            node.post_ok("/transactions", body).await;
        }
    }
    assert_eq!(node.stored("out").await.len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_commits_only_in_transactions_passes_an_emptied_predecessor() {
    let node = node().await;
    node.publish("in", "deleted").await;
    let (status, _) = execute(node.request(Method::POST, "/admin/topics/in/empty")).await;
    assert_eq!(status, 200);
    node.post_ok("/admin/topics/in/mode", json!({"mode": "gossip"}))
        .await;
    node.publish("in", "kept").await;
    let poll = async || {
        node.get_ok("/poll?topic=in&group=g&consumer=c&timeout_ms=500")
            .await
    };
    until(poll, |it| messages(it) == ["kept"]).await;
}

#[tokio::test(start_paused = true)]
async fn an_invalid_transaction_publishes_nothing() {
    let node = node().await;
    node.publish("out", "plain").await;
    node.create(json!({"name": "gossiped", "mode": "gossip"}))
        .await;
    for (message, cause) in [
        (json!({"topic": "gossiped", "message": "x"}), "gossip"),
        (
            json!({"topic": "out", "message": "x", "delay_ms": 1}),
            "delay",
        ),
        (
            json!({"topic": "out", "message": "x", "partition": 9}),
            "partition",
        ),
    ] {
        let (status, body) = transact(
            &node,
            json!({"id": "1", "messages": [output("x")[0], message]}),
        )
        .await;
        assert!(
            (400..500).contains(&status) && body.to_string().contains(cause),
            "{body}"
        );
    }
    assert_error(
        &transact(&node, json!({"id": "1"})).await,
        400,
        "empty_publish",
    );
    assert_eq!(node.stored("out").await, ["plain"]);
}
