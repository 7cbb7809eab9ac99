//! Receipts, statistics and the progress of a topic on real nodes, one of which is killed and restarted.

use serde_json::{Value, json};

use crate::fixtures::{Cluster, Node, run};
use crate::until;

const PROGRESS: &str = "/admin/topics/news/progress";

fn each(list: &Value, field: &str) -> Value {
    list.as_array()
        .unwrap()
        .iter()
        .map(|it| it[field].clone())
        .collect()
}

async fn until_converged(node: &Node) {
    until("the topic converges", async || {
        node.get(PROGRESS)
            .await
            .is_ok_and(|it| it["converged"] == true)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_node_falls_behind_and_converges() {
    let mut cluster = Cluster::form(3).await;
    let server = cluster.node(0).url();
    run(&server, "topic create news --mode gossip").ok();
    let message = || Some(json!({"topic": "news", "message": "m"}));
    for node in &cluster.nodes {
        until_converged(node).await;
    }
    let first = cluster.node(0);
    let receipt = first.post("/publish?acks=all", message()).await.unwrap();
    assert_eq!(receipt["nodes"], json!([0, 1, 2]));
    assert_eq!(first.get(PROGRESS).await.unwrap()["converged"], true);
    let stats = first.get("/admin/stats").await.unwrap();
    assert_eq!(each(&stats["nodes"], "id"), json!([0, 1, 2]));
    assert_eq!(each(&stats["nodes"][1]["links"], "node"), json!([0, 2]));
    assert!(
        stats["nodes"][0]["connections"].as_u64() > Some(0),
        "{stats}"
    );

    cluster.node(2).kill();
    let first = cluster.node(0);
    first.post("/publish", message()).await.unwrap();
    let far = &first.get(PROGRESS).await.unwrap()["nodes"][2];
    assert_eq!(
        (&far["reachable"], each(&far["logs"], "behind")),
        (&json!(false), json!([1]))
    );
    let stats = first.get("/admin/stats").await.unwrap();
    assert_eq!(each(&stats["unavailable"], "node"), json!([2]));
    let table = run(&server, "topic progress news").ok();
    assert!(
        table.contains("not converged") && table.contains(" ago"),
        "{table}"
    );

    cluster.node(2).up().await.unwrap();
    let first = cluster.nth(0).unwrap();
    until_converged(first).await;
    // The change needs a controller, which the killed node may have been.
    cluster.agreed().await.unwrap();
    run(&server, "topic mode news leader").ok();
    until("the change is done", async || {
        let table = run(&server, "topic progress news").ok();
        table.contains("from gossip to leader mode") && table.contains("is done")
    })
    .await;
}
