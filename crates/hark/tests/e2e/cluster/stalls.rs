//! The failure timeout: a paused node keeps its roles until the timeout has passed, and a killed node loses them at once.

use std::time::Duration;

use serde_json::{Value, json};

use super::leaders;
use crate::fixtures::{Cluster, Node, SHORT_FAILURE_TIMEOUT, Signal, run};
use crate::until;

/// Longer than the default timeouts of Raft, gossip and the in-sync set.
const PAUSE: Duration = Duration::from_secs(6);
const MINUTE: Duration = Duration::from_secs(60);

/// Starts three nodes, each of which leads one partition of `t`. Returns the cluster and its controller, which is the
/// highest id and so has no reason to hand over.
async fn cluster(timeouts: [Duration; 3]) -> (Cluster, usize) {
    let mut cluster = Cluster::new(3);
    for (node, timeout) in cluster.nodes.iter_mut().zip(timeouts) {
        node.failure_timeout = Some(timeout);
    }
    let mut cluster = cluster.started_with_stable_controller().await;
    run(&cluster.servers(), "topic create t --partitions 3").ok();
    publish_to_all(cluster.node(0)).await;
    let controller = cluster.agreed().await.unwrap();
    (cluster, controller)
}

async fn publish_to_all(node: &Node) {
    for partition in 0..3 {
        let message = json!({"topic": "t", "partition": partition, "message": "m"});
        until("a message is accepted", async || {
            node.post("/publish", Some(message.clone())).await.is_ok()
        })
        .await;
    }
}

/// Returns the Raft term and the catalog's revision. Every fence and every change of a leader or an in-sync set raises
/// the revision.
async fn versions(node: &Node) -> (u64, u64) {
    // Listing the topics brings the node's catalog up to date.
    node.get("/admin/topics").await.unwrap();
    let cluster = node.status().await.unwrap().cluster;
    (cluster.term, cluster.revision)
}

async fn until_failed_over(cluster: &mut Cluster, victim: usize) {
    let other = cluster.node((victim + 1) % 3);
    until("the node is down and fenced", async || {
        let node = &other.status().await.unwrap().cluster.nodes[victim];
        node.fenced && node.liveness == "down"
    })
    .await;
    publish_to_all(other).await;
    assert!(!leaders(other, "t").await.contains(&victim));
}

#[tokio::test]
async fn a_pause_within_the_timeout_changes_nothing() {
    let (mut cluster, controller) = cluster([MINUTE; 3]).await;
    let before = versions(cluster.node(0)).await;
    for victim in [controller, 1] {
        let paused = &cluster.nodes[victim];
        let other = &cluster.nodes[0];
        paused.signal(Signal::STOP).unwrap();
        let resume = async {
            tokio::time::sleep(PAUSE).await;
            paused.signal(Signal::CONT).unwrap();
        };
        let (stats, (), ()) =
            tokio::join!(other.get("/admin/stats"), publish_to_all(other), resume);
        assert_eq!(stats.unwrap()["unavailable"], Value::Null);
        assert_eq!(cluster.agreed().await.unwrap(), controller);
        assert_eq!(
            versions(other).await,
            before,
            "after the pause of node {victim}"
        );
    }
}

#[tokio::test]
async fn a_pause_beyond_the_timeout_causes_a_failover() {
    let (mut cluster, controller) = cluster([SHORT_FAILURE_TIMEOUT; 3]).await;
    cluster.node(controller).signal(Signal::STOP).unwrap();
    until_failed_over(&mut cluster, controller).await;
    cluster.node(controller).signal(Signal::CONT).unwrap();
    cluster.agreed().await.unwrap();
}

#[tokio::test]
async fn a_kill_and_a_restart_do_not_wait_for_the_timeout() {
    let (mut cluster, controller) = cluster([MINUTE; 3]).await;
    let recovery = async {
        cluster.node(controller).kill();
        until_failed_over(&mut cluster, controller).await;
        cluster.nodes.iter_mut().for_each(Node::kill);
        cluster.up().await.unwrap();
        publish_to_all(cluster.node(0)).await;
    };
    tokio::time::timeout(MINUTE, recovery).await.unwrap();
}

/// As during a rolling restart that changes the setting. The others judge the paused node by their own, shorter values.
#[tokio::test]
async fn nodes_with_different_timeouts_form_a_cluster_and_fail_over() {
    let timeouts = [SHORT_FAILURE_TIMEOUT, 2 * SHORT_FAILURE_TIMEOUT, MINUTE];
    let (mut cluster, controller) = cluster(timeouts).await;
    cluster.node(controller).signal(Signal::STOP).unwrap();
    let failover = until_failed_over(&mut cluster, controller);
    tokio::time::timeout(MINUTE, failover).await.unwrap();

    cluster.node(controller).signal(Signal::CONT).unwrap();
    cluster.agreed().await.unwrap();
    publish_to_all(cluster.node(controller)).await;
}
