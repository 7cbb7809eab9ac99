use std::time::Duration;

use serde_json::json;
use tokio::time::Instant;

use crate::node::{messages, node, until_counted, waiting_polls};

#[tokio::test(start_paused = true)]
async fn a_cursor_resumes_after_the_previous_response() {
    let node = node().await;
    for n in 0..5 {
        node.publish("t", &n.to_string()).await;
    }
    let (_, first) = node.get("/poll?topic=t&from=earliest&max=2").await;
    assert_eq!(messages(&first), ["0", "1"]);
    let second = node.poll_after("topic=t", &first).await;
    assert_eq!(messages(&second), ["2", "3", "4"]);
    let third = node.poll_after("topic=t&timeout_ms=0", &second).await;
    assert!(messages(&third).is_empty());
    let from_offset = node.get_ok("/poll?topic=t&from=3").await;
    assert_eq!(messages(&from_offset), ["3", "4"]);
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_wakes_with_the_first_record() {
    let node = node().await;
    node.create(json!({"name": "t", "partitions": 4})).await;
    let poll = node.spawn_get("/poll?topic=t&timeout_ms=15000");
    waiting_polls(&node, 1).await;
    let started = Instant::now();
    node.publish("t", "now").await;
    assert_eq!(messages(&poll.await.unwrap().1), ["now"]);
    assert_eq!(started.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_poll_returns_no_records_at_its_timeout() {
    let node = node().await;
    node.publish("t", "old").await;
    let started = Instant::now();
    let (status, response) = node.get("/poll?topic=t&timeout_ms=100").await;
    assert_eq!((status, messages(&response).len()), (200, 0));
    assert!(started.elapsed() >= Duration::from_millis(100));
    node.publish("t", "new").await;
    let response = node.poll_after("topic=t", &response).await;
    assert_eq!(messages(&response), ["new"]);
}

#[tokio::test(start_paused = true)]
async fn a_poll_can_start_at_a_timestamp() {
    let node = node().await;
    for (message, timestamp) in [
        ("a", 1_000),
        ("b", 1_704_067_200_000_u64),
        ("c", 1_704_067_201_000),
    ] {
        let body = json!({"topic": "t", "message": message, "timestamp": timestamp});
        node.post_ok("/publish", body).await;
    }
    for from in [
        "@1704067200000",
        "2024-01-01T00:00:00Z",
        "2024-01-01T01:00:00%2B01:00",
    ] {
        let (_, response) = node.get(&format!("/poll?topic=t&from={from}")).await;
        assert_eq!(messages(&response), ["b", "c"], "{from}");
    }
}

#[tokio::test(start_paused = true)]
async fn deleted_records_are_reported_as_a_gap_once() {
    let node = node().await;
    for n in 0..4 {
        node.publish("t", &n.to_string()).await;
    }
    let (_, first) = node.get("/poll?topic=t&from=earliest&max=1").await;
    let body = json!({"partition": 0, "before": 3});
    let left = node.post_ok("/admin/topics/t/delete-records", body).await;
    assert_eq!((&left["start"], &left["end"]), (&json!(3), &json!(4)));
    let second = node.poll_after("topic=t", &first).await;
    assert_eq!(
        second["gaps"],
        json!([{"partition": 0, "from": 1, "to": 3, "reason": "deleted"}])
    );
    if messages(&second) != ["3"] {
        let third = node.poll_after("topic=t", &second).await;
        assert_eq!((messages(&third), third.get("gaps")), (vec!["3"], None));
    }
}

#[tokio::test(start_paused = true)]
async fn a_poll_whose_client_is_gone_stops_waiting() {
    let node = node().await;
    node.publish("t", "m").await;
    let poll = node.spawn_get("/poll?topic=t");
    waiting_polls(&node, 1).await;
    poll.abort();
    let started = Instant::now();
    until_counted(&node, |it| it.polls_waiting == 0).await;
    assert!(started.elapsed() < Duration::from_secs(1));
}
