//! Forwarded publishes that are in flight when their leader dies.

use futures_util::future::{join, join_all};
use test_broker::{eventually, options};

use super::Replicas;

/// Publishes `texts` concurrently through a follower, and kills the leader before it acknowledges the first.
async fn every_message_is_written_once(texts: &[&str], is_through_the_next_leader: bool) {
    let cluster = Replicas::new(3, Some(3), options()).await;
    let first = cluster.leader();
    cluster.send(first, "a").await.unwrap();
    let others = || cluster.nodes.iter().filter(|node| node.id != first);
    let next = others().map(|node| node.id).max().unwrap();
    let through = others().find(|node| (node.id == next) == is_through_the_next_leader);
    let through = through.unwrap();
    // Allocate producer ids, so that this node can forward publishes idempotently.
    through.new_producer().await.unwrap();
    let through = through.id;
    others().for_each(|node| node.store.hold());
    let dying = async {
        // The followers have received the batch, but have not acknowledged it yet.
        eventually("the followers wait for their disks", || {
            others().all(|node| node.store.queued() > 0)
        })
        .await;
        cluster.hub.set_down(first, true);
        others().for_each(|node| node.store.release());
    };
    let sending = join_all(texts.iter().map(|text| cluster.send(through, text)));
    let (sent, ()) = join(sending, dying).await;
    assert_eq!(cluster.leader(), next);
    let mut expected = vec!["a".to_owned(); texts.len() + 1];
    for (text, receipt) in texts.iter().zip(sent) {
        let receipt = receipt.unwrap();
        assert!(!receipt.duplicate, "{text}: {receipt:?}");
        expected[receipt.offset.get() as usize] = (*text).to_owned();
    }
    assert_eq!(cluster.read(through).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_forwarded_message_is_written_once_across_a_failover() {
    for is_through_the_next_leader in [false, true] {
        every_message_is_written_once(&["b"], is_through_the_next_leader).await;
    }
}

#[tokio::test(start_paused = true)]
async fn queued_forwarded_messages_are_written_once_across_a_failover() {
    let texts = [
        "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n",
    ];
    for is_through_the_next_leader in [false, true] {
        every_message_is_written_once(&texts, is_through_the_next_leader).await;
    }
}
