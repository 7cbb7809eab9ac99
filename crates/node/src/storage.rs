//! The data directory: its lock, the control database, the storage engine, and the broker on top.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use broker::seams::Cluster;
use broker::{Alone, Broker, OpenError};
use clap::ValueEnum;
use control::{Control, ControlOptions, Loaded, Timings};
use futures_util::future::BoxFuture;
use memory::Plan;
use seglog::disk::{Disk as _, RealDisk};
use seglog::log::{LogOptions, LogStore};
use seglog::{Sealer, SqliteOptions, SqliteStore, Store, StoreError};
use serde::Deserialize;
use system::{OsEntropy, SystemClock};
use terminal::exit::{Exit, Failure, Outcome, While as _};
use terminal::output;
use tokio::task::{JoinHandle, spawn_blocking};

use crate::ServeOptions;
use crate::open_files::Shares;
use crate::plan::{NodePlan, plan};

/// Names the engine in the data directory: with the other one it would look empty.
pub(crate) const MARKER: &str = "ENGINE";
/// Held for as long as the process lives.
const NODE_LOCK: &str = "NODE.LOCK";

/// The storage engines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Engine {
    /// A shared journal and segment files (fast).
    #[default]
    Log,
    /// One SQLite file (easy to copy).
    Sqlite,
}

impl Engine {
    /// The word for it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Sqlite => "sqlite",
        }
    }
}

/// Creates the data directory early, for the log file. An existing one is closed to other users if it is empty;
/// otherwise a warning says that they can read it.
pub(crate) fn make_directory(data: &Path) -> Outcome {
    directory(data)?;
    let closed = files::text::close_to_others(data);
    let data = data.display();
    if let Some(open) = closed.while_doing(format_args!("close {data} to other users"))? {
        output::note(&format!("warning: {data}: {open}"));
    }
    Ok(())
}

/// The data directory, made when there is none, readable for its owner only.
fn directory(data: &Path) -> Outcome<Arc<RealDisk>> {
    let named = |error| {
        let mut failure = refused(&error);
        failure.message += "; choose another with --data DIR";
        failure
    };
    RealDisk::open(data).map(Arc::new).map_err(named)
}

/// The same, for this process alone. The store takes a lock of its own, but only when its
/// recovery begins, and what agrees with other nodes must not wait for that.
pub fn lock(data: &Path) -> Outcome<Arc<RealDisk>> {
    let disk = directory(data)?;
    match disk.lock(NODE_LOCK) {
        Ok(()) => Ok(disk),
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            Err(refused(&StoreError::Locked(disk.name())))
        }
        Err(error) => Err(error).while_doing(format_args!("lock {}", data.display())),
    }
}

/// Whether a node has ever started in this directory.
pub fn is_data_directory(path: &Path) -> bool {
    [MARKER, NODE_LOCK]
        .iter()
        .any(|name| path.join(name).exists())
}

/// Reads `control.db`: the identity of this node, and the catalog as it last knew it.
pub(crate) async fn load_control(data: &Path) -> Outcome<Loaded> {
    let path = control::SqliteStore::path_in(data);
    let store = spawn_blocking(move || control::SqliteStore::open(&path)).await;
    let store = store.while_doing("open the control database")?;
    let options = ControlOptions {
        store: Arc::new(store.map_err(|error| Failure::failed(error.to_string()))?),
        timings: Timings::product(),
        snapshot_after: None,
    };

    let loaded = Control::load(options, &OsEntropy).await;
    loaded.map_err(|error| Failure::failed(error.to_string()))
}

/// Writes this start down, in `control.db` and then in `hark.db`, before anybody is asked to register it.
pub(crate) async fn record_start(plan: &NodePlan, control: &Control) -> Outcome {
    let claim = control.begin().await;
    let claim = claim.map_err(|error| Failure::failed(error.to_string()))?;
    let data = plan.data.clone();
    let bound = spawn_blocking(move || broker::bind(&data, &claim)).await;
    bound.while_doing("open hark.db")?.map_err(not_opened)
}

/// Opens the store in a thread of its own: recovery reads for as long as it must.
pub(crate) fn recover(plan: &NodePlan, disk: Arc<RealDisk>) -> JoinHandle<Outcome<Arc<dyn Store>>> {
    let (data, engine) = (plan.data.clone(), plan.engine);
    let sealer = plan.sealer.clone();
    spawn_blocking(move || open(engine, &data, disk, sealer))
}

/// The broker on its store, in its cluster.
pub(crate) async fn open_broker(
    plan: &NodePlan,
    store: Arc<dyn Store>,
    cluster: Arc<dyn Cluster>,
    clock: SystemClock,
) -> Outcome<Broker> {
    let options = plan.broker.clone();
    let (clock, entropy) = (Arc::new(clock), Arc::new(OsEntropy));
    Broker::open(&plan.data, store, cluster, options, clock, entropy)
        .await
        .map_err(not_opened)
}

