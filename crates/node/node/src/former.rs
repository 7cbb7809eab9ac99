//! Handles the old data of an edge node that rejoins its cluster after the cluster was restored from a backup.
//!
//! If the restored cluster has new ids for its nodes and topics, the edge node moves its data into a subdirectory (the
//! *former data*), and joins as a new node. It then uploads the records that the backup lacks, and deletes the old
//! data. If the restored cluster has kept its ids, the node instead keeps its data in place, and only uploads the
//! records that the hubs have lost.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use broker::{Broker, FormerClusterData};
use control::StoppedNode;
use files::data_directory::ENGINE_MARKER;
use model::ClusterId;
use seglog::Sealer;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

use crate::error::{Result, StartError};
use crate::join::ClusterJoin;
use crate::plan::NodePlan;
use crate::storage;

const PREFIX: &str = "former-";
/// The suffix of a directory of former data while files are being moved into it.
const FILLING: &str = "filling";
/// The suffix of a directory of former data that has been uploaded and is being deleted.
const UPLOADED: &str = "uploaded";
/// An empty marker file that exists until the node has uploaded the records that its hubs have lost.
const REJOINED: &str = "REJOINED";
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The name prefixes of the files that hold a node's identity and records. Other files may belong to the operator, and are
/// not moved.
const STATE_FILES: [&str; 12] = [
    "control.db",
    "hark.db",
    "hark-log.",
    ENGINE_MARKER,
    "KEY_CHECK",
    "ORIGINAL",
    REJOINED,
    "signing.key",
    "checkpoint",
    "journal",
    "partitions",
    "reserve",
];

/// Moves the state of a stopped member of `cluster` into a subdirectory. The caller holds the directory's lock.
pub fn set_aside(data: &Path, cluster: ClusterId) -> io::Result<()> {
    begin_setting_aside(data, cluster)?;
    finish_moves(data)
}

/// Marks a stopped edge node, so that after its next start it uploads the records that its hubs have lost. The caller
/// holds the directory's lock.
pub fn mark_rejoined(data: &Path) -> io::Result<()> {
    files::durable::replace(&data.join(REJOINED), &[], 0o600)
}

pub(crate) fn has_rejoined(data: &Path) -> bool {
    data.join(REJOINED).exists()
}

/// Returns an error if the node has rejoined with its data, but the restored hubs do not know the node. Otherwise never
/// completes.
///
/// The node's slot (the partition number of its logs in gossip topics) may now belong to another node, so the next
/// start moves the data into a subdirectory.
pub(crate) async fn until_forgotten(data: &Path, join: &ClusterJoin) -> StartError {
    let member = join.control.identity().member;
    match member.filter(|_| has_rejoined(data)) {
        Some(member) if !join.is_known().await => match begin_setting_aside(data, member.cluster) {
            Ok(()) => StartError::Forgotten,
            Err(error) => StartError::during("set the node's data aside")(error),
        },
        _ => std::future::pending().await,
    }
}

fn begin_setting_aside(data: &Path, cluster: ClusterId) -> io::Result<()> {
    fs::create_dir(data.join(format!("{PREFIX}{cluster}.{FILLING}")))?;
    sync(data)
}

/// Completes the steps that a crash has interrupted. Must precede any other use of the directory.
pub(crate) fn finish_moves(data: &Path) -> io::Result<()> {
    for former in entries(data, &[PREFIX])? {
        if former.extension().is_some_and(|it| it == UPLOADED) {
            fs::remove_dir_all(&former)?;
        } else if former.extension().is_some_and(|it| it == FILLING) {
            for file in entries(data, &STATE_FILES)? {
                fs::rename(&file, former.join(file.file_name().unwrap_or_default()))?;
            }
            sync(&former)?;
            sync(data)?;
            fs::rename(&former, former.with_extension(""))?;
            sync(data)?;
        }
    }
    Ok(())
}

/// Starts the task that uploads and deletes all former data of the node.
pub(crate) fn spawn_upload(tasks: &mut JoinSet<()>, plan: &NodePlan, broker: &Broker) {
    let data = plan.data.clone();
    let sealer = plan.sealer.clone();
    tasks.spawn(upload(data, sealer, broker.clone()));
}

async fn upload(data: PathBuf, sealer: Option<Arc<Sealer>>, broker: Broker) {
    let marker = data.join(REJOINED);
    if marker.exists() {
        broker.upload_lost().await;
        if let Err(error) = fs::remove_file(marker) {
            tracing::debug!(%error, "could not delete the file {REJOINED}; the next start compares the logs again");
        }
    }
    for former in entries(&data, &[PREFIX]).unwrap_or_default() {
        while let Err(error) = upload_one(&former, sealer.clone(), &broker).await {
            let directory = former.display();
            tracing::error!(%directory, %error, "could not upload the messages from before the restore; they are kept, and the node retries");
            sleep(RETRY_INTERVAL).await;
        }
    }
}

async fn upload_one(former: &Path, sealer: Option<Arc<Sealer>>, broker: &Broker) -> Result {
    let directory = former.to_owned();
    let open = move || {
        let control = control::SqliteStore::open(&control::SqliteStore::path_in(&directory));
        let store = storage::open_stopped(&directory, storage::directory(&directory)?, sealer)?;
        Ok::<_, StartError>((control.map_err(StartError::control)?, store))
    };
    let opened = spawn_blocking(open).await;
    let (control, store) = opened.map_err(StartError::during("open the former data"))??;

    let stopped = StoppedNode::read(Arc::new(control))
        .await
        .map_err(io::Error::other)
        .map_err(StartError::during("read the former catalog"))?;
    let node = FormerClusterData {
        id: stopped.member().raft_id.node(),
        catalog: Arc::clone(stopped.catalog()),
        directory: former.to_owned(),
        store: Arc::clone(&store),
    };
    drop(stopped);
    let uploaded = broker.upload_former(node).await;

    let former = former.to_owned();
    let finish = move || {
        store.close();
        uploaded.map_err(io::Error::other)?;
        let done = former.with_extension(UPLOADED);
        fs::rename(&former, &done)?;
        fs::remove_dir_all(done)
    };
    spawn_blocking(finish)
        .await
        .map_err(io::Error::other)
        .flatten()
        .map_err(StartError::during("upload the former data"))
}

fn entries(directory: &Path, prefixes: &[&str]) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        if prefixes
            .iter()
            .any(|it| name.to_string_lossy().starts_with(it))
        {
            found.push(entry.path());
        }
    }
    Ok(found)
}

fn sync(directory: &Path) -> io::Result<()> {
    fs::File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_move_is_completed_and_leaves_other_files() {
        let data = tempfile::tempdir().unwrap();
        let path = |name: &str| data.path().join(name);
        for directory in ["former-1.filling", "former-0.uploaded", "partitions"] {
            fs::create_dir(path(directory)).unwrap();
        }
        for file in [
            "former-1.filling/control.db",
            "hark.db",
            "hark.db-wal",
            "node.pem",
        ] {
            fs::write(path(file), "").unwrap();
        }
        finish_moves(data.path()).unwrap();
        let count = |directory: &Path| entries(directory, &[""]).unwrap().len();
        assert_eq!((count(data.path()), count(&path("former-1"))), (2, 4));
        assert!(path("node.pem").exists());
    }
}
