//! A standalone test broker in a temporary directory, and helpers shared by all tests.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use broker::{
    Acks, Broker, BrokerOptions, Delivered, FetchError, Gap, GapReason, NewTopic, Poll, Polled,
    Publish, PublishError, Receipt, Start, TopicSettings,
};
use bytes::Bytes;
use model::{Offset, PartitionIndex, Record, Timestamp, TopicName};
use seglog::{RealDisk, SqliteOptions, SqliteStore, Store};
use tempfile::TempDir;
use test_broker::{
    FaultyStore, TestClock, data_dir, eventually, open_log, open_standalone, options,
};
use tokio::runtime::Builder;
use wire::cursor::Cursor;

use crate::memory::MemoryStore;

/// The wall time of a standalone node, until a test changes it.
const START_MILLIS: u64 = 1_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Engine {
    Log,
    Sqlite,
}

/// Generates one test per storage engine for each function.
macro_rules! on_both_engines {
    ($($name:ident),* $(,)?) => {
        mod log {
            $(#[tokio::test(start_paused = true)]
            async fn $name() {
                super::$name(crate::node::Engine::Log).await;
            })*
        }
        mod sqlite {
            $(#[tokio::test(start_paused = true)]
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

fn clock() -> Arc<TestClock> {
    TestClock::with_wall_stopped_at(START_MILLIS)
}

/// Returns a builder for the runtime of `#[tokio::test(start_paused = true)]`.
pub(crate) fn paused_runtime() -> Builder {
    let mut builder = Builder::new_current_thread();
    builder.enable_time().start_paused(true);
    builder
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
        let dir = data_dir();
        let store = open_store(engine, &dir);
        Self::start(dir, store, options, clock()).await
    }

    pub(crate) async fn on_memory(store: &Arc<MemoryStore>) -> Self {
        Self::on(store.clone(), options()).await
    }

    pub(crate) async fn on(store: Arc<dyn Store>, options: BrokerOptions) -> Self {
        Self::start(data_dir(), store, options, clock()).await
    }

    pub(crate) async fn reopen(self, engine: Engine) -> Self {
        self.reopen_with(engine, options()).await
    }

    pub(crate) async fn reopen_with(self, engine: Engine, options: BrokerOptions) -> Self {
        self.reopen_at(engine, options, START_MILLIS).await
    }

    pub(crate) async fn reopen_at(self, engine: Engine, options: BrokerOptions, wall: u64) -> Self {
        let dir = self.close().await;
        let store = open_store(engine, &dir);
        Self::start(dir, store, options, TestClock::with_wall_stopped_at(wall)).await
    }

    pub(crate) async fn close(self) -> TempDir {
        self.broker.close().await;
        self.dir
    }

    pub(crate) async fn open(engine: Engine, dir: &TempDir) -> Result<Broker, broker::OpenError> {
        let store = open_store(engine, dir);
        open_standalone(dir.path(), store, options(), clock()).await
    }

    /// Simulates a crash, and restarts the node on `store`, which may lack the old partitions.
    pub(crate) async fn reopen_on(self, store: Arc<dyn Store>) -> Result<Self, broker::OpenError> {
        let dir = copy_as_crashed(&self.dir);
        let broker = open_standalone(dir.path(), store, options(), self.clock.clone()).await?;
        Ok(Self {
            broker,
            dir,
            ..self
        })
    }

    async fn start(
        dir: TempDir,
        store: Arc<dyn Store>,
        options: BrokerOptions,
        clock: Arc<TestClock>,
    ) -> Self {
        let opened = open_standalone(dir.path(), store, options, clock.clone());
        let broker = opened.await.unwrap();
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
        self.broker.poll(poll(topic, start)).await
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
    let copy = data_dir();
    for entry in std::fs::read_dir(dir.path()).unwrap() {
        let entry = entry.unwrap();
        if entry.file_type().unwrap().is_file() {
            std::fs::copy(entry.path(), copy.path().join(entry.file_name())).unwrap();
        }
    }
    copy
}

pub(crate) fn open_store(engine: Engine, dir: &TempDir) -> Arc<dyn Store> {
    if engine == Engine::Log {
        return open_log(dir.path());
    }
    let options = SqliteOptions {
        reserve_bytes: 0,
        ..SqliteOptions::default()
    };
    let disk = Arc::new(RealDisk::open(dir.path()).unwrap());
    FaultyStore::wrap(SqliteStore::open(disk, dir.path(), options, None).unwrap())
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

pub(crate) async fn until_waiting(broker: &Broker, count: u64) {
    let are_waiting = || broker.monitor().counters().polls_waiting == count;
    eventually(&format!("{count} reads wait"), are_waiting).await;
}
