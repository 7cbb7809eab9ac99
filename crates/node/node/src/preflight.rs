//! Predicts whether a start would fail, by running the startup checks. Changes nothing in the data directory, and
//! contacts no peer.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use files::data_directory::{ENGINE_MARKER, NODE_LOCK};
use futures_util::future::LocalBoxFuture;
use seglog::StoreError;
use seglog::seal::verify_keys;
use tempfile::TempDir;

use crate::error::{Result, StartError};
use crate::extra_ports::{ExtraPorts, RequestedPort};
use crate::listen::{BoundPort, ListenError};
use crate::plan::NodePlan;
use crate::port_plan::PortPlan;
use crate::storage;

/// The files from which the node's identity is read at startup.
const DATABASES: [&str; 4] = ["control.db", "control.db-wal", "hark.db", "hark.db-wal"];

/// A running node that will be stopped before the new one starts, and so will release its ports and the data directory.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "it holds only a closure")]
pub struct PreviousProcess<'a> {
    pub has_port: &'a dyn Fn(u16) -> bool,
}

/// Returns the error with which startup would fail, or the port warnings that it would log.
pub fn check<'a>(
    plan: &'a mut NodePlan,
    predecessor: Option<PreviousProcess<'a>>,
) -> LocalBoxFuture<'a, Result<Vec<String>>> {
    Box::pin(async move {
        let is_released = |port| predecessor.is_some_and(|it| (it.has_port)(port));
        let warnings = check_ports(plan, is_released).await?;
        let is_running = match check_unlocked(&plan.data) {
            Err(StartError::Store(StoreError::Locked(_))) if predecessor.is_some() => true,
            unlocked => unlocked.map(|()| false)?,
        };
        check_identity(plan, is_running).await?;
        check_store(plan)?;
        Ok(warnings)
    })
}

async fn check_ports(plan: &NodePlan, is_released: impl Fn(u16) -> bool) -> Result<Vec<String>> {
    let ports = PortPlan::resolve(plan).await?;
    // Keep both ports open, so that an extra port conflicts with them as it would at a real start.
    let _http = unless_released(ports.bind_http().and_then(BoundPort::listen), &is_released)?;
    let _peer = unless_released(ports.bind_peer().await, &is_released)?;
    let own = [plan.http.port(), ports.peer.port()];
    let mut extra = RequestedPort::all(plan);
    extra.retain(|it| own.contains(&it.bind.port()) || !is_released(it.bind.port()));
    Ok(ExtraPorts::open(extra, own).await.summary().warnings)
}

fn unless_released<T>(bound: Result<T>, is_released: impl Fn(u16) -> bool) -> Result<Option<T>> {
    match bound {
        Err(
            StartError::Listen {
                address,
                cause: ListenError::InUse,
                ..
            }
            | StartError::ListenAtEntry {
                address,
                cause: ListenError::InUse,
                ..
            },
        ) if is_released(address.port()) => Ok(None),
        bound => bound.map(Some),
    }
}

/// Fails if a process holds the lock of the data directory.
fn check_unlocked(data: &Path) -> Result {
    if data.join(NODE_LOCK).exists() {
        storage::lock(data).map(drop)
    } else {
        Ok(())
    }
}

/// Runs the startup checks of the node id on a copy of the databases. A copy is needed because opening the databases
/// writes to them, and a running node locks them.
async fn check_identity(plan: &mut NodePlan, is_running: bool) -> Result {
    if !control::SqliteStore::path_in(&plan.data).exists() {
        return plan.cluster.identify(&plan.data, None).map(drop);
    }
    let copy = match copy_databases(&plan.data) {
        Ok(copy) => copy,
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            let action = format!("copy the databases of {}", plan.data.display());
            return Err(StartError::during(action)(error));
        }
        // A real start needs no temporary directory, so a missing or full one must not fail the check.
        Err(_) => return check_without_databases(plan),
    };
    let state = match storage::load_control(plan, copy.path()).await {
        Ok(loaded) => loaded.observer(),
        // The node may have written to the database during the copy.
        Err(_) if is_running => return check_without_databases(plan),
        Err(error) => return Err(error),
    };
    plan.cluster.identify(&plan.data, Some(&state))?;
    if is_running {
        Ok(())
    } else {
        broker::bind(copy.path(), &state.claim()).map_err(StartError::BrokerDatabase)
    }
}

/// Fallback for when the member's id cannot be read from the databases: checks the certificate if the settings specify
/// the id.
fn check_without_databases(plan: &mut NodePlan) -> Result {
    let cluster = &mut plan.cluster;
    if cluster.wanted.is_some() && !cluster.is_id_tentative {
        cluster.identify(&plan.data, None).map(drop)
    } else {
        Ok(())
    }
}

fn copy_databases(data: &Path) -> io::Result<TempDir> {
    let copy = tempfile::tempdir()?;
    for name in DATABASES.iter().filter(|name| data.join(name).exists()) {
        // The copies keep their owner-only permissions.
        fs::copy(data.join(name), copy.path().join(name))?;
    }
    Ok(copy)
}

fn check_store(plan: &NodePlan) -> Result {
    if !plan.data.exists() {
        return Ok(());
    }
    storage::check_marker(plan.engine, &plan.data)?;
    let disk = storage::directory(&plan.data)?;
    let is_encrypted = verify_keys(&*disk, plan.sealer.as_deref())?;
    if plan.sealer.is_some() && !is_encrypted && plan.data.join(ENGINE_MARKER).exists() {
        return Err(StoreError::Key(format!(
            "--data {}: its records are not encrypted; start without the key",
            plan.data.display()
        ))
        .into());
    }
    Ok(())
}
