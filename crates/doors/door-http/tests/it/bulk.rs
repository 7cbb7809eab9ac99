use broker::Health;
use bytes::Bytes;
use serde_json::{Value, json};

use crate::node::{NDJSON, Node, assert_error, cursor, execute, node, node_with, until_counted};

async fn send(node: &Node, body: impl Into<reqwest::Body>) -> (u16, Value) {
    execute(node.upload("/topics/t/records", NDJSON, body)).await
}

#[tokio::test(start_paused = true)]
async fn lines_are_published_in_order() {
    let node = node().await;
    let body = "{\"message\":\"a\",\"key\":\"k\"}\n\n{\"message\":\"b\",\"topic\":\"t\"}\r\n{\"message\":\"c\"}";
    let (status, receipt) = send(&node, body).await;
    assert_eq!(status, 200, "{receipt}");
    let partitions = json!([{"partition": 0, "count": 3, "first_offset": 0, "last_offset": 2}]);
    assert_eq!(
        receipt,
        json!({"topic": "t", "count": 3, "partitions": partitions})
    );
    assert_eq!(node.stored("t").await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn every_ndjson_media_type_publishes_one_message_per_line() {
    let node = node().await;
    for media in [
        "application/ndjson",
        "application/jsonl; charset=utf-8",
        "Application/X-JsonLines",
    ] {
        let lines = "{\"message\":\"a\"}\n{\"message\":\"b\"}\n";
        let (status, receipt) = execute(node.upload("/topics/t/records", media, lines)).await;
        assert_eq!((status, &receipt["count"]), (200, &json!(2)), "{media}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_of_blank_lines_is_accepted() {
    let node = node().await;
    let (status, receipt) = send(&node, "\n\n").await;
    assert_eq!(
        (status, receipt),
        (200, json!({"topic": "t", "count": 0, "partitions": []}))
    );
}

#[tokio::test(start_paused = true)]
async fn a_stream_of_many_lines_keeps_order_per_key() {
    const LINES: usize = 20_000;
    let node = node().await;
    node.post_ok("/admin/topics?name=t&partitions=8", json!(null))
        .await;
    let filler = "x".repeat(200);
    let line = |n| {
        format!(
            "{{\"key\":\"k{}\",\"message\":\"{n} {filler}\"}}\n",
            n % 100
        )
    };
    let text: String = (0..LINES).map(line).collect();
    let pieces = text.as_bytes().chunks(77_777).map(Bytes::copy_from_slice);
    let pieces = Vec::from_iter(pieces.map(std::io::Result::Ok));
    let body = reqwest::Body::wrap_stream(futures_util::stream::iter(pieces));
    let (status, receipt) = send(&node, body).await;
    assert_eq!(
        (status, &receipt["count"]),
        (200, &json!(LINES)),
        "{receipt}"
    );

    let mut last_of_key = std::collections::HashMap::new();
    let mut seen = 0;
    let mut at = "from=earliest".to_owned();
    while seen < LINES {
        let path = format!("/poll?topic=t&max=10000&{at}&timeout_ms=2000");
        let polled = node.get_ok(&path).await;
        let records = polled["records"].as_array().unwrap();
        assert!(!records.is_empty(), "only {seen} came");
        for record in records {
            let (number, _) = record["message"].as_str().unwrap().split_once(' ').unwrap();
            let number: usize = number.parse().unwrap();
            let before = last_of_key.insert(record["key"].to_string(), number);
            assert!(before.is_none_or(|before| before < number), "{record}");
        }
        seen += records.len();
        at = format!("cursor={}", cursor(&polled));
    }
    assert_eq!(seen, LINES);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_line_is_reported_and_earlier_lines_are_stored() {
    let cases = [
        ("{\"message\":\"c\"", 400, "invalid_json"),
        ("[1]", 400, "invalid_request"),
        (r#"{"message":"c","topic":"u"}"#, 400, "invalid_request"),
        (r#"{"message":"c","partition":9}"#, 404, "unknown_partition"),
    ];
    for (bad, expected, code) in cases {
        let node = node().await;
        let body =
            format!("{{\"message\":\"a\"}}\n{{\"message\":\"b\"}}\n{bad}\n{{\"message\":\"d\"}}\n");
        let refused = send(&node, body).await;
        assert_error(&refused, expected, code);
        if code != "unknown_partition" {
            assert_eq!(refused.1["error"]["line"], 3, "{bad}");
            assert_eq!(refused.1["error"]["acknowledged"], 2, "{bad}");
            assert_eq!(node.stored("t").await, ["a", "b"], "{bad}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_line_too_large_for_the_topic_is_reported_by_number() {
    let node = node().await;
    let large = "x".repeat(2 << 20);
    let body =
        format!("{{\"message\":\"a\"}}\n{{\"message\":\"{large}\"}}\n{{\"message\":\"b\"}}\n");
    let refused = send(&node, body).await;
    assert_error(&refused, 413, "message_too_large");
    assert_eq!(refused.1["error"]["line"], 2);
}

#[tokio::test(start_paused = true)]
async fn an_endless_line_is_refused() {
    let node = node_with(|it| it.limits.body_bytes_max = 100_000).await;
    let body = "{\"message\":\"a\"}\n{\"message\":\"".to_owned() + &"x".repeat(300_000);
    let refused = send(&node, body).await;
    assert_error(&refused, 413, "body_too_large");
    assert_eq!(refused.1["error"]["line"], 2);
    assert_eq!(refused.1["error"]["acknowledged"], 1);
    // The limit applies to each line, not to the whole body.
    let (status, response) = send(&node, "{\"message\":\"b\"}\n".repeat(20_000)).await;
    assert_eq!((status, &response["count"]), (200, &json!(20_000)));
}

/// Lines are published while the body is still arriving. After a full disk, the error has the exact acknowledged count.
#[tokio::test(start_paused = true)]
async fn lines_are_published_while_the_body_arrives() {
    let node = node().await;
    let (sender, receiver) = tokio::sync::mpsc::channel::<Result<Bytes, std::io::Error>>(1);
    let body = reqwest::Body::wrap_stream(tokio_stream::wrappers::ReceiverStream::new(receiver));
    let sent = tokio::spawn(execute(node.upload("/topics/t/records", NDJSON, body)));

    let first = "{\"message\":\"a\"}\n{\"mess";
    let rest = "age\":\"b\"}\n{\"message\":\"c\"}\n";
    sender.send(Ok(first.into())).await.unwrap();
    until_counted(&node, |counters| counters.published.records >= 1).await;
    node.store.set_health(Health::Full);
    sender.send(Ok(rest.into())).await.unwrap();
    drop(sender);

    let refused = sent.await.unwrap();
    assert_error(&refused, 503, "disk_full");
    let error = &refused.1["error"];
    assert_eq!(error["acknowledged"], 1);
    let message = error["message"].as_str().unwrap();
    assert!(
        message.ends_with("other lines of this request were stored"),
        "{message}"
    );
    assert!(!message.contains("nothing"), "{message}");

    let (_, response) = send(&node, "{\"message\":\"d\"}\n").await;
    let message = response["error"]["message"].as_str().unwrap();
    assert!(message.ends_with("try again"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn every_kind_of_line_end_works_and_blank_lines_are_counted() {
    let node = node().await;
    for (topic, end) in [("lf", "\n"), ("crlf", "\r\n"), ("cr", "\r")] {
        let a = r#"{"message":"a"}"#;
        let b = r#"{"message":"b"}"#;
        let lines = [a, "", " ", b, "{", "{}"];
        let path = format!("/topics/{topic}/records");
        let (_, response) = execute(node.upload(&path, NDJSON, lines.join(end))).await;
        let error = &response["error"];
        assert_eq!(
            (&error["code"], &error["line"], &error["acknowledged"]),
            (&json!("invalid_json"), &json!(5), &json!(4)),
            "{topic}"
        );
        assert_eq!(node.stored(topic).await, ["a", "b"], "{topic}");
    }
    let (_, receipt) = send(&node, "{\"message\":\r\"a\"}\n").await;
    assert_eq!(receipt["count"], 1, "{receipt}");
}
