//! Delayed messages on one node, whose clock the tests control.

mod cluster;

use std::time::Duration;

use broker::{
    Acks, Broker, DelayedMessage, DeliveryTime, ReadStart, ScheduleError, ScheduleReceipt,
    TopicChanges, set_id,
};
use model::{Mode, PartitionIndex, TopicName};
use seglog::{AppendError, DiskSpace, Health, Reader as _, Store as _};
use test_broker::{eventually, options, until};
use tokio::time::sleep;

use crate::calls::Calls as _;
use crate::fixtures::{assert_code, poll, record, texts, time, topic};
use crate::memory::MemoryStore;
use crate::node::{Engine, Node, on_both_engines};

const HOUR: Duration = Duration::from_secs(3600);
/// Has only a part of its headroom left.
pub(crate) const FULL: DiskSpace = DiskSpace {
    used_bytes: 750_000_000,
    free_bytes: 50_000_000,
};
/// The time within which all nodes know of a full disk.
pub(crate) const MEASUREMENT: Duration = Duration::from_secs(30);

on_both_engines!(messages_survive_a_restart_and_arrive_in_order);

/// Returns a message whose id is its text.
pub(crate) fn delayed(text: &str, delay: Duration) -> DelayedMessage {
    let mut record = record(text);
    set_id(&mut record, Some(text.to_owned().into())).unwrap();
    DelayedMessage {
        due: DeliveryTime::After(delay),
        partition: None,
        record,
    }
}

/// Advances the clock with a margin. The stopped wall clock seems to jump back, which lengthens delays.
fn pass(node: &Node, time: Duration) {
    node.clock.pass(time + HOUR / 6);
}

async fn schedule(
    broker: &Broker,
    name: &TopicName,
    message: DelayedMessage,
) -> Result<ScheduleReceipt, ScheduleError> {
    let receipts = broker.schedule(name, vec![message], Acks::Usual).await;
    Ok(receipts?.remove(0))
}

pub(crate) async fn delay(
    broker: &Broker,
    name: &TopicName,
    text: &str,
    delay: Duration,
) -> ScheduleReceipt {
    let message = delayed(text, delay);
    schedule(broker, name, message).await.unwrap()
}

/// Returns the ids of all waiting messages, read in pages of two; `None` if a request fails.
async fn waiting(broker: &Broker, name: &TopicName) -> Option<Vec<String>> {
    let mut ids = Vec::new();
    let mut after = None;
    loop {
        let page = broker.scheduled(name, after.as_deref(), 2).await.ok()?;
        ids.extend(page.messages.into_iter().map(|it| it.id));
        after = page.next;
        if after.is_none() {
            return Some(ids);
        }
    }
}

/// Waits until exactly `left` are waiting, and then until the topic holds exactly `delivered`.
async fn expect(broker: &Broker, name: &TopicName, delivered: &[&str], left: &[&str]) {
    let is_left = |ids: &Option<Vec<String>>| ids.as_ref().is_some_and(|it| it == left);
    until(async || waiting(broker, name).await, is_left).await;
    let read = async || {
        let mut poll = poll(name, ReadStart::Earliest);
        poll.wait = Duration::from_millis(if delivered.is_empty() { 0 } else { 500 });
        broker.poll(poll).await.map(|it| texts(&it.records))
    };
    until(read, |read| read.as_ref().is_ok_and(|it| it == delivered))
        .await
        .unwrap();
}

async fn lower_size_limit(broker: &Broker, name: &TopicName) {
    let changes = TopicChanges {
        max_message_bytes: Some(Some(2_000)),
        ..TopicChanges::default()
    };
    broker.configure_topic(name, changes).await.unwrap();
}

