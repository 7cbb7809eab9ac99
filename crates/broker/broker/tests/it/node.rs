//! A standalone test broker in a temporary directory.

use std::ops::Deref;
use std::sync::Arc;

use broker::{Broker, BrokerOptions};
use model::TopicName;
use seglog::{RealDisk, SqliteOptions, SqliteStore, Store};
use tempfile::TempDir;
use test_broker::{FaultyStore, TestClock, data_dir, open_log, open_standalone, options};
use tokio::runtime::Builder;

use crate::calls::Calls as _;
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

impl Deref for Node {
    type Target = Broker;

    fn deref(&self) -> &Broker {
        &self.broker
    }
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

    /// Starts a node with the topic "t".
    pub(crate) async fn with_topic(engine: Engine, partitions: u32) -> (Self, TopicName) {
        let node = Self::new(engine).await;
        let name = node.add_topic("t", partitions).await;
        (node, name)
    }

    /// Starts a node on a store that the test can hold, fail and damage.
    pub(crate) async fn in_memory() -> (Self, Arc<MemoryStore>) {
        let store = MemoryStore::new();
        (Self::on_memory(&store).await, store)
    }

    pub(crate) async fn on_log() -> (Self, Arc<dyn Store>) {
        let dir = data_dir();
        let store = open_store(Engine::Log, &dir);
        let node = Self::start(dir, Arc::clone(&store), options(), clock());
        (node.await, store)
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
        let dir = self.into_dir().await;
        let store = open_store(engine, &dir);
        Self::start(dir, store, options, TestClock::with_wall_stopped_at(wall)).await
    }

    pub(crate) async fn into_dir(self) -> TempDir {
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
}

/// Copies a directory's files as a crash would leave them. A copy is needed because the unclosed broker, which runs in
/// this process, still holds `hark.db` open. Without `ORIGINAL`, it does not count as a restored backup.
pub(crate) fn copy_as_crashed(dir: &TempDir) -> TempDir {
    let copy = data_dir();
    for entry in std::fs::read_dir(dir.path()).unwrap() {
        let entry = entry.unwrap();
        if entry.file_type().unwrap().is_file() && entry.file_name() != "ORIGINAL" {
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
