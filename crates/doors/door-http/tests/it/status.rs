use broker::Health;
use model::NodeId;
use serde_json::json;
use test_broker::until;

use crate::node::node;

#[tokio::test(start_paused = true)]
async fn the_status_reports_health_and_counters() {
    let node = node().await;
    node.publish("t", "m").await;
    let (_, status) = node.get("/status").await;
    assert_eq!([&status["node"], &status["health"]], ["hark", "ok"]);
    assert_eq!([&status["topics"], &status["partitions"]], [1, 1]);
    assert_eq!(status["counters"]["records_published"], 1);
    assert!(status["connections"].as_u64().unwrap() >= 1, "{status}");
    assert_eq!(node.get("/readyz").await, (200, json!({"status": "ok"})));
}

#[tokio::test(start_paused = true)]
async fn a_topic_has_rates_and_a_history() {
    let node = node().await;
    node.publish("t", "m").await;
    let rates = until(
        async || node.get_ok("/admin/rates").await,
        |it| it["topics"][0].is_object(),
    )
    .await;
    assert_eq!(rates["topics"][0]["name"], "t");
    assert_eq!(rates["topics"][0]["rates"]["records_published"], 0.2);
    let history = node.get_ok("/admin/history?topic=t").await;
    assert_eq!(
        history["samples"][179]["rates"],
        rates["topics"][0]["rates"]
    );
    assert_eq!(node.get("/admin/history?topic=t&group=g").await.0, 400);
    assert_eq!(node.get("/admin/history?topic=other").await.0, 404);
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_listed_with_its_program_and_traffic() {
    let node = node().await;
    let response = node.raw(b"GET /admin/connections HTTP/1.1\r\nhost: localhost\r\nuser-agent: probe\r\nconnection: close\r\n\r\n").await;
    let (_, body) = response.split_once("\r\n\r\n").unwrap();
    let own = &serde_json::from_str::<serde_json::Value>(body).unwrap()["connections"][0];
    assert_eq!([&own["protocol"], &own["agent"]], ["http", "probe"]);
    assert_eq!(own["bytes_received"], 90);
}

#[tokio::test(start_paused = true)]
async fn metrics_count_requests_by_route_and_not_by_path() {
    let node = node().await;
    node.publish("t", "m").await;
    node.get("/topics/secret-name/last").await;
    node.get("/no/such/place").await;
    let page = node.metrics().await;
    for line in [
        "hark_records_published_total 1",
        "hark_http_requests_total{route=\"/publish\",status=\"200\"} 1",
        "hark_http_requests_total{route=\"/topics/{topic}/last\",status=\"404\"} 1",
        "hark_http_requests_total{route=\"unmatched\",status=\"404\"} 1",
        "hark_store_ok 1",
        "hark_cluster_nodes{liveness=\"alive\"} 1",
        "hark_cluster_nodes{liveness=\"down\"} 0",
        "hark_cluster_controller 1",
        "hark_cluster_has_controller 1",
        "hark_cluster_term 0",
        "hark_calls_sent_total 0",
        "hark_partitions_led 1",
        "hark_http_body_bytes 0",
    ] {
        assert!(page.lines().any(|it| it == line), "{line}: {page}");
    }
    assert!(!page.contains("secret-name"));
}

#[tokio::test(start_paused = true)]
async fn disk_usage_and_a_full_disk_are_reported() {
    let node = node().await;
    let health = async || node.broker.monitor().health_of(NodeId(0)).unwrap();
    until(health, |it| it.disk.is_some()).await;
    node.store.set_health(Health::Full);
    let (_, status) = node.get("/status").await;
    let own = &status["nodes"][0];
    assert_eq!(own["health"], "disk_full");
    for name in ["used", "free"] {
        assert!(own["disk"][format!("{name}_bytes")].is_u64(), "{status}");
        let page = node.metrics().await;
        let line = format!("\nhark_node_disk_{name}_bytes{{node=\"0\"}} ");
        assert!(page.contains(&line), "{page}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_front_page_and_the_openapi_document_are_served() {
    let node = node().await;
    let page = node.open("/").await.text().await.unwrap();
    assert!(page.contains("POST   /publish\n"), "{page}");
    assert_eq!(node.get("/openapi.json").await.1["openapi"], "3.1.0");
}
