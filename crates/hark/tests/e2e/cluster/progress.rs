//! Receipts, statistics and the progress of a topic on real nodes, one of which is killed and restarted.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{DEADLINE, hark_ok};
use crate::fixtures::{Cluster, Node};
use crate::until;

const PROGRESS: &str = "/admin/topics/news/progress";

fn each(list: &Value, field: &str) -> Value {
    list.as_array()
        .unwrap()
        .iter()
        .map(|it| it[field].clone())
        .collect()
}

/// Returns the first response that satisfies `holds`. Reports treat a node that is slow as unreachable.
async fn get_until(node: &Node, target: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let started = Instant::now();
    loop {
        match node.get(target).await {
            Ok(response) if holds(&response) => return response,
            other => assert!(started.elapsed() < DEADLINE, "{target}: {other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn is_converged(progress: &Value) -> bool {
    progress["converged"] == true
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_node_falls_behind_and_converges() {
    let mut cluster = Cluster::form(3).await.unwrap();
    let server = cluster.node(0).url();
    hark_ok(&server, &["topic", "create", "news", "--mode", "gossip"]);
    let message = || Some(json!({"topic": "news", "message": "m"}));
    for node in &cluster.nodes {
        get_until(node, PROGRESS, is_converged).await;
    }
    let first = cluster.nth(0).unwrap();
    // A receipt omits a node that counts as down for a moment.
    until("all nodes confirm a message", DEADLINE, async || {
        let receipt = first.post("/publish?acks=all", message()).await;
        receipt.is_ok_and(|it| it["nodes"] == json!([0, 1, 2]))
    })
    .await;
    get_until(first, PROGRESS, is_converged).await;
    let stats = get_until(first, "/admin/stats", |it| it["unavailable"].is_null()).await;
    assert_eq!(each(&stats["nodes"], "id"), json!([0, 1, 2]));
    assert_eq!(each(&stats["nodes"][1]["links"], "node"), json!([0, 2]));
    assert!(
        stats["nodes"][0]["connections"].as_u64() > Some(0),
        "{stats}"
    );

    cluster.node(2).kill();
    let first = cluster.nth(0).unwrap();
    first.post("/publish", message()).await.unwrap();
    let far = &first.get(PROGRESS).await.unwrap()["nodes"][2];
    assert_eq!(
        (&far["reachable"], each(&far["logs"], "behind")),
        (&json!(false), json!([1]))
    );
    let has_survivors = |it: &Value| each(&it["nodes"], "id") == json!([0, 1]);
    let stats = get_until(first, "/admin/stats", has_survivors).await;
    assert_eq!(each(&stats["unavailable"], "node"), json!([2]));
    let table = hark_ok(&server, &["topic", "progress", "news"]);
    assert!(
        table.contains("not converged") && table.contains(" ago"),
        "{table}"
    );

    cluster.node(2).up().await.unwrap();
    let first = cluster.nth(0).unwrap();
    get_until(first, PROGRESS, is_converged).await;
    // The change needs a controller, which the killed node may have been.
    cluster.agreed().await.unwrap();
    hark_ok(&server, &["topic", "mode", "news", "leader"]);
    until("the change is done", DEADLINE, async || {
        let table = hark_ok(&server, &["topic", "progress", "news"]);
        table.contains("from gossip to leader mode") && table.contains("is done")
    })
    .await;
}
