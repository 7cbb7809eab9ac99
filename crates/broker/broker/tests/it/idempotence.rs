//! Idempotent producers: a retry is appended once, also across failures and restarts.

use std::sync::Arc;

use broker::{Acks, PublishError, Receipt};
use model::{PartitionIndex, ProducerEpoch, Sequence, TopicName};
use seglog::AppendError;
use wire::batch::Producer;
use wire::{Batch, BatchBuilder};

use broker::ProducerGrant;
use test_broker::eventually;

use crate::memory::MemoryStore;
use crate::node::{AppendAcked, Engine, Node, error_code, on_both_engines, record, texts, time};

on_both_engines!(
    a_retry_gets_the_offset_of_the_original_batch,
    a_retry_is_recognised_after_a_restart,
    producer_ids_are_unique_across_restarts,
    an_append_by_topic_id_is_refused_after_the_topic_is_recreated,
);

pub(crate) fn batch(grant: ProducerGrant, epoch: u16, base: i32, texts: &[&str]) -> Batch {
    let mut builder = BatchBuilder::new(time(7)).producer(Producer {
        id: grant.id,
        epoch: ProducerEpoch(epoch),
        base_sequence: Sequence::from_wire(base).unwrap(),
    });
    for text in texts {
        builder.push(&record(text)).unwrap();
    }
    builder.build().unwrap()
}

async fn append(node: &Node, name: &TopicName, batch: Batch) -> Result<Receipt, PublishError> {
    node.broker
        .append_acked(name, PartitionIndex(0), batch)
        .await
}

async fn a_retry_gets_the_offset_of_the_original_batch(engine: Engine) {
    let node = Node::new(engine).await;
    let name = node.topic("t", 1).await;
    let grant = node.broker.new_producer().await.unwrap();
    let first = append(&node, &name, batch(grant, 0, 0, &["a", "b"]))
        .await
        .unwrap();
    append(&node, &name, batch(grant, 0, 2, &["c"]))
        .await
        .unwrap();
    let again = append(&node, &name, batch(grant, 0, 0, &["a", "b"]))
        .await
        .unwrap();
    assert_eq!(
        again,
        Receipt {
            duplicate: true,
            ..first
        }
    );
    let gap = append(&node, &name, batch(grant, 0, 9, &["x"]))
        .await
        .unwrap_err();
    assert_eq!(
        gap,
        PublishError::OutOfOrder {
            expected: 3,
            given: 9
        }
    );
    append(&node, &name, batch(grant, 1, 0, &["d"]))
        .await
        .unwrap();
    let old = append(&node, &name, batch(grant, 0, 3, &["x"]))
        .await
        .unwrap_err();
    assert_eq!(old, PublishError::Fenced);
    assert_eq!(texts(&node.read_all(&name).await), ["a", "b", "c", "d"]);
    // Sequence numbers are per partition.
    let other = node.topic("u", 1).await;
    append(&node, &other, batch(grant, 0, 0, &["a"]))
        .await
        .unwrap();
}

async fn a_retry_is_recognised_after_a_restart(engine: Engine) {
    let node = Node::new(engine).await;
    let name = node.topic("t", 1).await;
    let plain = node.topic("plain", 1).await;
    node.send(&plain, &["x"]).await;
    let grant = node.broker.new_producer().await.unwrap();
    for base in 0..3 {
        append(&node, &name, batch(grant, 0, base, &["a"]))
            .await
            .unwrap();
    }
    let node = node.reopen(engine).await;
    let again = append(&node, &name, batch(grant, 0, 1, &["a"]))
        .await
        .unwrap();
    assert_eq!((again.offset.get(), again.duplicate), (1, true));
    let next = append(&node, &name, batch(grant, 0, 3, &["a"]))
        .await
        .unwrap();
    assert_eq!((next.offset.get(), next.duplicate), (3, false));
    assert_eq!(
        error_code!(append(&node, &name, batch(grant, 0, 9, &["a"]))),
        "out_of_order_sequence"
    );
}

