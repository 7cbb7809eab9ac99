//! Polls that wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use broker::{FetchError, PollRequest, PollResponse, ReadStart};
use model::{PartitionIndex, TopicName};
use test_broker::eventually;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::calls::Calls as _;
use crate::fixtures::{at, poll, texts};
use crate::node::{Engine, Node, on_both_engines};

on_both_engines!(
    a_record_wakes_a_long_poll,
    a_long_poll_times_out_with_a_cursor,
    a_long_poll_ends_at_the_callers_deadline,
    one_record_wakes_thousands_of_long_polls,
    batches_between_two_cached_ones_are_not_skipped,
);

async fn start_waiting(
    node: &Node,
    name: &TopicName,
) -> JoinHandle<Result<PollResponse, FetchError>> {
    let waiting = node.spawn_poll(poll(name, ReadStart::Latest));
    node.until_waiting(1).await;
    waiting
}

async fn a_record_wakes_a_long_poll(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 3).await;
    let waiting = start_waiting(&node, &name).await;
    node.send_one(&name, 2, "x").await;
    assert_eq!(texts(&waiting.await.unwrap().unwrap().records), ["x"]);
    assert_eq!(node.polls_waiting(), 0);
    assert_eq!(node.monitor().counters().delivered.records, 1);
}

async fn a_long_poll_ends_at_the_callers_deadline(engine: Engine) {
    let node = Node::new(engine).await;
    let mut long = poll(&node.add_topic("t", 1).await, ReadStart::Latest);
    long.wait = Duration::from_secs(300);
    let client = node.for_caller(broker::Caller {
        deadline: Some(Instant::now() + Duration::from_millis(60)),
        ..Default::default()
    });
    let polled = tokio::time::timeout(Duration::from_secs(30), client.poll(long));
    assert_eq!(polled.await.unwrap().unwrap().records, []);
}

async fn a_long_poll_times_out_with_a_cursor(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    let started = Instant::now();
    let short = PollRequest {
        wait: Duration::from_millis(60),
        ..poll(&name, ReadStart::Latest)
    };
    let polled = node.poll(short).await.unwrap();
    assert!(polled.records.is_empty());
    assert!(started.elapsed() >= Duration::from_millis(60));
    assert_eq!(
        at(&polled.cursor, 0),
        Some(0),
        "the cursor is there all the same"
    );
}

async fn one_record_wakes_thousands_of_long_polls(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 2).await;
    let readers =
        Vec::from_iter((0..2_000).map(|_| node.spawn_poll(poll(&name, ReadStart::Latest))));
    node.until_waiting(2_000).await;
    node.send_one(&name, 1, "x").await;
    for reader in readers {
        assert_eq!(texts(&reader.await.unwrap().unwrap().records), ["x"]);
    }
}

/// The tail cache stores batches only while a poll is waiting. A consumer must not skip the uncached batches between
/// two cached ones.
async fn batches_between_two_cached_ones_are_not_skipped(engine: Engine) {
    let (node, name) = Node::with_topic(engine, 1).await;
    for texts in [["a", "b"], ["c", "d"]] {
        let waiting = start_waiting(&node, &name).await;
        node.send(&name, &texts[..1]).await;
        assert_eq!(waiting.await.unwrap().unwrap().records.len(), 1);
        node.send(&name, &texts[1..]).await;
    }
    assert_eq!(texts(&node.read_all(&name).await), ["a", "b", "c", "d"]);
}

#[tokio::test(start_paused = true)]
async fn shutdown_ends_waiting_polls() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    let waiting = start_waiting(&node, &name).await;
    let started = Instant::now();
    node.close().await;
    assert!(waiting.await.unwrap().unwrap().records.is_empty());
    assert!(started.elapsed() < Duration::from_secs(1));
}

/// Ten thousand polls may wait at once, so their futures must be small.
#[tokio::test(start_paused = true)]
async fn the_future_of_a_waiting_poll_is_small() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    let waiting = node.poll(poll(&name, ReadStart::Latest));
    let size = size_of_val(&*waiting);
    assert!(size < 2048, "{size} bytes");
}

#[tokio::test(start_paused = true)]
async fn a_reader_is_woken_only_for_its_partitions() {
    let (node, name) = Node::with_topic(Engine::Log, 2).await;
    let mut read = Box::pin(node.poll(PollRequest {
        partitions: Some(vec![PartitionIndex(1)]),
        wait: Duration::from_secs(60),
        ..poll(&name, ReadStart::Earliest)
    }));
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(Arc::clone(&woken));
    assert!(
        read.as_mut()
            .poll(&mut Context::from_waker(&waker))
            .is_pending()
    );
    for _ in 0..3 {
        node.send_one(&name, 0, "other").await;
    }
    assert!(!woken.0.load(Ordering::SeqCst));
    node.send_one(&name, 1, "mine").await;
    eventually("it is woken", || woken.0.load(Ordering::SeqCst)).await;
    assert_eq!(texts(&read.await.unwrap().records), ["mine"]);
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}
