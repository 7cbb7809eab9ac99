//! A broker for tests that run on paused time, and so do not depend on the machine's speed.
//!
//! With `#[tokio::test(start_paused = true)]`, tokio jumps to the next timer when all tasks are idle and no blocking
//! task runs. So computing and disk access take no time, provided that:
//!
//! - the broker reads a [`TestClock`], and the test reads `tokio::time::Instant`;
//! - the store is wrapped in a [`FaultyStore`], which holds the clock during an append;
//! - every loop sleeps, for example through [`Retry`]. The clock stands still while a task is busy.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod clock;
mod retry;
mod store;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use broker::environment::{Clock, Cluster as _, OsEntropy};
use broker::{Broker, BrokerOptions, OpenError, StandaloneCluster};
use catalog::Command;
use model::{Mode, Timestamp, TopicId};
use seglog::{LogOptions, LogStore, RealDisk, Store};
use tempfile::TempDir;

pub use clock::TestClock;
pub use retry::{Retry, eventually, until};
pub use store::{FaultyStore, Gate};

const TMPFS: &str = "/dev/shm";
/// Enough for several tests at once. Many containers have only 64 MB.
const TMPFS_FREE_BYTES_MIN: u64 = 2 << 30;

/// A standalone broker on a real log, with a running wall clock.
#[derive(Debug)]
pub struct TestBroker {
    pub broker: Broker,
    pub store: Arc<FaultyStore<LogStore>>,
    pub dir: TempDir,
    pub cluster: Arc<StandaloneCluster>,
}

impl TestBroker {
    pub async fn start(options: BrokerOptions) -> Self {
        let dir = data_dir();
        let store = open_log(dir.path());
        let clock = TestClock::running();
        let entropy = Arc::new(OsEntropy);
        let cluster = StandaloneCluster::open(dir.path(), clock.clone(), entropy.clone());
        let cluster = cluster.await.unwrap();
        let opened = Broker::open(
            dir.path(),
            store.clone(),
            cluster.clone(),
            options,
            clock,
            entropy,
        );
        let broker = opened.await.unwrap();
        Self {
            broker,
            store,
            dir,
            cluster,
        }
    }
}

/// Changes a topic to gossip mode as the releases before dense offsets did, so that its offsets jump.
pub async fn switch_with_a_jump(cluster: &StandaloneCluster, id: TopicId, at: Timestamp) {
    let next = TopicId::from_bytes([0xAB; 16]);
    let mode = Mode::Gossip;
    let places = Vec::new();
    let switch = Command::SwitchMode {
        id,
        next,
        mode,
        places,
        at,
    };
    for command in [Command::RaiseVersion { version: 16 }, switch] {
        cluster.propose(command).await.unwrap();
    }
}

/// Returns options with one replica, and without background work that a test has not asked for.
pub fn options() -> BrokerOptions {
    BrokerOptions {
        default_copies: 1,
        preferred_leader_delay: Duration::from_secs(3600),
        retention_interval: Duration::from_secs(3600),
        initial_rebalance_delay: Duration::ZERO,
        rebuild_after: Duration::MAX,
        scrub_rate: 0,
        ..BrokerOptions::default()
    }
}

/// Creates a temporary directory, in memory if the machine has room there, because syncs are then free.
pub fn data_dir() -> TempDir {
    let free = rustix::fs::statvfs(TMPFS).map_or(0, |it| it.f_bavail.saturating_mul(it.f_frsize));
    let in_memory = (free >= TMPFS_FREE_BYTES_MIN).then(|| tempfile::tempdir_in(TMPFS).ok());
    in_memory
        .flatten()
        .unwrap_or_else(|| tempfile::tempdir().unwrap())
}

/// Opens a log with a small journal.
pub fn open_log(dir: &Path) -> Arc<FaultyStore<LogStore>> {
    let options = LogOptions {
        journal_file_bytes: 5 << 20,
        journal_files_max: 4,
        reserve_bytes: 0,
        ..LogOptions::default()
    };
    let disk = Arc::new(RealDisk::open(dir).unwrap());
    FaultyStore::wrap(LogStore::open(disk, options, None).unwrap())
}

pub async fn open_standalone(
    dir: &Path,
    store: Arc<dyn Store>,
    options: BrokerOptions,
    clock: Arc<dyn Clock>,
) -> Result<Broker, OpenError> {
    let entropy = Arc::new(OsEntropy);
    let cluster = StandaloneCluster::open(dir, clock.clone(), entropy.clone()).await?;
    Broker::open(dir, store, cluster, options, clock, entropy).await
}
