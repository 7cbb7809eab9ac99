//! NDJSON lines that succeed or fail separately.

use serde_json::json;

use crate::ids::{NDJSON, post};
use crate::node::{assert_error, node};

const EACH: &str = "/topics/t/records?each=true";

#[tokio::test(start_paused = true)]
async fn each_line_gets_its_own_receipt_or_error() {
    let node = node().await;
    node.create(json!({"name": "t", "partitions": 1})).await;
    let lines = [
        json!({"message": "a", "key": "k", "id": "1"}).to_string(),
        "{".to_owned(),
        String::new(),
        json!({"message": "x".repeat(2 << 20)}).to_string(),
        json!({"message": "later", "delay_ms": 3_600_000}).to_string(),
        json!({"message": "b"}).to_string(),
    ];

    let (status, answer) = post(&node, EACH, &[NDJSON], &lines.join("\r\n")).await;
    assert_eq!(status, 200, "{answer}");
    let [first, broken, large, delayed, last] = &answer["results"].as_array().unwrap()[..] else {
        panic!("{answer}");
    };
    assert!(first["receipt"]["version"].is_string(), "{first}");
    assert_eq!(broken["error"]["code"], "invalid_json");
    assert_eq!(large["error"]["code"], "message_too_large");
    assert!(delayed["receipt"]["deliver_at"].is_u64(), "{delayed}");
    assert_eq!(last["receipt"]["offset"], 1);

    let (_, again) = post(&node, EACH, &[NDJSON], &lines[0]).await;
    assert_eq!(again["results"][0]["receipt"]["duplicate"], true);
    assert_eq!(node.stored("t").await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_request_without_separate_results_is_refused_whole() {
    let node = node().await;
    node.create(json!({"name": "t"})).await;
    let line = "{\"message\":\"a\",\"key\":\"k\"}\n";

    for query in ["&acks=0", "&if_version=absent"] {
        let refused = post(&node, &format!("{EACH}{query}"), &[NDJSON], line).await;
        assert_error(&refused, 400, "invalid_query");
    }
    let refused = post(&node, EACH, &[NDJSON], &line.repeat(1_001)).await;
    assert_error(&refused, 400, "invalid_request");
    node.publish("t", "only").await;
    assert_eq!(node.stored("t").await, ["only"]);
}
