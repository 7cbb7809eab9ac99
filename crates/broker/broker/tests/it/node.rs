//! A standalone test broker in a temporary directory, and helpers shared by all tests.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker::environment::{Clock, OsEntropy, SystemClock};
use broker::{
    Acks, Broker, BrokerOptions, Delivered, FetchError, Gap, GapReason, NewTopic, Poll, Polled,
    Publish, PublishError, Receipt, StandaloneCluster, Start, TopicSettings,
};
use bytes::Bytes;
use model::{Instant, Offset, PartitionIndex, Record, Timestamp, TopicName};
use seglog::{LogOptions, LogStore, RealDisk, SqliteOptions, SqliteStore, Store};
use tempfile::TempDir;
use wire::cursor::Cursor;

use crate::memory::MemoryStore;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Engine {
    Log,
    Sqlite,
}

/// Generates one test per storage engine for each function.
macro_rules! on_both_engines {
    ($($name:ident),* $(,)?) => {
        mod log {
            $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $name() {
                super::$name(crate::node::Engine::Log).await;
            })*
        }
        mod sqlite {
            $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $name() {
                super::$name(crate::node::Engine::Sqlite).await;
            })*
        }
    };
}
pub(crate) use on_both_engines;

/// Awaits a call that must fail, and returns its error code.
macro_rules! error_code {
    ($call:expr) => {
        $call.await.unwrap_err().code().as_str()
    };
}
pub(crate) use error_code;

pub(crate) fn options() -> BrokerOptions {
    BrokerOptions {
        default_copies: 1,
        preferred_leader_delay: Duration::from_secs(3600),
        retention_interval: Duration::from_secs(3600),
        initial_rebalance_delay: Duration::ZERO,
        // So that a stalled thread does not make a poll omit some partitions.
        slow_leader_wait: Duration::from_secs(2),
        ..BrokerOptions::default()
    }
}

#[derive(Debug)]
pub(crate) struct TestClock {
    real: SystemClock,
    wall: AtomicU64,
    passed: AtomicU64,
}

impl TestClock {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            real: SystemClock::new(),
            wall: AtomicU64::new(1_000_000),
            passed: AtomicU64::new(0),
        })
    }

    /// Sets the wall clock without advancing the monotonic clock.
    pub(crate) fn set(&self, millis: u64) {
        self.wall.store(millis, Ordering::SeqCst);
    }

    pub(crate) fn pass(&self, time: Duration) {
        let millis = time.as_millis() as u64;
        self.passed.fetch_add(millis, Ordering::SeqCst);
        self.wall.fetch_add(millis, Ordering::SeqCst);
    }
}

impl Clock for TestClock {
    fn now(&self) -> Instant {
        let passed = self.passed.load(Ordering::SeqCst);
        self.real.now().after(Duration::from_millis(passed))
    }

    fn wall(&self) -> Timestamp {
        time(self.wall.load(Ordering::SeqCst))
    }
}

pub(crate) struct Node {
    pub(crate) broker: Broker,
    pub(crate) clock: Arc<TestClock>,
    dir: TempDir,
}

impl Node {
    pub(crate) async fn new(engine: Engine) -> Self {
        Self::with(engine, options()).await
    }

