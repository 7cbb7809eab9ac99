//! The data directory: its lock, the control database, the storage engine, and the broker on top.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use broker::environment::Cluster;
use broker::{Broker, StandaloneCluster};
use catalog::{Catalog, Encryption, EncryptionRefusal};
use control::{Control, ControlOptions, LoadedControl, Timings};
use files::data_directory::{ENGINE_MARKER, NODE_LOCK};
use futures_util::future::BoxFuture;
use memory::MemoryPlan;
use seglog::disk::{Disk as _, RealDisk};
use seglog::log::{LogOptions, LogStore};
use seglog::seal::KEY_CHECK_FILE;
use seglog::{Sealer, SqliteOptions, SqliteStore, Store, StoreError};
use system::{OsEntropy, SystemClock};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::sleep;

use crate::error::{Result, StartError};
use crate::open_files::FileBudget;
use crate::plan::NodePlan;

const VITAL_FILES_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Engine {
    Log,
    Sqlite,
}

impl Engine {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Sqlite => "sqlite",
        }
    }
}

/// Opens the data directory, creating it with owner-only permissions if it is missing.
pub fn directory(data: &Path) -> Result<Arc<RealDisk>> {
    RealDisk::open(data)
        .map(Arc::new)
        .map_err(StartError::DataDirectory)
}

/// Opens and locks the data directory. The store has its own lock, but takes it only when recovery begins, and Raft
/// starts before that.
pub fn lock(data: &Path) -> Result<Arc<RealDisk>> {
    let disk = directory(data)?;
    match disk.lock(NODE_LOCK) {
        Ok(()) => Ok(disk),
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            Err(StoreError::Locked(disk.name()).into())
        }
        Err(error) => {
            Err(error).map_err(StartError::during(format_args!("lock {}", data.display())))
        }
    }
}

/// The files whose loss must stop the node. If it kept running after they were deleted, it would acknowledge messages
/// that are lost at the next restart.
#[derive(Debug)]
pub(crate) struct RequiredFiles(Vec<(PathBuf, u64)>);

impl RequiredFiles {
    /// Records the inode of each required file that exists in `data`.
    pub(crate) fn of(data: &Path) -> Self {
        let names = [
            "control.db",
            "hark.db",
            "hark-log.sqlite",
            "journal",
            "partitions",
        ];
        let paths = names.into_iter().map(|name| data.join(name));
        Self(
            paths
                .filter_map(|path| Some((path.clone(), path.metadata().ok()?.ino())))
                .collect(),
        )
    }

    /// Waits until one of the files was deleted, moved or replaced.
    pub(crate) async fn until_missing(self) -> StartError {
        let files = Arc::new(self);
        loop {
            sleep(VITAL_FILES_INTERVAL).await;
            let files = Arc::clone(&files);
            if let Ok(Some(path)) = spawn_blocking(move || files.first_missing()).await {
                let failure = StartError::DataRemoved(path);
                tracing::error!(%failure, "this node must stop");
                return failure;
            }
        }
    }

    fn first_missing(&self) -> Option<PathBuf> {
        let is_missing = |(path, inode): &&(PathBuf, u64)| match path.metadata() {
            Ok(found) => found.ino() != *inode,
            Err(error) => error.kind() == ErrorKind::NotFound,
        };
        self.0.iter().find(is_missing).map(|(path, _)| path.clone())
    }
}

/// Reads this node's identity and its last known catalog from the `control.db` in `data`.
pub(crate) async fn load_control(plan: &NodePlan, data: &Path) -> Result<LoadedControl> {
    let path = control::SqliteStore::path_in(data);
    let store = spawn_blocking(move || control::SqliteStore::open(&path)).await;
    let store = store.map_err(StartError::during("open the control database"))?;
    let mut timings = Timings::product();
    timings.failure_grace = plan.failure_grace();
    timings.unknown_after = timings.unknown_after.max(plan.failure_timeout);
    let options = ControlOptions {
        store: Arc::new(store.map_err(StartError::control)?),
        timings,
        snapshot_after: None,
        encryption: plan.encryption(),
        is_edge: plan.cluster.is_edge,
        topic_memory: plan.broker.memory.topics,
    };

    let loaded = Control::load(options, &OsEntropy).await;
    loaded.map_err(StartError::control)
}

