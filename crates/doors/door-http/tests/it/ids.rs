//! Message ids: `Idempotency-Key` and `id`.

use reqwest::Method;
use serde_json::{Value, json};

use crate::node::{Node, assert_error, execute, messages, node};

const RECORDS: &str = "/topics/t/records";
pub(crate) const NDJSON: (&str, &str) = ("content-type", "application/x-ndjson");

pub(crate) async fn post(
    node: &Node,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> (u16, Value) {
    let mut request = node.request(Method::POST, path).body(body.to_owned());
    for (name, value) in headers {
        request = request.header(name, value);
    }
    execute(request).await
}

const fn key(value: &str) -> (&str, &str) {
    ("Idempotency-Key", value)
}

#[tokio::test(start_paused = true)]
async fn a_repeated_id_gets_the_first_receipt_however_it_is_sent() {
    let node = node().await;
    node.create(json!({"name": "t", "partitions": 4})).await;
    let (_, mut first) = post(&node, RECORDS, &[key(r#"a"1"#)], "m").await;
    assert_eq!(first.get("duplicate"), None);
    first["duplicate"] = true.into();
    let plain = r#"{"topic":"t","message":"m"}"#;
    let with_id = r#"{"topic":"t","message":"m","id":"a\"1"}"#;
    let with_header = r#"{"topic":"t","message":"m","headers":{"hark-id":"a\"1"}}"#;
    let quoted = [key(r#""a\"1""#)];
    for (path, headers, body) in [
        (RECORDS, &quoted[..], "m"),
        ("/publish", &quoted, plain),
        ("/publish", &quoted, with_id),
        ("/publish", &[], with_id),
        ("/publish", &[], with_header),
    ] {
        let response = post(&node, path, headers, body).await;
        assert_eq!(response, (200, first.clone()), "{body}");
    }
    let refusal = post(&node, RECORDS, &quoted, "other").await;
    assert_error(&refusal, 409, "id_reused");
    let polled = node.get_ok("/poll?topic=t&from=earliest").await;
    assert_eq!(messages(&polled), ["m"]);
    assert_eq!(polled["records"][0]["headers"], json!({"hark-id": "a\"1"}));
}

#[tokio::test(start_paused = true)]
async fn an_invalid_id_is_refused() {
    let node = node().await;
    let long = "x".repeat(broker::ID_BYTES_MAX + 1);
    let other_id = r#"{"topic":"t","message":"m","id":"b"}"#;
    for (path, headers, body) in [
        (RECORDS, &[key("")][..], "m"),
        (RECORDS, &[key("\"\"")], "m"),
        (RECORDS, &[key("\"open")], "m"),
        (RECORDS, &[key("\"a\", \"b\"")], "m"),
        (RECORDS, &[key("a"), key("b")], "m"),
        (RECORDS, &[key(&long)], "m"),
        (RECORDS, &[key(""), NDJSON], r#"{"message":"m"}"#),
        (RECORDS, &[key(&long), NDJSON], r#"{"message":"m"}"#),
        (RECORDS, &[NDJSON], r#"{"message":"m","id":""}"#),
        ("/publish", &[key("a")], other_id),
    ] {
        let refused = post(&node, path, headers, body).await;
        assert_error(&refused, 400, "invalid_request");
    }
    assert_eq!(node.get("/admin/topics/t").await.0, 404);
}

#[tokio::test(start_paused = true)]
async fn ndjson_counts_duplicates_and_reports_a_reused_id() {
    let node = node().await;
    let line = |id: u32| format!("{{\"message\":\"m\",\"id\":{}}}\n", id % 1000);
    let body: String = (0..1500).map(line).collect();
    for duplicates in [500, 1500] {
        let (_, receipt) = post(&node, RECORDS, &[NDJSON], &body).await;
        let range = json!({"partition": 0, "count": 1500, "first_offset": 0, "last_offset": 999});
        let expected =
            json!({"topic": "t", "count": 1500, "duplicates": duplicates, "partitions": [range]});
        assert_eq!(receipt, expected);
    }
    let body = format!("{}\n{{\"message\":\"other\",\"id\":\"7\"}}\n", line(1));
    let (status, refusal) = post(&node, RECORDS, &[NDJSON], &body).await;
    assert_eq!((status, &refusal["error"]["line"]), (409, &json!(3)));
}

#[tokio::test(start_paused = true)]
async fn an_idempotency_key_deduplicates_each_ndjson_line() {
    let node = node().await;
    let headers = [key("upload"), NDJSON];
    // Identical lines in several chunks.
    let line = format!("{{\"message\":\"{}\"}}\n", "m".repeat(1000));
    let (_, interrupted) = post(&node, RECORDS, &headers, &line.repeat(1200)).await;
    assert_eq!(interrupted["duplicates"], Value::Null);
    let body = line.repeat(3000) + r#"{"message":"own","id":"upload:7"}"#;
    let (status, refusal) = post(&node, RECORDS, &headers, &body).await;
    assert_eq!((status, &refusal["error"]["line"]), (409, &json!(3001)));
    let (_, receipt) = post(&node, RECORDS, &headers, &line.repeat(3000)).await;
    assert_eq!(receipt["duplicates"], 3000);
    assert_eq!(receipt["partitions"][0]["last_offset"], 2999);
}

#[tokio::test(start_paused = true)]
async fn a_key_without_room_for_line_numbers_is_refused_before_the_first_line() {
    let node = node().await;
    let long = "k".repeat(1001);
    let body = "{\"message\":1}\n".repeat(10);
    let (status, refusal) = post(&node, RECORDS, &[key(&long), NDJSON], &body).await;
    assert_eq!(status, 400);
    assert!(refusal.to_string().contains("1000 bytes"), "{refusal}");
    assert_eq!(node.get("/admin/topics/t").await.0, 404);
    let (_, receipt) = post(&node, RECORDS, &[key(&long[1..]), NDJSON], &body).await;
    assert_eq!(receipt["count"], 10);
}