    pub(crate) async fn with(engine: Engine, options: BrokerOptions) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let store = open_store(engine, &dir);
        Self::start(dir, store, options).await
    }

    pub(crate) async fn on_memory(store: &Arc<MemoryStore>) -> Self {
        let store: Arc<dyn Store> = store.clone();
        Self::start(tempfile::tempdir().unwrap(), store, options()).await
    }

    pub(crate) async fn on(store: Arc<dyn Store>, options: BrokerOptions) -> Self {
        Self::start(tempfile::tempdir().unwrap(), store, options).await
    }

    pub(crate) async fn reopen(self, engine: Engine) -> Self {
        self.reopen_with(engine, options()).await
    }

    pub(crate) async fn reopen_with(self, engine: Engine, options: BrokerOptions) -> Self {
        self.broker.close().await;
        drop(self.broker);
        let store = open_store(engine, &self.dir);
        Self::start(self.dir, store, options).await
    }

    pub(crate) async fn reopen_at(self, engine: Engine, options: BrokerOptions, wall: u64) -> Self {
        let dir = self.close().await;
        let (store, clock) = (open_store(engine, &dir), TestClock::new());
        clock.set(wall);
        let broker = open(&dir, store, options, &clock).await.unwrap();
        Self { broker, clock, dir }
    }

    pub(crate) async fn close(self) -> TempDir {
        self.broker.close().await;
        self.dir
    }

    pub(crate) async fn open(engine: Engine, dir: &TempDir) -> Result<Broker, broker::OpenError> {
        let store = open_store(engine, dir);
        open(dir, store, options(), &TestClock::new()).await
    }

    /// Simulates a crash, and restarts the node on `store`, which may lack the old partitions.
    pub(crate) async fn reopen_on(self, store: Arc<dyn Store>) -> Result<Self, broker::OpenError> {
        let dir = copy_as_crashed(&self.dir);
        let broker = open(&dir, store, options(), &self.clock).await?;
        Ok(Self {
            broker,
            dir,
            ..self
        })
    }

    async fn start(dir: TempDir, store: Arc<dyn Store>, options: BrokerOptions) -> Self {
        let clock = TestClock::new();
        let broker = open(&dir, store, options, &clock).await.unwrap();
        Self { broker, clock, dir }
    }

    pub(crate) async fn topic(&self, name: &str, partitions: u32) -> TopicName {
        self.topic_with(name, partitions, TopicSettings::default())
            .await
    }

    pub(crate) async fn topic_with(
        &self,
        name: &str,
        partitions: u32,
        settings: TopicSettings,
    ) -> TopicName {
        let name = topic(name);
        let new = NewTopic {
            partitions: Some(partitions),
            settings,
            ..NewTopic::named(name.clone())
        };
        self.broker.create_topic(new).await.unwrap();
        name
    }

    pub(crate) async fn send(&self, topic: &TopicName, texts: &[&str]) -> Vec<Receipt> {
        self.send_to(topic, 0, texts).await.unwrap()
    }

    pub(crate) async fn send_to(
        &self,
        topic: &TopicName,
        partition: u32,
        texts: &[&str],
    ) -> Result<Vec<Receipt>, PublishError> {
        let publish = Publish::new(topic, texts.iter().map(|text| record(text)).collect())
            .to(PartitionIndex(partition));
        self.broker.publish(publish, Acks::Usual).await
    }

    pub(crate) async fn poll(&self, topic: &TopicName, start: Start) -> Result<Polled, FetchError> {
        self.broker.poll(long_poll(topic, start)).await
    }

    pub(crate) async fn peek(&self, topic: &TopicName, start: Start) -> Result<Polled, FetchError> {
        let mut poll = poll(topic, start);
        poll.wait = Duration::ZERO;
        self.broker.poll(poll).await
    }

    pub(crate) async fn read_all(&self, topic: &TopicName) -> Vec<Delivered> {
        let mut all = Vec::new();
        let mut start = Start::Earliest;
        loop {
            let polled = self.peek(topic, start).await.unwrap();
            if polled.records.is_empty() {
                return all;
            }
            all.extend(polled.records);
            start = Start::Cursor(polled.cursor);
        }
    }
}

pub(crate) trait AppendAcked {
    async fn append_acked(
        &self,
        topic: &TopicName,
        index: PartitionIndex,
        batch: wire::Batch,
    ) -> Appended;
}

type Appended = Result<Receipt, PublishError>;

impl AppendAcked for Broker {
    async fn append_acked(
        &self,
        topic: &TopicName,
        index: PartitionIndex,
        batch: wire::Batch,
    ) -> Appended {
        let appended = self.append(topic, None, index, batch, Acks::Usual);
        appended.await.map(Option::unwrap)
    }
}