async fn messages_survive_a_restart_and_arrive_in_order(engine: Engine) {
    let node = Node::new(engine).await;
    let name = topic("t");
    let hours = [("c", 2), ("b", 1), ("gone", 1), ("a", 1), ("d", 3)];
    let messages = hours.map(|(text, hours)| delayed(text, HOUR * hours));
    let scheduled = node.schedule(&name, messages.to_vec(), Acks::Usual);
    let due = scheduled.await.unwrap()[1].deliver_at;
    assert!((time(4_600_000)..time(5_000_000)).contains(&due));
    node.cancel_scheduled(&name, "gone").await.unwrap();
    let node = node.reopen(engine).await;
    expect(&node.broker, &name, &[], &["b", "a", "c", "d"]).await;
    assert_eq!(node.monitor().scheduled().messages, 4);
    pass(&node, HOUR * 2);
    expect(&node.broker, &name, &["b", "a", "c"], &["d"]).await;
    for id in ["gone", "a"] {
        let cancelled = node.cancel_scheduled(&name, id);
        assert_code!(cancelled.await, "unknown_message");
    }
    let node = node.reopen_at(engine, options(), 100_000_000).await;
    expect(&node.broker, &name, &["b", "a", "c", "d"], &[]).await;
}

#[tokio::test(start_paused = true)]
async fn invalid_messages_are_refused_when_they_are_scheduled() {
    let mut options = options();
    options.memory.limit.bytes = 1_000;
    let node = Node::on(MemoryStore::new(), options).await;
    let broker = &node.broker;
    let name = &node.add_topic("t", 1).await;
    let first = delay(broker, name, "a", HOUR).await;
    let changed = |change: fn(&mut DelayedMessage)| {
        let mut message = delayed("a", HOUR);
        change(&mut message);
        message
    };
    let refused = [
        (changed(|it| it.record.value = None), "id_reused"),
        (
            changed(|it| it.record.value = Some(vec![0; 2 << 20].into())),
            "message_too_large",
        ),
        (
            changed(|it| it.partition = Some(PartitionIndex(1))),
            "unknown_partition",
        ),
        (
            changed(|it| it.due = DeliveryTime::After(Duration::MAX)),
            "invalid_request",
        ),
        (
            changed(|it| it.due = DeliveryTime::At(time(1 << 60))),
            "invalid_request",
        ),
        (
            changed(|it| it.due = DeliveryTime::At(time(1_800_000_000))),
            "invalid_request",
        ),
    ];
    for (message, code) in refused {
        assert_code!(schedule(broker, name, message).await, code);
    }
    delay(broker, name, "b", HOUR * 24 * 3650).await;
    let refused = schedule(broker, name, delayed("c", HOUR)).await;
    assert_code!(refused, "limit_reached");
    let again = delay(broker, name, "a", HOUR * 2).await;
    assert_eq!(
        (again.deliver_at, again.duplicate),
        (first.deliver_at, true)
    );
    pass(&node, HOUR * 24 * 365);
    expect(broker, name, &["a"], &["b"]).await;
}

