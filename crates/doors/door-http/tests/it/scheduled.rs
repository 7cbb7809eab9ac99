//! Delayed messages: `delay_ms`, `deliver_at`, and the routes that list and cancel.

use reqwest::Method;
use serde_json::{Value, json};
use test_broker::until;

use crate::node::{NDJSON, Node, execute, node};

const LIST: &str = "/topics/t/scheduled";

async fn send(node: &Node, method: Method, path: &str, body: &str) -> (u16, Value) {
    execute(node.request(method, path).body(body.to_owned())).await
}

#[tokio::test(start_paused = true)]
async fn messages_are_scheduled_listed_and_cancelled() {
    let node = node().await;
    let message = json!({"topic": "t", "message": "a", "id": "..", "delay_ms": 3.6e6});
    let receipt = node.post_ok("/publish", message).await;
    let due = receipt["deliver_at"].as_u64().unwrap();
    assert_eq!(
        receipt,
        json!({"topic": "t", "id": "..", "deliver_at": due, "copies": 1})
    );
    let path = format!("/topics/t/records?key=k&deliver_at={}", due + 1);
    let (_, raw) = send(&node, Method::POST, &path, "b").await;
    let lines = "{\"message\":\"c\",\"id\":\"x/y\"}\n{\"message\":\"now\",\"deliver_at\":\"1970-01-01T02:00:00+01:00\"}\n";
    let path = "/topics/t/records?delay_ms=7200000";
    let (_, bulk) = execute(node.upload(path, NDJSON, lines)).await;
    assert_eq!(
        bulk,
        json!({"topic": "t", "count": 2, "scheduled": 2, "partitions": []})
    );
    assert_eq!(node.stored("t").await, ["now"]);

    for (path, id) in [("-?id=..", ".."), ("x%2Fy", "x/y")] {
        let cancelled = send(&node, Method::DELETE, &format!("{LIST}/{path}"), "").await;
        assert_eq!(cancelled, (200, json!({"deleted": id})));
    }
    // A delivered message leaves the list only after it was published.
    until(async || node.get_ok(LIST).await, |it| it["total"] == 1).await;
    let listed =
        json!({"id": raw["id"], "deliver_at": due + 1, "key": "k", "message": "b", "headers": {}});
    assert_eq!(
        node.get_ok(LIST).await,
        json!({"messages": [listed], "total": 1})
    );
}

#[tokio::test(start_paused = true)]
async fn bad_input_is_refused() {
    let node = node().await;
    node.create(json!({"name": "t"})).await;
    let query = "invalid_query";
    let request = "invalid_request";
    let rows = [
        ("POST", "records?delay_ms=1&deliver_at=1", request),
        ("POST", "records?delay_ms=-1", query),
        ("POST", "records?deliver_at=10m", query),
        ("POST", "records?deliver_at=2027-01-31T12:00:00", query),
        ("POST", "records?delay_ms=18446744073709551615", request),
        ("POST", "records?deliver_at=1800000000000000", request),
        ("GET", "scheduled?max=0", request),
        ("GET", "scheduled?after=x", "invalid_cursor"),
        ("DELETE", "scheduled/x", "unknown_message"),
        ("DELETE", "scheduled/x?id=y", query),
    ];
    for (method, path, code) in rows {
        let method = method.parse().unwrap();
        let path = format!("/topics/t/{path}");
        let (_, refusal) = send(&node, method, &path, "").await;
        assert_eq!(refusal["error"]["code"], code, "{path}");
    }
    assert_eq!(node.get_ok(LIST).await, json!({"messages": [], "total": 0}));
}
