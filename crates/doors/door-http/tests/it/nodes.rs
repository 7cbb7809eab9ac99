//! The node administration routes, on a single-node cluster.

use serde_json::{Value, json};
use test_broker::until;

use crate::node::{assert_error, execute, node};

#[tokio::test(start_paused = true)]
async fn the_status_and_the_node_list_describe_the_cluster() {
    let node = node().await;
    // The node measures its disk only after it has started serving.
    let status = async || node.get("/status").await.1;
    let status = until(status, |it| !it["nodes"][0]["disk"].is_null()).await;
    let (_, cluster) = node.get("/admin/nodes").await;
    for key in ["id", "cluster", "controller", "term", "revision"] {
        assert_eq!(status[key], cluster[key], "{key}");
    }
    assert_eq!([&cluster["id"], &cluster["controller"]], [0, 0]);
    let alone = &cluster["nodes"][0];
    let expected = json!({
        "id": 0, "corner": "000", "liveness": "alive", "since": alone["since"], "controller": true,
        "encrypted": false,
        "role": "voter", "state": "active", "fenced": false, "neighbours": [], "peer": "",
        "http": "", "slot": 0, "incarnation": alone["incarnation"], "health": "ok", "disk": alone["disk"],
    });
    assert_eq!(alone, &expected);
    for bytes in ["used_bytes", "free_bytes"] {
        assert!(alone["disk"][bytes].as_u64() > Some(0), "{alone}");
    }
    // Disk usage may change between the two responses.
    let but_disk = |response: &Value| {
        let mut nodes = response["nodes"].clone();
        nodes[0].as_object_mut().unwrap().remove("disk").unwrap();
        nodes
    };
    assert_eq!(but_disk(&status), but_disk(&cluster));
}

#[tokio::test(start_paused = true)]
async fn a_drained_node_gets_nothing_new_until_it_is_active_again() {
    let node = node().await;
    let drained = node.post_ok("/admin/nodes/0/drain", Value::Null).await;
    assert_eq!(drained["nodes"][0]["state"], "draining");
    let refused = node.post("/admin/topics", json!({"name": "t"})).await;
    assert_error(&refused, 503, "no_place");
    let active = node.post_ok("/admin/nodes/0b0/activate", Value::Null).await;
    assert_eq!(active["nodes"][0]["state"], "active");
    node.create(json!({"name": "t"})).await;
}

#[tokio::test(start_paused = true)]
async fn invalid_node_changes_are_refused() {
    let node = node().await;
    let rows = [
        ("DELETE", "0", 409, "node_in_use"),
        ("POST", "7/replace", 404, "unknown_node"),
        ("POST", "7/drain", 404, "unknown_node"),
        ("POST", "7/activate", 404, "unknown_node"),
        ("DELETE", "7?lose_partitions=true", 404, "unknown_node"),
        ("DELETE", "7?lose_partitions=perhaps", 400, "invalid_query"),
        ("DELETE", "7?yes=true", 400, "invalid_query"),
        ("POST", "7/drain?lose_partitions=true", 400, "invalid_query"),
        ("DELETE", "000", 400, "invalid_node_id"),
        ("DELETE", "65536", 400, "invalid_node_id"),
        ("DELETE", "all", 400, "invalid_node_id"),
    ];
    for (method, rest, status, code) in rows {
        let request = node.request(method.parse().unwrap(), &format!("/admin/nodes/{rest}"));
        assert_error(&execute(request).await, status, code);
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_description_names_the_leader() {
    let node = node().await;
    node.publish("t", "m").await;
    let (_, topic) = node.get("/admin/topics/t").await;
    let partition = &topic["partitions"][0];
    let placement = json!([partition["leader"], partition["replicas"], partition["isr"]]);
    assert_eq!(placement, json!([0, [0], [0]]));
    let (_, replicas) = node.get("/replicas/t").await;
    let replica = &replicas["partitions"][0];
    for key in ["leader", "replicas", "isr", "epoch", "start"] {
        assert_eq!(replica[key], partition[key], "{key}");
    }
    assert_eq!(replica["high_watermark"], 1);
    let (_, status) = node.get("/status").await;
    assert_eq!(status["partitions_led"], 1);
}
