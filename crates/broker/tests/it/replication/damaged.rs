//! Repair of records that are damaged on one replica and intact on another.

use model::limits::TAIL_CACHE_BYTES_PER_PARTITION_MAX;

use super::*;
use crate::fetch::{ReadOne as _, fetch};

const SHORT_TEXTS: [&str; 4] = ["a", "b", "c", "d"];

/// Starts a cluster with four short records that have been evicted from every tail cache.
async fn cluster_with_records(nodes: u16) -> (Replicas, NodeId) {
    let copies = Replicas::new(nodes, Some(nodes), options()).await;
    let leader = copies.leader();
    send_all(&copies, leader).await;
    copies.until_converged().await;
    (copies, leader)
}

async fn send_all(copies: &Replicas, through: NodeId) {
    for text in SHORT_TEXTS {
        copies.send_retrying(through, text).await;
    }
    let long = "x".repeat(TAIL_CACHE_BYTES_PER_PARTITION_MAX / 3);
    for _ in 0..4 {
        copies.send_retrying(through, &long).await;
    }
}

impl Replicas {
    fn damage(&self, node: NodeId, base: u64) {
        let store = &self.nodes[usize::from(node.0)].store;
        store.damage(self.id, base);
    }

    async fn short_ones(&self, through: NodeId) -> Vec<String> {
        let mut texts = self.read(through).await;
        texts.retain(|text| text.len() == 1);
        texts
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_repairs_damage_from_another_replica() {
    let (copies, leader) = cluster_with_records(3).await;
    for (base, through) in [(2, leader), (0, copies.other_than(leader))] {
        copies.damage(leader, base);
        assert_eq!(copies.short_ones(through).await, SHORT_TEXTS);
        // The read has repaired the leader's log.
        assert_eq!(copies.stored(leader).len(), 8);
    }
    copies.damage(leader, 0);
    let mut fetch = fetch(&copies.name, &[(copies.id.index.0, 0)]);
    (fetch.max_bytes, fetch.wait) = (broker::Share::new(1000), Duration::ZERO);
    let broker = &copies.nodes[usize::from(leader.0)].broker;
    let fetched = broker.fetch(fetch).await.unwrap();
    assert_eq!(
        fetched[0].batches.as_ref().unwrap().len(),
        SHORT_TEXTS.len()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_on_all_replicas_is_skipped() {
    let (copies, leader) = cluster_with_records(2).await;
    for node in [leader, copies.other_than(leader)] {
        copies.damage(node, 1);
    }
    assert_eq!(copies.short_ones(leader).await, ["a", "c", "d"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_catches_up_despite_damage_on_the_leader() {
    let copies = Replicas::new(3, Some(3), options()).await;
    let leader = copies.leader();
    let late = copies.other_than(leader);
    copies.set_down(late, true);
    send_all(&copies, leader).await;
    copies.damage(leader, 2);
    copies.set_down(late, false);
    copies.until_converged().await;
    assert_eq!(copies.stored(late).len(), 8);
}
