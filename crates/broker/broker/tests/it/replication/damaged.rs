//! Repair of records that are damaged on one replica and intact on another.

use model::Mode;
use model::limits::TAIL_CACHE_BYTES_PER_PARTITION_MAX;
use test_broker::options;
use tokio::time::sleep;

use super::*;
use crate::fixtures::{fetch, topic_in_mode};

const SHORT_TEXTS: [&str; 4] = ["a", "b", "c", "d"];

/// Starts a cluster with four short records that have been evicted from every tail cache.
async fn cluster_with_records(nodes: u16) -> (Replicas, NodeId) {
    let cluster = Replicas::new(nodes, Some(nodes), options()).await;
    let leader = cluster.leader();
    send_all(&cluster, leader).await;
    cluster.until_converged().await;
    (cluster, leader)
}

async fn send_all(cluster: &Replicas, through: NodeId) {
    for text in SHORT_TEXTS {
        cluster.send_retrying(through, text).await;
    }
    let long = "x".repeat(TAIL_CACHE_BYTES_PER_PARTITION_MAX / 3);
    for _ in 0..4 {
        cluster.send_retrying(through, &long).await;
    }
}

impl Replicas {
    fn damage(&self, node: NodeId, base: u64) {
        let store = &self.node(node).store;
        store.engine().damage(self.id, base);
    }

    async fn short_ones(&self, through: NodeId) -> Vec<String> {
        let mut texts = self.read(through).await;
        texts.retain(|text| text.len() == 1);
        texts
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_repairs_damage_from_another_replica() {
    let (cluster, leader) = cluster_with_records(3).await;
    for (base, through) in [(2, leader), (0, cluster.other_than(leader))] {
        cluster.damage(leader, base);
        assert_eq!(cluster.short_ones(through).await, SHORT_TEXTS);
        assert_eq!(cluster.stored(leader).len(), 8);
    }
    cluster.damage(leader, 0);
    let mut fetch = fetch(&cluster.name, &[(cluster.id.index.0, 0)]);
    fetch.max_bytes = broker::ReadAllowance::new(1000);
    fetch.wait = Duration::ZERO;
    let broker = &cluster.node(leader).broker;
    let fetched = broker.fetch(fetch).await;
    assert_eq!(
        fetched[0].batches.as_ref().unwrap().len(),
        SHORT_TEXTS.len()
    );
}

#[tokio::test(start_paused = true)]
async fn damage_on_all_replicas_is_skipped() {
    let (cluster, leader) = cluster_with_records(2).await;
    for node in [leader, cluster.other_than(leader)] {
        cluster.damage(node, 1);
    }
    assert_eq!(cluster.short_ones(leader).await, ["a", "c", "d"]);
}

#[tokio::test(start_paused = true)]
async fn a_follower_catches_up_despite_damage_on_the_leader() {
    let cluster = Replicas::new(3, Some(3), options()).await;
    let leader = cluster.leader();
    let late = cluster.other_than(leader);
    cluster.hub.set_down(late, true);
    send_all(&cluster, leader).await;
    cluster.damage(leader, 2);
    cluster.hub.set_down(late, false);
    cluster.until_converged().await;
    assert_eq!(cluster.stored(late).len(), 8);
}

#[tokio::test(start_paused = true)]
async fn the_scrub_repairs_damage_that_nobody_reads_at_its_rate() {
    let scrubbing = BrokerOptions {
        scrub_rate: 100_000,
        ..options()
    };
    for mode in [Mode::Leader, Mode::Gossip] {
        let (_hub, nodes) = Hub::with_options(2, scrubbing.clone()).await;
        let created = nodes[0].create(topic_in_mode("t", mode, Some(2))).await;
        until_applied(&nodes).await;
        let mut receipts = Vec::new();
        for _ in 0..100 {
            receipts.extend(
                nodes[0]
                    .send_texts(&created.name, &["x".repeat(20_000)])
                    .await,
            );
        }
        sleep(Duration::from_secs(5)).await;
        let topic = created.id;
        let index = receipts[0].partition;
        let log = PartitionId { topic, index };
        for (node, damaged) in [(0, 10), (1, 50), (1, 90)] {
            nodes[node]
                .store
                .engine()
                .damage(log, receipts[damaged].offset.get());
        }
        sleep(Duration::from_secs(60)).await;
        assert!(nodes[0].monitor().repairs().scrubbed_bytes < 1_000_000);
        sleep(Duration::from_secs(30)).await;
        for (node, repairs) in nodes.iter().zip([1, 2]) {
            let stats = node.monitor().repairs();
            assert_eq!(
                (stats.repairs, stats.repairs_failed),
                (repairs, 0),
                "{mode:?}"
            );
            assert!(
                node.store
                    .read(log, receipts[0].offset, usize::MAX)
                    .unwrap()
                    .len()
                    >= 100
            );
        }
    }
}
