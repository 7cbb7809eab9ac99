//! Retention by consumption, on real segment files.

use serde_json::json;

use crate::fixtures::{run, single};
use crate::until;

#[tokio::test]
async fn aborted_records_make_room_without_passing_the_commit_of_a_group() {
    let (_temp, node) = single(&[]).await;
    run(
        &node.url(),
        "topic create orders --partitions 1 --retention-policy consumed --retention-bytes 1MiB",
    )
    .ok();
    run(&node.url(), "pub orders first").ok();
    run(
        &node.url(),
        "sub orders --group billing --from earliest -n 1",
    )
    .ok();
    let messages = vec![json!({"topic": "orders", "message": "x".repeat(500_000)}); 8];
    let refused = node.post(
        "/transactions",
        Some(json!({"id": "import", "messages": messages})),
    );
    assert!(refused.await.is_err());
    until("the topic accepts a message again", async || {
        let body = json!({"topic": "orders", "message": "next"});
        node.post("/publish", Some(body)).await.is_ok()
    })
    .await;
    let polled = node
        .get("/poll?topic=orders&group=billing&consumer=a")
        .await
        .unwrap();
    assert_eq!(polled["records"][0]["message"], "next");
    assert!(
        polled["gaps"].as_array().is_none_or(Vec::is_empty),
        "{polled}"
    );
}