#[tokio::test(start_paused = true)]
async fn messages_with_and_without_a_partition_keep_their_order() {
    let node = Node::on_memory(&MemoryStore::new()).await;
    let name = node.add_topic("t", 1).await;
    let messages = [("a", None), ("b", Some(0)), ("c", None)].map(|(text, index)| DelayedMessage {
        partition: index.map(PartitionIndex),
        ..delayed(text, Duration::ZERO)
    });
    let scheduled = node.schedule(&name, messages.to_vec(), Acks::Usual);
    scheduled.await.unwrap();
    pass(&node, HOUR);
    expect(&node.broker, &name, &["a", "b", "c"], &[]).await;
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_refuses_new_messages_and_loses_none() {
    let (node, store) = Node::in_memory().await;
    let name = topic("t");
    let broker = &node.broker;
    let name = &name;
    delay(broker, name, "a", HOUR).await;
    store.set_health(Health::Full);
    let refused = schedule(broker, name, delayed("b", HOUR));
    assert_code!(refused.await, "disk_full");
    assert_code!(broker.cancel_scheduled(name, "a").await, "disk_full");
    pass(&node, HOUR);
    expect(broker, name, &[], &["a"]).await;
    store.set_health(Health::Ok);
    expect(broker, name, &["a"], &[]).await;
}

#[tokio::test(start_paused = true)]
async fn messages_can_be_cancelled_in_the_headroom_of_a_disk() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let (node, store) = Node::in_memory().await;
        let broker = &node.broker;
        let name = &node.add_topic("t", 1).await;
        if mode == Mode::Gossip {
            broker.switch(name, mode, None).await;
        }
        for text in ["kept", "early", "overdue"] {
            delay(broker, name, text, HOUR).await;
        }
        store.set_space(FULL);
        sleep(MEASUREMENT).await;
        assert_code!(
            schedule(broker, name, delayed("new", HOUR)).await,
            "disk_full"
        );
        broker.cancel_scheduled(name, "early").await.unwrap();
        pass(&node, HOUR);
        sleep(MEASUREMENT).await;
        broker.cancel_scheduled(name, "overdue").await.unwrap();
        store.set_space(DiskSpace {
            free_bytes: 1 << 40,
            ..FULL
        });
        expect(broker, name, &["kept"], &[]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_clock_jump_releases_messages_only_once_it_has_lasted() {
    let node = Node::on_memory(&MemoryStore::new()).await;
    let name = topic("t");
    delay(&node.broker, &name, "later", HOUR).await;
    node.clock.set(100_000_000);
    let past = DelayedMessage {
        due: DeliveryTime::At(time(0)),
        ..delayed("past", HOUR)
    };
    schedule(&node.broker, &name, past).await.unwrap();
    node.clock.pass(Duration::from_secs(1));
    expect(&node.broker, &name, &["past"], &["later"]).await;
    node.clock.pass(Duration::from_secs(60));
    expect(&node.broker, &name, &["past", "later"], &[]).await;
}

#[tokio::test(start_paused = true)]
async fn a_release_interrupted_beyond_the_id_window_delivers_once() {
    let (node, store) = Node::in_memory().await;
    let name = topic("t");
    delay(&node.broker, &name, "a", HOUR).await;
    store.hold();
    pass(&node, HOUR);
    for step in ["the release is recorded", "the message is published"] {
        eventually(step, || store.queued() == 1).await;
        let cancelled = node.cancel_scheduled(&name, "a").await;
        assert_eq!(cancelled, Err(ScheduleError::Delivering));
        store.let_through(1);
    }
    eventually("the message is removed", || store.queued() == 1).await;
    store.fail_with(Some(AppendError::Full));
    store.release();
    eventually("the removal has failed", || store.queued() == 0).await;
    pass(&node, HOUR);
    store.fail_with(None);
    expect(&node.broker, &name, &["a"], &[]).await;
}

#[tokio::test(start_paused = true)]
async fn messages_follow_their_topic_through_changes_but_not_a_deletion() {
    let node = Node::on_memory(&MemoryStore::new()).await;
    let broker = &node.broker;
    let name = &node.add_topic("t", 4).await;
    delay(broker, name, "old", HOUR).await;
    broker.delete_topic(name).await.unwrap();
    node.add_topic("t", 4).await;
    let pinned = DelayedMessage {
        partition: Some(PartitionIndex(3)),
        ..delayed("a", HOUR)
    };
    schedule(broker, name, pinned).await.unwrap();
    broker.switch(name, Mode::Gossip, None).await;
    delay(broker, name, "b", HOUR * 2).await;
    broker.switch(name, Mode::Leader, Some(1)).await;
    let ids = async || waiting(broker, name).await;
    until(ids, |it| *it == Some(vec!["a".into(), "b".into()])).await;
    pass(&node, HOUR * 2);
    eventually("no message is left", || {
        broker.monitor().scheduled().messages == 0
    })
    .await;
    let polled = broker.last(name).await.unwrap().record;
    assert_eq!(polled.map(|it| it.partition), Some(PartitionIndex(0)));
    assert_eq!(broker.monitor().counters().published.records, 2);
}

#[tokio::test(start_paused = true)]
async fn an_accepted_message_is_delivered_after_its_topic_has_lowered_the_size_limit() {
    let node = Node::on_memory(&MemoryStore::new()).await;
    let broker = &node.broker;
    let name = &topic("t");
    let text = "x".repeat(100_000);
    let mut large = delayed("large", HOUR);
    large.record.value = Some(text.clone().into());
    let messages = vec![delayed("a", HOUR), large, delayed("b", HOUR)];
    broker.schedule(name, messages, Acks::Usual).await.unwrap();
    lower_size_limit(broker, name).await;
    pass(&node, HOUR);
    expect(broker, name, &["a", &text, "b"], &[]).await;
}

#[tokio::test(start_paused = true)]
async fn a_message_that_its_topic_refuses_waits_and_blocks_no_other() {
    let node = Node::on_memory(&MemoryStore::new()).await;
    let broker = &node.broker;
    let name = &topic("t");
    let messages = ["a", "taken", "b"].map(|it| delayed(it, HOUR));
    broker
        .schedule(name, messages.to_vec(), Acks::Usual)
        .await
        .unwrap();
    let mut other = delayed("taken", HOUR).record;
    other.value = Some("other".into());
    // The message is due, but the scheduler has not run yet.
    pass(&node, HOUR);
    node.submit(broker::Publish::new(name, vec![other])).await;
    expect(broker, name, &["other", "a", "b"], &["taken"]).await;
    pass(&node, HOUR);
    expect(broker, name, &["other", "a", "b", "taken"], &[]).await;
}

#[tokio::test(start_paused = true)]
async fn compacting_the_log_keeps_the_waiting_messages() {
    let (node, store) = Node::in_memory().await;
    let name = topic("t");
    let first = vec![delayed("a", HOUR), delayed("b", HOUR)];
    node.schedule(&name, first, Acks::Usual).await.unwrap();
    for _ in 0..12 {
        let mut large = delayed("large", HOUR);
        large.record.value = Some(vec![0; 1 << 20].into());
        schedule(&node.broker, &name, large).await.unwrap();
        node.cancel_scheduled(&name, "large").await.unwrap();
    }
    let size = || -> u64 {
        let partitions = store.partitions().into_iter();
        let batches = partitions.filter_map(|id| {
            store
                .read(id, store.bounds(id).ok()?.start, usize::MAX)
                .ok()
        });
        batches.flatten().map(|it| it.bytes().len() as u64).sum()
    };
    eventually("the log is compacted", || size() < 4 << 20).await;
    let node = node.reopen_on(store.clone()).await.unwrap();
    delay(&node.broker, &name, "c", HOUR).await;
    pass(&node, HOUR);
    expect(&node.broker, &name, &["a", "b", "c"], &[]).await;
}

#[tokio::test(start_paused = true)]
async fn a_delivered_message_without_its_own_id_can_be_published_again_with_its_headers() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    let mut record = record("job");
    for count in 1..=2 {
        set_id(&mut record, None).unwrap();
        let message = DelayedMessage {
            record,
            ..delayed("job", Duration::from_secs(1))
        };
        assert!(
            !schedule(&node.broker, &name, message)
                .await
                .unwrap()
                .duplicate
        );
        node.clock.pass(Duration::from_secs(100));
        expect(&node.broker, &name, &vec!["job"; count], &[]).await;
        record = node.read_all(&name).await.remove(count - 1).record;
    }
    set_id(&mut record, None).unwrap();
    let receipts = node.submit(broker::Publish::new(&name, vec![record])).await;
    assert!(!receipts[0].duplicate);
}
