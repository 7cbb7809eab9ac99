//! Work queues on one node. Leases last an hour, and expire only when a test advances the clock.

mod chosen;
mod cluster;
mod consumption;
mod failed;
mod independence;
mod rights;
pub(crate) mod share_batches;
pub(crate) mod share_groups;

use std::sync::Arc;
use std::time::Duration;

use broker::{
    Broker, GapReason, LeaseAnswer, LeaseError, LeaseRequest, LeaseResult, LeasedRecord, NewQueue,
    Publish, QueueDescription, QueueSettingsChange, ReadStart, Verdict,
};
use model::limits::GROUPS_PARTITIONS;
use model::{Mode, PartitionId, PartitionIndex, TopicId};
use seglog::{AppendError, Store as _};
use test_broker::{options, until};

use crate::calls::Calls as _;
use crate::fixtures::{assert_code, gap, keyed, offset, texts, topic};
use crate::memory::MemoryStore;
use crate::node::{Engine, Node, on_both_engines};

const HOUR: Duration = Duration::from_secs(3600);
const NACK: Verdict = Verdict::Nack {
    delay: Some(Duration::ZERO),
    counts: true,
    reason: None,
};

on_both_engines!(leases_attempts_and_acks_survive_a_restart);

/// Returns a take from the queue "q" on the topic "t".
pub(crate) fn request(max_records: usize, wait: Duration) -> LeaseRequest {
    LeaseRequest {
        group: "q".to_owned(),
        consumer: "worker".to_owned(),
        topic: topic("t"),
        start: ReadStart::Earliest,
        max_records,
        wait,
        lease: Some(HOUR),
        acks: Vec::new(),
        skips_catch_up: false,
    }
}

fn answer_to(job: &LeasedRecord, verdict: Verdict) -> LeaseAnswer {
    LeaseAnswer {
        group: "q".to_owned(),
        leases: vec![job.lease.to_string()],
        verdict,
    }
}

fn text(job: &LeasedRecord) -> String {
    texts(std::slice::from_ref(&job.delivered)).remove(0)
}

/// Publishes to "t". The first letter of each text is its key.
async fn send(broker: &Broker, texts: &[&str]) {
    let record = |text: &&str| keyed(&text[..1], text);
    let publish = Publish::new(&topic("t"), texts.iter().map(record).collect());
    broker.submit(publish).await;
}

/// Takes exactly these messages, in any order, and checks that no other is ready. Retries while a failover lasts.
async fn take<const N: usize>(broker: &Broker, expected: [&str; N]) -> [LeasedRecord; N] {
    let mut jobs = Vec::new();
    while jobs.len() < N {
        let taken = async || broker.take(request(100, Duration::from_secs(1))).await;
        let taken = until(taken, |it| {
            it.as_ref().is_ok_and(|it| !it.records.is_empty())
        });
        jobs.extend(taken.await.unwrap().records);
    }
    let more = async || broker.take(request(100, Duration::ZERO)).await;
    jobs.extend(until(more, Result::is_ok).await.unwrap().records);
    jobs.sort_by_key(text);
    assert_eq!(Vec::from_iter(jobs.iter().map(text)), expected);
    jobs.try_into().unwrap()
}

pub(crate) async fn answer(broker: &Broker, job: &LeasedRecord, verdict: Verdict) -> LeaseResult {
    let answered = async || broker.answer(answer_to(job, verdict.clone())).await;
    until(answered, Result::is_ok).await.unwrap()[0]
}

async fn ack(broker: &Broker, job: &LeasedRecord) {
    answer(broker, job, Verdict::Ack).await.unwrap();
}

async fn create(broker: &Broker, settings: QueueSettingsChange) {
    let new = NewQueue {
        name: "q".to_owned(),
        topic: Some((topic("t"), ReadStart::Earliest)),
        settings,
    };
    let created = async || broker.create_queue(new.clone()).await;
    until(created, Result::is_ok).await.unwrap();
}

async fn until_queue(broker: &Broker, holds: impl Fn(&QueueDescription) -> bool) {
    let described = async || broker.group("q").await.ok().and_then(|it| it.queue);
    until(described, |queue| queue.as_deref().is_some_and(&holds)).await;
}

fn groups_log() -> PartitionId {
    PartitionId {
        topic: TopicId::from_bytes(*b"hark-__groups-at"),
        index: wire::partition_for_key(b"q", GROUPS_PARTITIONS),
    }
}

async fn leases_attempts_and_acks_survive_a_restart(engine: Engine) {
    let node = Node::new(engine).await;
    send(&node.broker, &["a1", "a2", "b1", "c1"]).await;
    let [a1, b1, c1] = take(&node.broker, ["a1", "b1", "c1"]).await;
    for job in [&b1, &c1] {
        answer(&node.broker, job, NACK).await.unwrap();
    }
    let [b1, c1] = take(&node.broker, ["b1", "c1"]).await;
    ack(&node.broker, &b1).await;
    answer(&node.broker, &c1, NACK).await.unwrap();

    let node = node.reopen(engine).await;
    let [again] = take(&node.broker, ["c1"]).await;
    assert_eq!(again.attempt, 3);
    let answered = answer(&node.broker, &c1, Verdict::Ack).await;
    assert_eq!(answered, Err(LeaseError::Ended));
    ack(&node.broker, &a1).await;
    take(&node.broker, ["a2"]).await;
}