/// Records the boot id of this process in `control.db` and then in `hark.db`. Must precede the registration request.
pub(crate) async fn record_boot(plan: &NodePlan, control: &Control) -> Result {
    let claim = control.begin().await;
    let claim = claim.map_err(StartError::control)?;
    let data = plan.data.clone();
    let bound = spawn_blocking(move || broker::bind(&data, &claim)).await;
    bound
        .map_err(StartError::during("open hark.db"))?
        .map_err(StartError::BrokerDatabase)
}

/// A store that is opened while its node joins the cluster.
pub(crate) enum PendingStore {
    Deferred(Arc<RealDisk>),
    Recovering(JoinHandle<Result<Arc<dyn Store>>>),
    Open(Arc<dyn Store>),
}

impl PendingStore {
    /// Starts opening the store, or defers that until the node has joined. Must precede the registration request, which
    /// announces the node's encryption.
    pub(crate) async fn begin(plan: &NodePlan, disk: Arc<RealDisk>) -> Result<Self> {
        let has_store = plan.data.join(ENGINE_MARKER).exists();
        let is_encrypted = plan.data.join(KEY_CHECK_FILE).exists();
        if has_store && is_encrypted != plan.sealer.is_some() {
            // The key setting does not match the store, so opening will almost certainly fail. Open the store now, so
            // that it fails before the cluster records the wrong encryption for this node.
            return Self::Deferred(disk).finish(plan).await.map(Self::Open);
        }
        // Defer opening for a new node that has no key: the cluster may refuse the node, and opening would create a
        // permanently unencrypted store.
        Ok(if !has_store && plan.encryption() == Encryption::Off {
            Self::Deferred(disk)
        } else {
            Self::Recovering(recover(plan, disk))
        })
    }

    /// Refuses to create an unencrypted store in a cluster that encrypts. Members normally refuse such a node when it
    /// joins, but a member that runs an earlier release does not.
    pub(crate) fn check_encryption(&self, catalog: &Catalog) -> Result {
        match self {
            Self::Deferred(_) if catalog.encrypts() => Err(EncryptionRefusal::NoKey.into()),
            _ => Ok(()),
        }
    }

    pub(crate) async fn finish(self, plan: &NodePlan) -> Result<Arc<dyn Store>> {
        let recovery = match self {
            Self::Deferred(disk) => recover(plan, disk),
            Self::Recovering(recovery) => recovery,
            Self::Open(store) => return Ok(store),
        };
        recovery
            .await
            .map_err(StartError::during("open the store"))?
    }
}

/// Opens the store on a blocking thread, because recovery may take long.
fn recover(plan: &NodePlan, disk: Arc<RealDisk>) -> JoinHandle<Result<Arc<dyn Store>>> {
    let data = plan.data.clone();
    let engine = plan.engine;
    let sealer = plan.sealer.clone();
    spawn_blocking(move || open(engine, &data, disk, sealer))
}

pub(crate) async fn open_broker(
    plan: &NodePlan,
    store: Arc<dyn Store>,
    cluster: Arc<dyn Cluster>,
    clock: SystemClock,
) -> Result<Broker> {
    let mut options = plan.broker.clone();
    options.has_lost_records = crate::former::has_rejoined(&plan.data);
    let clock = Arc::new(clock);
    let entropy = Arc::new(OsEntropy);
    Broker::open(&plan.data, store, cluster, options, clock, entropy)
        .await
        .map_err(StartError::Broker)
}

