//! Conditional publishes: `ETag`, `If-Match`, `If-None-Match` and `if_version`.

use reqwest::Method;
use serde_json::{Value, json};

use crate::ids::{NDJSON, post};
use crate::node::{Node, assert_error, node};

const RECORDS: &str = "/topics/t/records?key=k";
const LAST: &str = "/topics/t/last?key=k";
const IF_ABSENT: (&str, &str) = ("If-None-Match", "*");

async fn entity_tag(node: &Node) -> String {
    let response = node.open(LAST).await;
    response.headers()["etag"].to_str().unwrap().to_owned()
}

fn version(of: &Value) -> &str {
    of["version"].as_str().unwrap()
}

#[tokio::test(start_paused = true)]
async fn an_entity_tag_matches_until_its_key_changes() {
    let node = node().await;
    assert_eq!(post(&node, RECORDS, &[IF_ABSENT], "a").await.0, 200);
    let refused = post(&node, RECORDS, &[IF_ABSENT], "x").await;
    assert_error(&refused, 412, "condition_failed");

    // A proxy that compresses a response weakens its tag.
    for (prefix, text) in [("", "b"), ("W/", "c")] {
        let tag = format!("{prefix}{}", entity_tag(&node).await);
        let (_, receipt) = post(&node, RECORDS, &[("If-Match", &tag)], text).await;
        assert_eq!(
            format!("\"{}\"", version(&receipt)),
            entity_tag(&node).await
        );

        let refused = post(&node, RECORDS, &[("If-Match", &tag)], "x").await;
        assert_error(&refused, 412, "condition_failed");
    }
    assert_eq!(post(&node, RECORDS, &[("If-Match", "*")], "d").await.0, 200);
    assert_eq!(node.stored("t").await, ["a", "b", "c", "d"]);
}

#[tokio::test(start_paused = true)]
async fn a_lookup_answers_head_and_a_conditional_get() {
    let node = node().await;
    post(&node, RECORDS, &[], "a").await;
    let tag = entity_tag(&node).await;
    let head = node.request(Method::HEAD, LAST).send().await;
    assert_eq!(head.headers()["etag"], tag);

    let status = async || {
        let request = node.request(Method::GET, LAST);
        let request = request.header("If-None-Match", format!("\"other\", W/{tag}"));
        request.send().await.status().as_u16()
    };
    assert_eq!(status().await, 304);
    post(&node, RECORDS, &[], "a").await;
    assert_eq!(status().await, 200);
}

#[tokio::test(start_paused = true)]
async fn a_lookup_finds_a_binary_key() {
    let node = node().await;
    let message = json!({"topic": "t", "key": "/wA=", "key_encoding": "base64", "message": "m"});
    let receipt = node.post_ok("/publish", message).await;
    let found = node.get_ok("/topics/t/last?key=%2FwA%3D&key_encoding=base64");
    assert_eq!(version(&found.await["record"]), version(&receipt));
}

#[tokio::test(start_paused = true)]
async fn a_receipt_a_lookup_and_a_poll_give_the_same_version() {
    let node = node().await;
    // A large record is encoded in pieces.
    for text in ["small".to_owned(), "x".repeat(500_000)] {
        let before = node.get_ok("/poll?topic=t&timeout_ms=0").await;
        let message = json!({"topic": "t", "key": "k", "message": text});
        let receipt = node.post_ok("/publish", message).await;
        let polled = node.poll_after("topic=t", &before).await;
        assert_eq!(version(&polled["records"][0]), version(&receipt));
        assert_eq!(
            version(&node.get_ok(LAST).await["record"]),
            version(&receipt)
        );

        let deletion =
            json!({"topic": "t", "key": "k", "message": null, "if_version": version(&receipt)});
        node.post_ok("/publish", deletion.clone()).await;
        assert_error(
            &node.post("/publish", deletion).await,
            412,
            "condition_failed",
        );
    }
    assert_eq!(node.publish("t", "no key").await.get("version"), None);
}

#[tokio::test(start_paused = true)]
async fn all_lines_are_stored_or_none_and_a_retry_gets_its_receipt() {
    let node = node().await;
    let path = "/topics/t/records?if_version=absent";
    let lines = "{\"key\":\"k\",\"message\":\"a\"}\r\n{\"key\":\"k\",\"message\":\"b\"}";
    let broken = post(&node, path, &[NDJSON], &format!("{lines}\n{{")).await;
    assert_error(&broken, 400, "invalid_json");

    let headers = [NDJSON, ("Idempotency-Key", "id")];
    let (_, mut first) = post(&node, path, &headers, lines).await;
    assert_eq!(version(&first), version(&node.get_ok(LAST).await["record"]));
    first["duplicates"] = 2.into();
    assert_eq!(post(&node, path, &headers, lines).await, (200, first));

    let refused = post(&node, path, &[NDJSON], lines).await;
    assert_error(&refused, 412, "condition_failed");
    assert_eq!(node.stored("t").await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_condition_that_cannot_hold_is_refused_and_never_ignored() {
    let node = node().await;
    node.create(json!({"name": "t"})).await;
    node.create(json!({"name": "g", "mode": "gossip"})).await;
    let transaction = r#"{"id":"a","messages":[{"topic":"t","key":"k","message":"m"}]}"#;
    let with_field = transaction.replace(r#""key""#, r#""if_version":"absent","key""#);
    let mqtt = r#"{"name":"a/b","messages":["m"]}"#;
    for (path, headers, body, words) in [
        ("/topics/g/records?key=k", &[IF_ABSENT][..], "m", "gossip"),
        ("/topics/t/records", &[IF_ABSENT], "m", "key"),
        (
            "/topics/t/records?key=k&delay_ms=5",
            &[IF_ABSENT],
            "m",
            "delay",
        ),
        (
            "/topics/t/records?key=k&partition=0",
            &[IF_ABSENT],
            "m",
            "partition",
        ),
        (
            "/topics/t/records?key=k&acks=local",
            &[IF_ABSENT],
            "m",
            "acks",
        ),
        (
            "/topics/t/records?key=k&if_version=absent",
            &[IF_ABSENT],
            "m",
            "only one",
        ),
        (RECORDS, &[("If-Match", "\"7\"")], "m", "version"),
        (RECORDS, &[("If-None-Match", "\"7\"")], "m", "'*'"),
        (RECORDS, &[("If-Match", "\"7\", \"8\"")], "m", "only one"),
        (
            "/topics/t/batches?partition=0",
            &[IF_ABSENT],
            "m",
            "cannot check",
        ),
        ("/mqtt/publish", &[IF_ABSENT], mqtt, "cannot check"),
        ("/transactions", &[IF_ABSENT], transaction, "transaction"),
        ("/transactions", &[], &with_field, "transaction"),
    ] {
        let refused = post(&node, path, headers, body).await;
        assert_error(&refused, 400, "invalid_request");
        assert!(
            refused.1.to_string().contains(words),
            "{path}: {}",
            refused.1
        );
    }

    let with_null = json!({"topic": "t", "key": "k", "message": "m", "if_version": null});
    let (status, refusal) = node.post("/publish", with_null).await;
    assert!(
        status == 400 && refusal.to_string().contains("absent"),
        "{refusal}"
    );

    node.publish("t", "only").await;
    assert_eq!(node.stored("t").await, ["only"]);
}