#[tokio::test(start_paused = true)]
async fn keys_stay_in_order_across_changes_of_partitions_and_mode() {
    let node = Node::new(Engine::Log).await;
    let broker = &node.broker;
    let name = node.add_topic("t", 1).await;
    send(broker, &["a1"]).await;
    let [a1] = take(broker, ["a1"]).await;
    broker.switch(&name, Mode::Leader, Some(5)).await;
    send(broker, &["a2", "b1"]).await;
    let [b1] = take(broker, ["b1"]).await;
    let switched = async || broker.switch_mode(&name, Mode::Gossip, None).await;
    until(switched, Result::is_ok).await.unwrap();
    send(broker, &["a3", "b2", "c1"]).await;
    take(broker, ["c1"]).await;

    // The restart empties the cache, so that the records are read from the topic's predecessors.
    let node = node.reopen(Engine::Log).await;
    answer(&node.broker, &a1, NACK).await.unwrap();
    let [a1] = take(&node.broker, ["a1"]).await;
    ack(&node.broker, &a1).await;
    ack(&node.broker, &b1).await;
    let [a2, _] = take(&node.broker, ["a2", "b2"]).await;
    ack(&node.broker, &a2).await;
    take(&node.broker, ["a3"]).await;
}

#[tokio::test(start_paused = true)]
async fn deleted_records_are_reported_once_and_free_their_keys() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    send(&node.broker, &["a1", "a2", "a3"]).await;
    let [a1] = take(&node.broker, ["a1"]).await;
    answer(&node.broker, &a1, NACK).await.unwrap();
    node.delete_before(&name, PartitionIndex(0), offset(2))
        .await;

    let taken = node.take(request(10, HOUR)).await.unwrap();
    assert_eq!(Vec::from_iter(taken.records.iter().map(text)), ["a3"]);
    assert_eq!(
        taken.gaps,
        [gap(PartitionIndex(0), 0..2, GapReason::Deleted)]
    );
    let next = node.take(request(10, Duration::ZERO)).await;
    assert_eq!(next.unwrap().gaps, []);
    until_queue(&node.broker, |it| it.totals.lost == 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_recreated_topic_is_read_from_its_start() {
    let node = Node::new(Engine::Log).await;
    send(&node.broker, &["a1", "a2"]).await;
    let [old] = take(&node.broker, ["a1"]).await;
    node.delete_topic(&topic("t")).await.unwrap();
    send(&node.broker, &["b1"]).await;
    take(&node.broker, ["b1"]).await;
    ack(&node.broker, &old).await;
    take(&node.broker, []).await;
}

#[tokio::test(start_paused = true)]
async fn the_gaps_of_a_deleted_topic_are_not_reported_for_a_new_one() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    send(&node.broker, &["a1", "a2"]).await;
    let [a1] = take(&node.broker, ["a1"]).await;
    answer(&node.broker, &a1, NACK).await.unwrap();
    node.delete_before(&name, PartitionIndex(0), offset(2))
        .await;
    until_queue(&node.broker, |it| it.totals.lost == 2).await;

    node.delete_topic(&name).await.unwrap();
    send(&node.broker, &["b1"]).await;
    let taken = node.take(request(10, HOUR)).await.unwrap();
    assert_eq!((taken.records.len(), taken.gaps), (1, Vec::new()));
}

#[tokio::test(start_paused = true)]
async fn a_reset_or_deleted_queue_refuses_its_old_leases() {
    let node = Node::new(Engine::Log).await;
    let broker = &node.broker;
    let name = topic("t");
    send(broker, &["a1", "a2"]).await;
    let [first] = take(broker, ["a1"]).await;
    assert_code!(broker.delete_group("q").await, "group_not_empty");
    answer(broker, &first, NACK).await.unwrap();
    broker
        .reset_group("q", &name, &ReadStart::Latest)
        .await
        .unwrap();
    take(broker, []).await;
    let answered = answer(broker, &first, Verdict::Ack).await;
    assert_eq!(answered, Err(LeaseError::Ended));

    broker.delete_group("q").await.unwrap();
    let node = node.reopen(Engine::Log).await;
    assert_code!(node.group("q").await, "unknown_group");
    take(&node.broker, ["a1"]).await;
    let answered = answer(&node.broker, &first, Verdict::Ack).await;
    assert_eq!(answered, Err(LeaseError::Foreign));
}

#[tokio::test(start_paused = true)]
async fn takes_and_acks_fail_on_a_full_disk_without_using_an_attempt() {
    let (node, store) = Node::in_memory().await;
    send(&node.broker, &["a1"]).await;
    let [a1] = take(&node.broker, ["a1"]).await;
    send(&node.broker, &["b1"]).await;
    store.fail_with(Some(AppendError::Full));
    assert_code!(node.take(request(1, HOUR)).await, "commit_failed");
    for _ in 0..2 {
        let acked = node.answer(answer_to(&a1, Verdict::Ack));
        assert_code!(acked.await, "commit_failed");
    }
    store.fail_with(None);
    ack(&node.broker, &a1).await;
    let node = node.reopen_on(store).await.unwrap();
    let [b1] = take(&node.broker, ["b1"]).await;
    assert_eq!(b1.attempt, 1);
}

