use broker::Health;
use reqwest::Method;
use serde_json::json;

use crate::node::{assert_error, execute, messages, node};

#[tokio::test(start_paused = true)]
async fn a_publish_is_answered_with_a_receipt_and_can_be_read() {
    let node = node().await;
    let body = json!({"topic": "t", "message": "hello", "key": "k", "timestamp": 5,
        "headers": {"a": "1", "b": ["x", null, {"base64": "/w=="}]}});
    let receipt = node.post_ok("/publish", body).await;
    let expected = json!({"topic": "t", "partition": 0, "offset": 0, "timestamp": 5,
        "mode": "leader", "epoch": 0, "copies": 1, "nodes": [0], "version": "AAAAAAAAAABKRvm-8wl8"});
    assert_eq!(receipt, expected);
    let (_, polled) = node.get("/poll?topic=t&from=earliest").await;
    let record = json!({"partition": 0, "offset": 0, "timestamp": 5, "key": "k",
        "message": "hello", "headers": {"a": "1", "b": ["x", null, {"base64": "/w=="}]},
        "version": receipt["version"]});
    assert_eq!(polled["records"], json!([record]));
}

#[tokio::test(start_paused = true)]
async fn binary_data_is_base64_encoded_and_marked() {
    let node = node().await;
    let body = json!({"topic": "t", "message": "AP8=", "message_encoding": "base64",
        "key": "aw==", "key_encoding": "base64"});
    node.post_ok("/publish", body).await;
    let raw = node
        .request(Method::POST, "/topics/t/records?key=%6b")
        .body(&b"\xfe\0"[..]);
    assert_eq!(execute(raw).await.1["offset"], 1);
    let tombstone = json!({"topic": "t", "message": null, "key": "k"});
    node.post_ok("/publish", tombstone).await;

    let (_, polled) = node.get("/poll?topic=t&from=0").await;
    let fields = |n: usize| {
        let record = &polled["records"][n];
        json!([record["key"], record["message"], record["message_encoding"]])
    };
    assert_eq!(fields(0), json!(["k", "AP8=", "base64"]));
    assert_eq!(fields(1), json!(["k", "/gA=", "base64"]));
    assert_eq!(fields(2), json!(["k", null, null]));
}

#[tokio::test(start_paused = true)]
async fn a_raw_body_is_one_message_whatever_its_type() {
    let node = node().await;
    node.post_ok("/admin/topics?name=t&partitions=3", json!(null))
        .await;
    for (media, body) in [
        ("text/plain", "a\nb"),
        ("application/json", "{\"a\":1}"),
        ("x/y", ""),
    ] {
        let request = node.upload("/topics/t/records?partition=2", media, body);
        let (status, receipt) = execute(request).await;
        assert_eq!((status, &receipt["partition"]), (200, &json!(2)));
    }
    let (_, polled) = node.get("/poll?topic=t&partition=2&from=earliest").await;
    assert_eq!(messages(&polled), ["a\nb", "{\"a\":1}", ""]);
}

#[tokio::test(start_paused = true)]
async fn last_returns_the_newest_message_of_a_topic() {
    let node = node().await;
    node.create(json!({"name": "t"})).await;
    let last = async || node.get_ok("/topics/t/last").await;
    assert_eq!(last().await, json!({"topic": "t", "record": null}));
    node.publish("t", "one").await;
    node.publish("t", "two").await;
    assert_eq!(last().await["record"]["message"], "two");
    assert_error(&node.get("/topics/none/last").await, 404, "unknown_topic");
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_is_reported_until_space_is_free() {
    let node = node().await;
    node.publish("t", "before").await;
    node.store.set_health(Health::Full);
    let request = node
        .request(Method::POST, "/publish")
        .json(&json!({"topic": "t", "message": "m"}));
    let response = request.send().await;
    assert_eq!(response.status(), 503);
    assert_eq!(response.headers()["retry-after"], "1");
    assert!(response.text().await.unwrap().contains("disk_full"));
    assert_eq!(
        node.get("/readyz").await,
        (200, json!({"status": "disk_full"}))
    );
    assert_eq!(node.stored("t").await, ["before"]);
    node.store.set_health(Health::Ok);
    assert_eq!(node.publish("t", "after").await["offset"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_store_is_reported_and_the_node_is_not_ready() {
    let node = node().await;
    node.publish("t", "before").await;
    node.store
        .set_health(Health::Failed("the test said so".to_owned()));
    let body = node
        .post("/publish", json!({"topic": "t", "message": "m"}))
        .await;
    assert_error(&body, 500, "store_stopped");
    let body = node.get("/readyz").await;
    assert_error(&body, 503, "store_stopped");
    assert_eq!(node.get("/healthz").await, (200, json!({"status": "ok"})));
    assert_eq!(node.get("/status").await.1["health"], "stopped");
    assert_eq!(node.stored("t").await, ["before"]);
}
