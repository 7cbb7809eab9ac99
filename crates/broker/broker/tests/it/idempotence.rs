//! Idempotent producers: a retry is appended once, also across failures and restarts.

use std::sync::Arc;

use broker::{Acks, ProducerGrant, PublishError, Receipt};
use model::{PartitionIndex, ProducerEpoch};
use seglog::AppendError;
use test_broker::eventually;

use crate::calls::Calls as _;
use crate::fixtures::{assert_code, producer_batch, texts, topic};
use crate::node::{Engine, Node, on_both_engines};

on_both_engines!(
    a_retry_gets_the_offset_of_the_original_batch,
    a_retry_is_recognised_after_a_restart,
    producer_ids_are_unique_across_restarts,
    an_append_by_topic_id_is_refused_after_the_topic_is_recreated,
);

/// Appends a producer's batch to partition 0 of the topic "t".
async fn append(
    node: &Node,
    grant: ProducerGrant,
    base: i32,
    texts: &[&str],
) -> Result<Receipt, PublishError> {
    let batch = producer_batch(grant, base, texts);
    node.append_to(&topic("t"), 0, batch).await
}

async fn a_retry_gets_the_offset_of_the_original_batch(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    let grant = node.new_producer().await.unwrap();
    let first = append(&node, grant, 0, &["a", "b"]).await.unwrap();
    append(&node, grant, 2, &["c"]).await.unwrap();
    let again = append(&node, grant, 0, &["a", "b"]).await.unwrap();
    let expected = Receipt {
        duplicate: true,
        ..first
    };
    assert_eq!(again, expected);
    let gap = append(&node, grant, 9, &["x"]).await.unwrap_err();
    assert_eq!(
        gap,
        PublishError::OutOfOrder {
            expected: 3,
            given: 9
        }
    );
    let next_epoch = ProducerGrant {
        epoch: ProducerEpoch(1),
        ..grant
    };
    append(&node, next_epoch, 0, &["d"]).await.unwrap();
    let old = append(&node, grant, 3, &["x"]).await.unwrap_err();
    assert_eq!(old, PublishError::Fenced);
    assert_eq!(texts(&node.read_all(&name).await), ["a", "b", "c", "d"]);
    // Sequence numbers are per partition.
    let other = node.add_topic("u", 1).await;
    node.send_batch(&other, producer_batch(grant, 0, &["a"]))
        .await;
}

async fn a_retry_is_recognised_after_a_restart(engine: Engine) {
    let (node, _) = Node::with_topic(engine, 1).await;
    let plain = node.add_topic("plain", 1).await;
    node.send(&plain, &["x"]).await;
    let grant = node.new_producer().await.unwrap();
    for base in 0..3 {
        append(&node, grant, base, &["a"]).await.unwrap();
    }
    let node = node.reopen(engine).await;
    let again = append(&node, grant, 1, &["a"]).await.unwrap();
    assert_eq!((again.offset.get(), again.duplicate), (1, true));
    let next = append(&node, grant, 3, &["a"]).await.unwrap();
    assert_eq!((next.offset.get(), next.duplicate), (3, false));
    let refused = append(&node, grant, 9, &["a"]).await;
    assert_code!(refused, "out_of_order_sequence");
}

/// After a crash, the producer state is rebuilt from the snapshot taken before its first batch, and from the log.
#[tokio::test(start_paused = true)]
async fn a_retry_is_recognised_after_a_crash() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    node.send(&name, &["plain"]).await;
    let grant = node.new_producer().await.unwrap();
    for base in 0..8 {
        append(&node, grant, base, &["a"]).await.unwrap();
    }
    // The old broker is never closed.
    let node = node.reopen_on(store).await.unwrap();
    let again = append(&node, grant, 5, &["a"]).await.unwrap();
    assert_eq!((again.offset.get(), again.duplicate), (6, true));
    let next = append(&node, grant, 8, &["a"]).await.unwrap();
    assert_eq!((next.offset.get(), next.duplicate), (9, false));
}

async fn an_append_by_topic_id_is_refused_after_the_topic_is_recreated(engine: Engine) {
    let node = Node::new(engine).await;
    let name = topic("t");
    let new = node.new_producer_for(&name).await.unwrap();
    assert!(new.is_new);
    assert_eq!(node.topic(&name).unwrap(), new.topic);
    let grant = new.grant;
    let id = Some(new.topic.id);
    let append = async || {
        let batch = producer_batch(grant, 0, &["a"]);
        let append = node.append(&name, id, PartitionIndex(0), batch, Acks::Usual);
        append
            .await
            .map(Option::unwrap)
            .map_err(|error| error.code().as_str())
    };
    assert!(!append().await.unwrap().duplicate);
    assert!(append().await.unwrap().duplicate);
    node.delete_topic(&name).await.unwrap();
    assert_eq!(append().await, Err("unknown_topic"));
    node.new_producer_for(&name).await.unwrap();
    assert_eq!(append().await, Err("topic_replaced"));
    assert!(node.read_all(&name).await.is_empty());
}

async fn producer_ids_are_unique_across_restarts(engine: Engine) {
    let mut node = Node::new(engine).await;
    let mut seen = sorted::SortedSet::new();
    for _ in 0..3 {
        for _ in 0..600 {
            assert!(seen.insert(node.new_producer().await.unwrap().id));
        }
        node = node.reopen(engine).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_of_a_batch_in_flight_shares_its_outcome() {
    for fails in [false, true] {
        let (node, store) = Node::in_memory().await;
        let node = Arc::new(node);
        let name = node.add_topic("t", 1).await;
        let grant = node.new_producer().await.unwrap();
        store.hold();
        let spawn = || {
            let node = Arc::clone(&node);
            tokio::spawn(async move { append(&node, grant, 0, &["a"]).await })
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
        let original = original.await.unwrap();
        let retry = retry.await.unwrap();
        if fails {
            assert_eq!(
                (original, retry),
                (Err(PublishError::Full), Err(PublishError::Full))
            );
            store.fail_with(None);
            let later = append(&node, grant, 0, &["a"]).await.unwrap();
            assert!(!later.duplicate, "a failed batch can be retried");
        } else {
            assert!(!original.unwrap().duplicate);
            assert!(retry.unwrap().duplicate);
        }
        assert_eq!(texts(&node.read_all(&name).await), ["a"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_producers_is_refused_while_others_continue() {
    let mut options = test_broker::options();
    options.memory.producers = 8 << 10;
    let node = Node::new(Engine::Log)
        .await
        .reopen_at(Engine::Log, options, 1_000_000)
        .await;
    let name = node.add_topic("t", 2).await;
    let first = node.new_producer().await.unwrap();
    append(&node, first, 0, &["a"]).await.unwrap();
    let mut refused = Vec::new();
    for _ in 0..1_500 {
        let grant = node.new_producer().await.unwrap();
        refused.extend(append(&node, grant, 0, &["x"]).await.err());
    }
    assert!(
        refused.len() > 1_300
            && refused
                .iter()
                .all(|it| *it == PublishError::TooManyProducers)
    );
    assert!(append(&node, first, 0, &["a"]).await.unwrap().duplicate);
    let new = node.new_producer().await.unwrap();
    node.append_to(&name, 1, producer_batch(new, 0, &["b"]))
        .await
        .unwrap();

    // The silent producers are forgotten.
    let retried = async || {
        node.clock.pass(std::time::Duration::from_secs(60));
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        append(&node, new, 0, &["c"]).await
    };
    test_broker::until(retried, Result::is_ok).await.unwrap();
}
