//! Detects that a whole cluster has been started from copies of its data directories.
//!
//! The cluster refuses a single node that starts from an outdated copy. But if all directories are rolled back
//! together, no node knows of the later history, and leaders would assign offsets that readers have already passed. To
//! detect this, each directory records the creation time of its `hark.db`, which changes when the file is copied. A
//! node that runs on a copy acknowledges nothing in leader mode until a voter confirms that the history is current, as
//! it is after a move to another disk. If no voter can confirm that, the node marks the cluster as rolled back.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use broker_api::environment::RaftRole;
use broker_partitions::blocking::unblock;
use broker_remote::version::VERSION_OF_BACKUPS;
use catalog::{Command, Rollback};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use model::Incarnation;
use tokio::time::sleep;

use crate::Backups;

const MARKER: &str = "ORIGINAL";
const DATABASE: &str = "hark.db";
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The number of times that voters who do not answer are asked. Their brokers may still be opening.
const ROUNDS: usize = 10;
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone)]
pub struct DataDirectory(PathBuf);

impl DataDirectory {
    /// Returns the directory, and whether it is a copy. A directory without the `MARKER` file counts as an original,
    /// and gets that file. Blocks on the disk.
    pub fn open(path: &Path) -> (Self, bool) {
        let directory = Self(path.to_owned());
        let recorded = files::durable::read_unless_empty(&path.join(MARKER))
            .ok()
            .flatten();
        let is_copy = recorded
            .as_ref()
            .zip(directory.birth())
            .is_some_and(|(then, now)| *then != now.as_bytes());
        if recorded.is_none() {
            directory.mark_original();
        }
        (directory, is_copy)
    }

    /// Returns the time at which the database's file was created, if the file system records that.
    fn birth(&self) -> Option<String> {
        let file = std::fs::metadata(self.0.join(DATABASE)).ok()?;
        let created = file.created().ok()?.duration_since(UNIX_EPOCH).ok()?;
        Some(format!("{}\n", created.as_nanos()))
    }

    /// Writes the creation time of `hark.db` to the [`MARKER`] file. Blocks on the disk.
    ///
    /// A full disk must not stop the node, so a failure is only logged, and the next start tries again.
    fn mark_original(&self) {
        let write =
            |birth: String| files::durable::replace(&self.0.join(MARKER), birth.as_bytes(), 0o600);
        let written: io::Result<()> = self.birth().map_or(Ok(()), write);
        if let Err(error) = written {
            tracing::debug!(%error, "could not write the file {MARKER}");
        }
    }
}

impl Backups {
    /// If the data directory is a copy, finds out whether it was only moved or the whole cluster was rolled back. Then
    /// lets the node acknowledge writes.
    pub async fn check_copy(self: Arc<Self>) {
        if self.is_current() {
            return;
        }
        let registration = &self.node.registration;
        while registration.check_boot().is_err() || !self.settle().await {
            sleep(RETRY_INTERVAL).await;
        }
        let directory = self.directory.clone();
        let _ = unblock(move || directory.mark_original()).await;
        registration
            .is_copy_unchecked
            .store(false, Ordering::SeqCst);
    }

    pub(crate) fn is_current(&self) -> bool {
        let registration = &self.node.registration;
        !registration.is_copy_unchecked.load(Ordering::SeqCst)
    }

    /// Marks the cluster as rolled back, unless this is an edge node or another voter's data is known to be current.
    /// Returns false if the call must be retried.
    async fn settle(&self) -> bool {
        if !self.node.cluster.is_edge() && !self.is_confirmed().await {
            let node = self.node.id();
            let at = self.node.time();
            let present = self
                .node
                .catalog()
                .node(node)
                .map_or(0, |it| it.incarnation.0);
            let incarnation = Incarnation(present.saturating_sub(1));
            let command = Command::MarkRolledBack(Rollback {
                at,
                node,
                incarnation,
            });

            let raised = self.remote.require_version(VERSION_OF_BACKUPS);
            if raised.await.is_err() {
                return false;
            }
            let marked = self.node.propose_within(PROPOSE_TIMEOUT, command);
            if marked.await.is_err() {
                return false;
            }

            tracing::warn!(
                "the cluster runs on copies of its data directories, which may lack later messages; offsets in leader mode \
                 jump at the next publish, so that no reader skips a new message"
            );
        }

        let Ok(catalog) = self.node.cluster.fresh().await else {
            return false;
        };
        self.topics.shared.rollback.set(catalog.rolled_back_at());
        true
    }

    /// Returns true if another voter reports that its data directory is current, and not a rolled-back copy.
    async fn is_confirmed(&self) -> bool {
        for _ in 0..ROUNDS {
            let nodes = self.node.cluster.overview().nodes.into_iter();
            let voters = nodes.filter(|it| it.role == RaftRole::Voter && it.id != self.node.id());
            let mut answers =
                FuturesUnordered::from_iter(voters.map(|it| self.is_current_at(it.id)));
            let mut is_decided = answers.is_empty();
            while let Some(answer) = answers.next().await {
                if answer == Some(true) {
                    return true;
                }
                is_decided |= answer.is_some();
            }
            if is_decided {
                break;
            }
            sleep(RETRY_INTERVAL).await;
        }
        false
    }
}