/// A broker on its storage that belongs to no cluster, without doors: for measurements.
pub fn standalone_broker(data: &Path) -> BoxFuture<'static, Outcome<Broker>> {
    let options = ServeOptions {
        data: Some(data.to_owned()),
        ..ServeOptions::default()
    };
    Box::pin(async move {
        let (plan, clock) = (&plan(options, None)?, SystemClock::new());
        let disk = directory(&plan.data)?;
        let store = recover(plan, disk).await.while_doing("open the store")??;
        let alone = Alone::open(&plan.data, Arc::new(clock), Arc::new(OsEntropy)).await;
        open_broker(plan, store, alone.map_err(not_opened)?, clock).await
    })
}

fn not_opened(error: OpenError) -> Failure {
    match error {
        OpenError::Store(error) => refused(&error),
        error @ OpenError::Foreign(_) => Failure::new(Exit::Refused, error.to_string()),
        error @ OpenError::Defaults(_) => Failure::config(error.to_string()),
        error => Failure::new(Exit::Failed, error.to_string()),
    }
}

/// Opens the store of a node that does not run, whichever engine it has.
pub fn open_stopped(
    data: &Path,
    disk: Arc<RealDisk>,
    sealer: Option<Arc<Sealer>>,
) -> Outcome<Arc<dyn Store>> {
    let engine = match read_marker(data)?.as_deref().map(str::trim) {
        Some("sqlite") => Engine::Sqlite,
        _ => Engine::Log,
    };
    open(engine, data, disk, sealer)
}

/// Opens the store in a data directory.
fn open(
    engine: Engine,
    data: &Path,
    disk: Arc<RealDisk>,
    sealer: Option<Arc<Sealer>>,
) -> Outcome<Arc<dyn Store>> {
    check_marker(engine, data)?;
    let store: Arc<dyn Store> = match engine {
        Engine::Log => {
            let options = LogOptions {
                open_files_max: Shares::now().segments,
                unflushed_bytes_max: Plan::now().unflushed,
                ..LogOptions::default()
            };
            let store = LogStore::open(disk, options, sealer);
            Arc::new(store.map_err(|error| refused(&error))?)
        }
        Engine::Sqlite => {
            let store = SqliteStore::open(disk, data, SqliteOptions::default(), sealer);
            Arc::new(store.map_err(|error| refused(&error))?)
        }
    };
    // Written only now: a refused start leaves a directory as it was.
    write_marker(engine, data)?;
    Ok(store)
}

/// Chooses the exit code for a store that does not open.
fn refused(error: &StoreError) -> Failure {
    let exit = match error {
        StoreError::Locked(_) => Exit::Refused,
        StoreError::Key(_) => Exit::Config,
        StoreError::Full => Exit::Busy,
        _ => Exit::Failed,
    };
    Failure::new(exit, error.to_string())
}

pub(crate) fn check_marker(engine: Engine, data: &Path) -> Outcome {
    match read_marker(data)?.as_deref().map(str::trim) {
        // Each engine refuses the files of the other one, too.
        None => Ok(()),
        Some(found) if found == engine.name() => Ok(()),
        Some(found @ ("log" | "sqlite")) => Err(Failure::config(format!(
            "{} holds records of the engine '{found}': start with --store {found}, or choose \
             another --data directory",
            data.display()
        ))),
        Some(_) => Err(Failure::failed(format!(
            "{} names an unknown storage engine",
            data.join(MARKER).display()
        ))),
    }
}

/// What the marker says, if there is one. Releases before 0.2.0 left it empty on a full disk.
fn read_marker(data: &Path) -> Outcome<Option<String>> {
    let path = data.join(MARKER);
    let found = files::durable::read_unless_empty(&path)
        .while_doing(format_args!("read {}", path.display()))?;
    Ok(found.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

/// On a full disk a later start writes it: readers must not wait for that.
fn write_marker(engine: Engine, data: &Path) -> Outcome {
    if read_marker(data)?.is_some() {
        return Ok(());
    }
    let path = data.join(MARKER);
    match files::durable::replace(&path, format!("{}\n", engine.name()).as_bytes(), 0o600) {
        Err(error) if files::durable::is_full(&error) => {
            tracing::warn!(%error, "cannot write {} yet", path.display());
            Ok(())
        }
        written => written.while_doing(format_args!("write {}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_marker_that_a_full_disk_left_empty_is_written_again() {
        // What stands there, whether a start with the other engine is refused.
        for (text, is_refused) in [
            ("", false),
            ("\0\0\0\0", false),
            ("sqlite\n", true),
            ("?", true),
        ] {
            let data = tempfile::tempdir().unwrap();
            fs::write(data.path().join(MARKER), text).unwrap();
            assert_eq!(check_marker(Engine::Log, data.path()).is_err(), is_refused);
            write_marker(Engine::Log, data.path()).unwrap();
            let expected = if is_refused { text } else { "log\n" };
            let written = fs::read_to_string(data.path().join(MARKER)).unwrap();
            assert_eq!(written, expected, "{text:?}");
        }
    }
}