/// Copies a directory's files as a crash would leave them. A copy is needed because the unclosed broker, which runs in
/// this process, still holds `hark.db` open.
pub(crate) fn copy_as_crashed(dir: &TempDir) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    for entry in std::fs::read_dir(dir.path()).unwrap() {
        let entry = entry.unwrap();
        if entry.file_type().unwrap().is_file() {
            std::fs::copy(entry.path(), copy.path().join(entry.file_name())).unwrap();
        }
    }
    copy
}

async fn open(
    dir: &TempDir,
    store: Arc<dyn Store>,
    options: BrokerOptions,
    clock: &Arc<TestClock>,
) -> Result<Broker, broker::OpenError> {
    let (clock, entropy): (Arc<dyn Clock>, _) = (clock.clone(), Arc::new(OsEntropy));
    let alone = StandaloneCluster::open(dir.path(), clock.clone(), entropy.clone()).await?;
    Broker::open(dir.path(), store, alone, options, clock, entropy).await
}

pub(crate) fn open_store(engine: Engine, dir: &TempDir) -> Arc<dyn Store> {
    let disk = Arc::new(RealDisk::open(dir.path()).unwrap());
    match engine {
        Engine::Log => {
            let options = LogOptions {
                journal_file_bytes: 4 << 20,
                reserve_bytes: 0,
                ..LogOptions::default()
            };
            Arc::new(LogStore::open(disk, options, None).unwrap())
        }
        Engine::Sqlite => {
            let options = SqliteOptions {
                reserve_bytes: 0,
                ..SqliteOptions::default()
            };
            Arc::new(SqliteStore::open(disk, dir.path(), options, None).unwrap())
        }
    }
}

pub(crate) fn poll(topic: &TopicName, start: Start) -> Poll {
    Poll {
        topic: topic.clone(),
        partitions: None,
        start,
        max_records: 500,
        wait: Duration::from_secs(2),
    }
}

/// Returns a poll that keeps waiting while the test writes to a slow disk.
pub(crate) fn long_poll(topic: &TopicName, start: Start) -> Poll {
    Poll {
        wait: Duration::from_secs(20),
        ..poll(topic, start)
    }
}

pub(crate) fn topic(name: &str) -> TopicName {
    name.parse().unwrap()
}

pub(crate) fn record(text: &str) -> Record {
    Record {
        value: Some(Bytes::copy_from_slice(text.as_bytes())),
        ..Record::default()
    }
}

pub(crate) fn offset(value: u64) -> Offset {
    Offset::new(value).unwrap()
}

pub(crate) fn gap(partition: PartitionIndex, missing: Range<u64>, reason: GapReason) -> Gap {
    Gap {
        partition,
        from: offset(missing.start),
        to: offset(missing.end),
        reason,
    }
}

pub(crate) fn time(millis: u64) -> Timestamp {
    Timestamp::from_millis(millis.cast_signed()).unwrap()
}

pub(crate) fn after(polled: &Polled) -> Start {
    Start::Cursor(polled.cursor.clone())
}

pub(crate) fn texts(records: &[Delivered]) -> Vec<String> {
    let text = |d: &Delivered| String::from_utf8(d.record.value.clone().unwrap().to_vec()).unwrap();
    records.iter().map(text).collect()
}

pub(crate) fn at(cursor: &Cursor, partition: u32) -> Option<u64> {
    cursor.position(PartitionIndex(partition)).map(Offset::get)
}

/// Polls `condition` until it holds, and fails the test after thirty seconds.
pub(crate) async fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let started = std::time::Instant::now();
    while !condition() {
        assert!(started.elapsed() < Duration::from_secs(30), "{what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

pub(crate) async fn until_waiting(broker: &Broker, count: u64) {
    let are_waiting = || broker.monitor().counters().polls_waiting == count;
    eventually(&format!("{count} reads wait"), are_waiting).await;
}
