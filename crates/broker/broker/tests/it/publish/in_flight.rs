//! Appends in flight to a store that is slow, full or closed.

use broker::{PublishError, ReadStart};
use model::limits::APPEND_BYTES_IN_FLIGHT_MAX;
use seglog::AppendError;
use test_broker::eventually;

use crate::calls::Calls as _;
use crate::fixtures::{assert_code, message_limit, plain_batch, poll_once, texts};
use crate::node::{Engine, Node};

#[tokio::test(start_paused = true)]
async fn a_full_disk_refuses_and_recovers() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 1).await;
    node.send(&name, &["a"]).await;
    store.fail_with(Some(AppendError::Full));
    for _ in 0..3 {
        let refused = node.send_to(&name, 0, &["b"]).await.unwrap_err();
        assert_eq!(refused, PublishError::Full);
    }
    store.fail_with(None);
    let receipts = node.send(&name, &["c"]).await;
    assert_eq!(
        receipts[0].offset.get(),
        1,
        "rejected publishes use no offsets"
    );
    assert_eq!(texts(&node.read_all(&name).await), ["a", "c"]);
    assert_eq!(node.monitor().counters().publishes_failed, 3);
    let in_flight = || node.monitor().counters().bytes_in_flight;
    eventually("all memory is released", || in_flight() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn offsets_of_failed_appends_are_reused() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic("t", 2).await;
    for round in 0..10 {
        store.hold();
        // Single messages would share a batch.
        let send = |number: u32| node.spawn_send(&name, number % 2, &["lost", "too"]);
        let publishes = Vec::from_iter((0..20).map(send));
        eventually("all are queued", || store.queued() == 20).await;
        store.fail_with(Some(AppendError::Full));
        for publish in publishes {
            assert_eq!(publish.await.unwrap().unwrap_err(), PublishError::Full);
        }
        store.fail_with(None);
        store.release();
        let receipts = node.send(&name, &["kept"]).await;
        assert_eq!(receipts[0].offset.get(), round);
    }
    assert_eq!(texts(&node.read_all(&name).await), ["kept"; 10]);
}

#[tokio::test(start_paused = true)]
async fn a_partly_written_publish_reports_the_acknowledged_count() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic_with("t", 1, message_limit(200)).await;
    store.hold();
    let text = "x".repeat(100);
    let publish = node.spawn_send(&name, 0, &[&text, &text, &text]);
    eventually("three batches are queued", || store.queued() == 3).await;
    store.let_through(1);
    store.fail_with(Some(AppendError::Full));
    let refused = publish.await.unwrap().unwrap_err();
    let expected = PublishError::Partial {
        acknowledged: 1,
        of: 3,
        cause: PublishError::Full.to_string(),
    };
    assert_eq!(refused, expected);
    assert_eq!(node.read_all(&name).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn bytes_in_flight_are_bounded_and_released() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic_with("t", 8, message_limit(16 << 20)).await;
    store.hold();
    let text = "x".repeat(12 << 20);
    let publishes = Vec::from_iter((0..8).map(|number| node.spawn_send(&name, number, &[&text])));
    eventually("as many as fit are queued", || store.queued() == 5).await;
    assert!(node.monitor().counters().bytes_in_flight <= APPEND_BYTES_IN_FLIGHT_MAX as u64);
    // A cancelled caller leaves the queue for memory, but accepted batches are still written.
    publishes
        .iter()
        .take(7)
        .for_each(tokio::task::JoinHandle::abort);
    store.release();
    for (number, publish) in publishes.into_iter().enumerate() {
        let result = publish.await;
        assert!(number < 7 || result.unwrap().is_ok());
    }
    eventually("all memory is released", || {
        node.monitor().counters().bytes_in_flight == 0
    })
    .await;
    assert!(node.read_all(&name).await.len() >= 5);
}

#[tokio::test(start_paused = true)]
async fn appends_of_one_caller_keep_their_order_behind_a_full_budget() {
    let (node, store) = Node::in_memory().await;
    let name = node.add_topic_with("t", 1, message_limit(16 << 20)).await;
    store.hold();
    let large = "x".repeat(12 << 20);
    let text = |number| format!("{number} {}", if number < 6 { &large } else { "" });
    let texts = Vec::from_iter((0..40).map(text));
    let mut appends = tokio::task::JoinSet::new();
    for (number, text) in texts.iter().enumerate() {
        let broker = node.broker.clone();
        let name = name.clone();
        let batch = plain_batch(&[text]);
        // Poll each append once before creating the next, which fixes their order.
        let mut append = Box::pin(async move { broker.append_to(&name, 0, batch).await });
        assert!(poll_once(&mut append).await.is_pending());
        appends.spawn(async move { (number as u64, append.await.unwrap().offset.get()) });
    }
    store.release();
    while let Some(appended) = appends.join_next().await {
        let (number, offset) = appended.unwrap();
        assert_eq!(number, offset);
    }
}

#[tokio::test(start_paused = true)]
async fn publishes_fail_after_shutdown() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    node.close().await;
    assert_code!(node.send_to(&name, 0, &["x"]).await, "store_stopped");
    let polled = node.poll_from(&name, ReadStart::Earliest).await;
    assert!(polled.records.is_empty());
}