#[tokio::test(start_paused = true)]
async fn a_rewrite_of_the_groups_log_keeps_the_queue() {
    let (node, store) = Node::in_memory().await;
    send(&node.broker, &["a1", "a2"]).await;
    let [a1] = take(&node.broker, ["a1"]).await;
    let settings = QueueSettingsChange {
        max_attempts: Some(Some(10_000)),
        ..QueueSettingsChange::default()
    };
    node.configure_queue("q", settings).await.unwrap();
    node.send(&topic("t"), &["x"; 1_000]).await;
    // Long reasons fill the log quickly.
    let verdict = Verdict::Nack {
        delay: Some(Duration::ZERO),
        counts: true,
        reason: Some(Arc::from("x".repeat(500))),
    };
    let churn = async || {
        let jobs = node.take(request(1_000, HOUR)).await.unwrap().records;
        let all = LeaseAnswer {
            leases: jobs.iter().map(|it| it.lease.to_string()).collect(),
            ..answer_to(&a1, verdict.clone())
        };
        node.answer(all).await.unwrap();
        store.bounds(groups_log()).unwrap().start.get()
    };
    until(churn, |start| *start > 0).await;

    let node = node.reopen_on(store).await.unwrap();
    until_queue(&node.broker, |it| {
        (it.open.leased, it.open.blocked, it.open.ready) == (1, 1, 1_000)
            && it.settings.max_attempts == 10_000
    })
    .await;
    ack(&node.broker, &a1).await;
}

#[tokio::test(start_paused = true)]
async fn a_busy_key_stops_no_other_even_without_a_memory_budget() {
    let mut options = options();
    options.memory.queues = 0;
    let node = Node::on(MemoryStore::new(), options).await;
    send(&node.broker, &["a"; 150]).await;
    send(&node.broker, &["b"]).await;
    let [mut job, _] = take(&node.broker, ["a", "b"]).await;
    until_queue(&node.broker, |it| {
        it.blocker.is_some_and(|it| it.blocked == 149)
    })
    .await;
    for _ in 0..149 {
        ack(&node.broker, &job).await;
        [job] = take(&node.broker, ["a"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn deleted_messages_count_as_lost_although_no_worker_has_asked_for_them() {
    let (node, name) = Node::with_topic(Engine::Log, 2).await;
    create(&node.broker, QueueSettingsChange::default()).await;
    for partition in 0..2 {
        node.send_to(&name, partition, &["x"; 3_000]).await.unwrap();
    }
    until_queue(&node.broker, |it| it.open.ready > 0).await;
    for partition in [0, 1].map(PartitionIndex) {
        node.delete_before(&name, partition, offset(2_999)).await;
    }
    tokio::time::sleep(Duration::from_secs(20)).await;
    until_queue(&node.broker, |it| it.totals.lost == 2 * 2_999).await;
    let taken = node.take(request(10, Duration::ZERO)).await.unwrap();
    let reported: u64 = taken.gaps.iter().map(|it| it.to.since(it.from)).sum();
    assert_eq!(reported, 2 * 2_999);
    let node = node.reopen(Engine::Log).await;
    until_queue(&node.broker, |it| it.totals.lost == 2 * 2_999).await;
}

#[tokio::test(start_paused = true)]
async fn a_retry_delay_continues_across_a_restart() {
    let node = Node::new(Engine::Log).await;
    send(&node.broker, &["a1", "b1"]).await;
    for (job, hours) in take(&node.broker, ["a1", "b1"]).await.iter().zip([1, 3]) {
        let delayed = Verdict::Nack {
            delay: Some(HOUR * hours),
            counts: true,
            reason: None,
        };
        answer(&node.broker, job, delayed).await.unwrap();
    }
    let later = node.broker.now().after(HOUR * 2).as_millis();
    let node = node
        .reopen_at(Engine::Log, options(), later.try_into().unwrap())
        .await;
    let [a1] = take(&node.broker, ["a1"]).await;
    ack(&node.broker, &a1).await;
    node.clock.pass(HOUR);
    take(&node.broker, ["b1"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_queue_is_purged_while_a_worker_holds_a_lease() {
    for mode in [Mode::Leader, Mode::Gossip] {
        let node = Node::new(Engine::Log).await;
        send(&node.broker, &["a1", "a2"]).await;
        let [a1] = take(&node.broker, ["a1"]).await;
        node.switch(&topic("t"), mode, None).await;
        node.send(&topic("t"), &["x"; 3_000]).await;
        node.purge_queue("q").await.unwrap();
        send(&node.broker, &["a3"]).await;
        take(&node.broker, []).await;
        ack(&node.broker, &a1).await;
        take(&node.broker, ["a3"]).await;
        until_queue(&node.broker, |it| it.totals.lost == 0).await;
    }
}