/// After a crash, the producer state is rebuilt from the snapshot taken before its first batch, and from the log.
#[tokio::test(start_paused = true)]
async fn a_retry_is_recognised_after_a_crash() {
    let store = MemoryStore::new();
    let node = Node::on_memory(&store).await;
    let name = node.topic("t", 1).await;
    node.send(&name, &["plain"]).await;
    let grant = node.broker.new_producer().await.unwrap();
    for base in 0..8 {
        append(&node, &name, batch(grant, 0, base, &["a"]))
            .await
            .unwrap();
    }
    // The old broker is never closed.
    let store: Arc<dyn seglog::Store> = store;
    let node = node.reopen_on(store).await.unwrap();
    let again = append(&node, &name, batch(grant, 0, 5, &["a"]))
        .await
        .unwrap();
    assert_eq!((again.offset.get(), again.duplicate), (6, true));
    let next = append(&node, &name, batch(grant, 0, 8, &["a"]))
        .await
        .unwrap();
    assert_eq!((next.offset.get(), next.duplicate), (9, false));
}

async fn an_append_by_topic_id_is_refused_after_the_topic_is_recreated(engine: Engine) {
    let node = Node::new(engine).await;
    let name: TopicName = "t".parse().unwrap();
    let new = node.broker.new_producer_for(&name).await.unwrap();
    assert!(new.is_new);
    assert_eq!(node.broker.topic(&name).unwrap(), new.topic);
    let (grant, id) = (new.grant, Some(new.topic.id));
    let append = async || {
        let batch = batch(grant, 0, 0, &["a"]);
        let append = node
            .broker
            .append(&name, id, PartitionIndex(0), batch, Acks::Usual);
        append
            .await
            .map(Option::unwrap)
            .map_err(|error| error.code().as_str())
    };
    assert!(!append().await.unwrap().duplicate);
    assert!(append().await.unwrap().duplicate);
    node.broker.delete_topic(&name).await.unwrap();
    assert_eq!(append().await, Err("unknown_topic"));
    node.broker.new_producer_for(&name).await.unwrap();
    assert_eq!(append().await, Err("topic_replaced"));
    assert!(node.read_all(&name).await.is_empty());
}

async fn producer_ids_are_unique_across_restarts(engine: Engine) {
    let mut node = Node::new(engine).await;
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..3 {
        for _ in 0..600 {
            assert!(seen.insert(node.broker.new_producer().await.unwrap().id));
        }
        node = node.reopen(engine).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_of_a_batch_in_flight_shares_its_outcome() {
    for fails in [false, true] {
        let store = MemoryStore::new();
        let node = Arc::new(Node::on_memory(&store).await);
        let name = node.topic("t", 1).await;
        let grant = node.broker.new_producer().await.unwrap();
        store.hold();
        let spawn = || {
            let (node, name) = (Arc::clone(&node), name.clone());
            let batch = batch(grant, 0, 0, &["a"]);
            tokio::spawn(async move { append(&node, &name, batch).await })
        };
        let original = spawn();
        eventually("the original is queued", || store.queued() == 1).await;
        let retry = spawn();
        // Let the retry's task run. It must wait for the original, and not be queued itself.
        for _ in 0..20 {
            tokio::task::yield_now().await;
        }
        assert!(!retry.is_finished());
        assert_eq!(store.queued(), 1);
        if fails {
            store.fail_with(Some(AppendError::Full));
        }
        store.release();
        let (original, retry) = (original.await.unwrap(), retry.await.unwrap());
        if fails {
            assert_eq!(
                (original, retry),
                (Err(PublishError::Full), Err(PublishError::Full))
            );
            store.fail_with(None);
            let later = append(&node, &name, batch(grant, 0, 0, &["a"]))
                .await
                .unwrap();
            assert!(!later.duplicate, "a failed batch can be retried");
        } else {
            assert!(!original.unwrap().duplicate);
            assert!(retry.unwrap().duplicate);
        }
        assert_eq!(texts(&node.read_all(&name).await), ["a"]);
    }
}