/// Opens a broker without a cluster or doors, for benchmarks.
pub fn standalone_broker(plan: &NodePlan) -> BoxFuture<'_, Result<Broker>> {
    Box::pin(async move {
        let clock = SystemClock::new();
        let disk = directory(&plan.data)?;
        let store = PendingStore::Deferred(disk).finish(plan).await?;
        let alone = StandaloneCluster::open(&plan.data, Arc::new(clock), Arc::new(OsEntropy)).await;
        open_broker(plan, store, alone.map_err(StartError::Broker)?, clock).await
    })
}

/// Opens the store of a stopped node, with the engine that its marker file names.
pub fn open_stopped(
    data: &Path,
    disk: Arc<RealDisk>,
    sealer: Option<Arc<Sealer>>,
) -> Result<Arc<dyn Store>> {
    let engine = match read_marker(data)?.as_deref().map(str::trim) {
        Some("sqlite") => Engine::Sqlite,
        _ => Engine::Log,
    };
    open(engine, data, disk, sealer)
}

fn open(
    engine: Engine,
    data: &Path,
    disk: Arc<RealDisk>,
    sealer: Option<Arc<Sealer>>,
) -> Result<Arc<dyn Store>> {
    check_marker(engine, data)?;
    let store: Arc<dyn Store> = match engine {
        Engine::Log => {
            let options = LogOptions {
                open_files_max: FileBudget::now().segments,
                unflushed_bytes_max: MemoryPlan::now().unflushed,
                ..LogOptions::default()
            };
            Arc::new(LogStore::open(disk, options, sealer)?)
        }
        Engine::Sqlite => {
            let store = SqliteStore::open(disk, data, SqliteOptions::default(), sealer);
            Arc::new(store?)
        }
    };
    // Write the marker last, so that a failed start does not tie the directory to this engine.
    write_marker(engine, data)?;
    Ok(store)
}

pub fn check_marker(engine: Engine, data: &Path) -> Result {
    match read_marker(data)?.as_deref().map(str::trim) {
        // A missing marker is safe: each engine also rejects the files of the other.
        None => Ok(()),
        Some(found) if found == engine.name() => Ok(()),
        Some(found @ ("log" | "sqlite")) => Err(StartError::OtherEngine {
            data: data.to_owned(),
            found: found.to_owned(),
        }),
        Some(_) => Err(StartError::UnknownEngine(data.join(ENGINE_MARKER))),
    }
}

/// Reads the engine marker. An empty file counts as missing: releases before 0.2.0 left one on a full disk.
fn read_marker(data: &Path) -> Result<Option<String>> {
    let path = data.join(ENGINE_MARKER);
    let found = files::durable::read_unless_empty(&path)
        .map_err(StartError::during(format_args!("read {}", path.display())))?;
    Ok(found.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

/// Writes the engine marker if it is missing. On a full disk, the write is left to a later start, so that the node can
/// still serve readers.
fn write_marker(engine: Engine, data: &Path) -> Result {
    if read_marker(data)?.is_some() {
        return Ok(());
    }
    let path = data.join(ENGINE_MARKER);
    match files::durable::replace(&path, format!("{}\n", engine.name()).as_bytes(), 0o600) {
        Err(error) if files::durable::is_full(&error) => {
            tracing::warn!(%error, "cannot write {} yet", path.display());
            Ok(())
        }
        written => written.map_err(StartError::during(format_args!("write {}", path.display()))),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_marker_that_a_full_disk_left_empty_is_written_again() {
        // The marker's content, and whether opening the log engine is refused.
        for (text, is_refused) in [
            ("", false),
            ("\0\0\0\0", false),
            ("sqlite\n", true),
            ("?", true),
        ] {
            let data = tempfile::tempdir().unwrap();
            fs::write(data.path().join(ENGINE_MARKER), text).unwrap();
            assert_eq!(check_marker(Engine::Log, data.path()).is_err(), is_refused);
            write_marker(Engine::Log, data.path()).unwrap();
            let expected = if is_refused { text } else { "log\n" };
            let written = fs::read_to_string(data.path().join(ENGINE_MARKER)).unwrap();
            assert_eq!(written, expected, "{text:?}");
        }
    }
}
