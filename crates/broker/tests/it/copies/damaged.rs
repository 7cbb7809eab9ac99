//! Records that are damaged on one disk and whole on another.

use model::limits::FRESH_BYTES_PER_PARTITION_MAX;

use super::*;
use crate::fetch::{ReadOne as _, fetch};

const SAID: [&str; 4] = ["a", "b", "c", "d"];

/// Four short messages that no node has in memory any more.
async fn said(nodes: u16) -> (Copies, NodeId) {
    let copies = Copies::new(nodes, Some(nodes), options()).await;
    let leader = copies.leader();
    say_all(&copies, leader).await;
    copies.all_have_the_same().await;
    (copies, leader)
}

async fn say_all(copies: &Copies, through: NodeId) {
    for text in SAID {
        copies.say_surely(through, text).await;
    }
    let long = "x".repeat(FRESH_BYTES_PER_PARTITION_MAX / 3);
    for _ in 0..4 {
        copies.say_surely(through, &long).await;
    }
}

impl Copies {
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
async fn readers_get_what_another_copy_has() {
    let (copies, leader) = said(3).await;
    for (base, through) in [(2, leader), (0, copies.another_than(leader))] {
        copies.damage(leader, base);
        assert_eq!(copies.short_ones(through).await, SAID);
        // It is on the disk again.
        assert_eq!(copies.stored(leader).len(), 8);
    }
    copies.damage(leader, 0);
    let mut fetch = fetch(&copies.name, &[(copies.id.index.0, 0)]);
    (fetch.max_bytes, fetch.wait) = (broker::Share::new(1000), Duration::ZERO);
    let broker = &copies.nodes[usize::from(leader.0)].broker;
    let fetched = broker.fetch(fetch).await.unwrap();
    assert_eq!(fetched[0].batches.as_ref().unwrap().len(), SAID.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_no_copy_has_is_told_as_damaged() {
    let (copies, leader) = said(2).await;
    for node in [leader, copies.another_than(leader)] {
        copies.damage(node, 1);
    }
    assert_eq!(copies.short_ones(leader).await, ["a", "c", "d"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_catches_up_gets_what_its_leader_cannot_read() {
    let copies = Copies::new(3, Some(3), options()).await;
    let leader = copies.leader();
    let late = copies.another_than(leader);
    copies.lose(late, true);
    say_all(&copies, leader).await;
    copies.damage(leader, 2);
    copies.lose(late, false);
    copies.all_have_the_same().await;
    assert_eq!(copies.stored(late).len(), 8);
}
