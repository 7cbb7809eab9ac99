use reqwest::Method;
use serde_json::{Value, json};

use crate::node::{assert_error, execute, node};

#[tokio::test(start_paused = true)]
async fn a_topic_is_created_changed_and_deleted() {
    let node = node().await;
    let request = json!({"name": "orders", "partitions": 3, "rf": 1, "mode": "leader",
        "config": {"retention_ms": 60_000, "segment_bytes": 1 << 20}});
    let (status, created) = node.post("/admin/topics", request.clone()).await;
    assert_eq!(status, 201);
    assert_eq!(created["partitions"].as_array().unwrap().len(), 3);
    assert_eq!(
        created["config"],
        json!({"retention_ms": 60_000, "segment_bytes": 1 << 20})
    );
    let again = node.post("/admin/topics", request).await;
    assert_error(&again, 409, "topic_exists");

    let change = json!({"retention_ms": null, "retention_bytes": 1_000_000});
    let changed = node.ok(Method::PATCH, "/admin/topics/orders", change).await;
    assert_eq!(
        changed["config"],
        json!({"retention_bytes": 1_000_000, "segment_bytes": 1 << 20})
    );
    assert_eq!(
        node.get("/admin/topics/orders").await.1["config"],
        changed["config"]
    );

    let (_, listed) = node.get("/admin/topics").await;
    assert_eq!(listed["topics"][0]["name"], "orders");
    assert_eq!(listed["topics"][0]["partitions"], 3);
    assert_eq!(node.get("/topics").await.1, listed);

    let (_, replicas) = node.get("/replicas/orders").await;
    assert_eq!(replicas["partitions"][2]["leader"], 0);
    assert_eq!(replicas["partitions"].as_array().unwrap().len(), 3);

    let gone = node.delete_ok("/admin/topics/orders").await;
    assert_eq!(gone, json!({"deleted": "orders"}));
    assert_eq!(node.get("/admin/topics/orders").await.0, 404);
    assert_eq!(node.get("/topics").await.1, json!({"topics": []}));
}

#[tokio::test(start_paused = true)]
async fn a_topic_is_created_by_query() {
    let node = node().await;
    let path = "/admin/topics?name=a&partitions=2&rf=1";
    let created = node.post_ok(path, Value::Null).await;
    assert_eq!(created["name"], "a");
    assert_eq!(created["partitions"].as_array().unwrap().len(), 2);
    let more = "/admin/topics?name=b&replication_factor=1&mode=leader";
    node.post_ok(more, Value::Null).await;
}

#[tokio::test(start_paused = true)]
async fn compaction_can_be_turned_on_and_off() {
    let node = node().await;
    let cleanup = async |method: Method, path: &str, body: Value| {
        let (status, topic) = execute(node.request(method, path).json(&body)).await;
        assert!(matches!(status, 200 | 201), "{topic}");
        assert_eq!(topic["config"]["cleanup"], topic["effective"]["cleanup"]);
        topic["config"]["cleanup"].clone()
    };
    let created = json!({"name": "t", "config": {"cleanup": "compact"}});
    let created = cleanup(Method::POST, "/admin/topics", created).await;
    assert_eq!(created, "compact");
    for (change, expected) in [
        (json!({"retention_ms": 1000}), json!("compact")),
        (json!({"cleanup": "delete"}), Value::Null),
        (json!({"cleanup": "compact"}), json!("compact")),
        (json!({"cleanup": null}), Value::Null),
    ] {
        let text = change.to_string();
        let changed = cleanup(Method::PATCH, "/admin/topics/t", change).await;
        assert_eq!(changed, expected, "{text}");
    }
}

/// The first release's `hark` command sends no user agent, and fails on topic settings that it does not know.
#[tokio::test(start_paused = true)]
async fn the_first_release_gets_only_settings_that_it_knows() {
    let node = node().await;
    node.publish("t", "m").await;
    let settings = async |agent: Option<&str>| {
        let mut request = node.request(Method::GET, "/admin/topics/t");
        if let Some(agent) = agent {
            request = request.header("user-agent", agent);
        }
        let (_, topic) = execute(request).await;
        let settings = topic["effective"].as_object().unwrap();
        settings.keys().cloned().collect::<Vec<_>>()
    };
    assert_eq!(settings(None).await, ["max_message_bytes", "segment_bytes"]);
    let all = ["max_message_bytes", "min_isr", "segment_bytes"];
    assert_eq!(settings(Some("curl/8.5.0")).await, all);
}

#[tokio::test(start_paused = true)]
async fn a_topic_description_lists_its_publishers() {
    let node = node().await;
    let send = async |agent: &str, path: &str, media: &str, body: &'static str| {
        let request = node.upload(path, media, body);
        let (status, response) = execute(request.header("user-agent", agent)).await;
        assert_eq!(status, 200, "{response}");
    };
    let one = r#"{"topic":"t","message":1}"#;
    send("one/1", "/publish", "application/json", one).await;
    send("one/1", "/topics/t/records", "text/plain", "2").await;
    // The latest publisher comes first.
    tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    let lines = "{\"message\":3}\n{\"message\":4}\n";
    send("two/2", "/topics/t/records", "application/x-ndjson", lines).await;
    let (_, topic) = node.get("/admin/topics/t").await;
    let publishers = topic["publishers"].as_array().unwrap();
    let row = |it: &Value| json!([it["client"], it["agent"], it["records"]]);
    let expected = ["two/2", "one/1"].map(|agent| json!(["127.0.0.1", agent, 2]));
    assert_eq!(Vec::from_iter(publishers.iter().map(row)), expected);
    assert!(publishers.iter().all(|it| it["last"].as_i64().unwrap() > 0));
}
