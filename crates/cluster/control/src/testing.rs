//! Support for tests, the simulator and the fuzzer: an in-memory disk with fault injection, and codec entry points.

mod pause;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::codec::{seal, unseal};
use crate::identity::Identity;
use crate::rpc::{Request, Response};
use crate::snapshot::{decode_contents, encode_contents};
use crate::{BoxFuture, Change, SavedState, Store, StoreError};

pub use pause::PauseSwitch;

/// An in-memory disk that outlives simulated processes. Clones share the contents.
#[derive(Debug, Clone, Default)]
pub struct MemoryDisk(Arc<Mutex<Disk>>);

#[derive(Debug, Default)]
struct Disk {
    synced: SavedState,
    /// The transaction being synced. Transactions are atomic, so a power failure keeps all of it or none.
    pending: Option<Vec<Change>>,
    /// A generation counter that invalidates the stores of earlier processes.
    openings: u64,
    sync_takes: Duration,
    failure: Option<String>,
    is_full: bool,
    /// The number of commits that may still succeed, if limited.
    good_commits: Option<u64>,
    commits: u64,
}

impl MemoryDisk {
    pub fn new() -> Self {
        Self::default()
    }

    /// Opens the disk for a new process. Stores opened earlier fail from now on.
    pub fn open(&self) -> Arc<dyn Store> {
        let mut disk = self.0.lock();
        disk.openings += 1;
        disk.pending = None;
        Arc::new(MemoryStore {
            disk: self.clone(),
            opening: disk.openings,
        })
    }

    pub fn set_sync_time(&self, sync_takes: Duration) {
        self.0.lock().sync_takes = sync_takes;
    }

    /// Simulates a power failure. The pending transaction survives only if `keep_pending` is set. Open stores fail from
    /// now on.
    pub fn crash(&self, keep_pending: bool) {
        let mut disk = self.0.lock();
        disk.openings += 1;
        let pending = disk.pending.take().filter(|_| keep_pending);
        for change in pending.into_iter().flatten() {
            disk.synced.apply(change);
        }
    }

    pub fn fail(&self, why: &str) {
        self.0.lock().failure = Some(why.to_owned());
    }

    pub fn fail_after(&self, commits: u64) {
        self.0.lock().good_commits = Some(commits);
    }

    pub fn set_full(&self, is_full: bool) {
        self.0.lock().is_full = is_full;
    }

    pub fn heal(&self) {
        let mut disk = self.0.lock();
        disk.failure = None;
        disk.good_commits = None;
    }

    pub fn saved(&self) -> SavedState {
        self.0.lock().synced.clone()
    }

    pub fn commits(&self) -> u64 {
        self.0.lock().commits
    }

    /// Returns an independent disk with the same contents, like a copied data directory.
    pub fn copy(&self) -> Self {
        let copy = Self::new();
        copy.0.lock().synced = self.saved();
        copy
    }
}

#[derive(Debug)]
struct MemoryStore {
    disk: MemoryDisk,
    opening: u64,
}

impl MemoryStore {
    fn check(&self) -> Result<(), StoreError> {
        let disk = self.disk.0.lock();
        match &disk.failure {
            Some(why) => Err(StoreError::Failed(why.clone())),
            None if disk.openings != self.opening => {
                Err(StoreError::Failed("the process has ended".to_owned()))
            }
            None => Ok(()),
        }
    }
}

impl Disk {
    fn use_up_commit(&mut self) -> Result<(), StoreError> {
        match &mut self.good_commits {
            Some(0) => Err(StoreError::Failed("the disk is used up".to_owned())),
            Some(left) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }
}

impl Store for MemoryStore {
    fn load(&self) -> BoxFuture<'_, Result<SavedState, StoreError>> {
        Box::pin(async {
            self.check()?;
            Ok(self.disk.saved())
        })
    }

    fn commit(&self, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async {
            self.check()?;
            let sync_takes = {
                let mut disk = self.disk.0.lock();
                if disk.is_full {
                    return Err(StoreError::Full);
                }
                disk.pending = Some(changes);
                disk.sync_takes
            };
            if !sync_takes.is_zero() {
                tokio::time::sleep(sync_takes).await;
            }
            self.check()?;
            let mut disk = self.disk.0.lock();
            disk.use_up_commit()?;
            for change in disk.pending.take().into_iter().flatten() {
                disk.synced.apply(change);
            }
            disk.commits += 1;
            Ok(())
        })
    }
}

/// Decodes and re-encodes a request. Returns `None` if the bytes are invalid.
pub fn reread_request(bytes: Bytes) -> Option<Bytes> {
    Some(Request::decode(bytes).ok()?.encode())
}

pub fn reread_response(bytes: Bytes) -> Option<Bytes> {
    Some(Response::decode(bytes).ok()?.encode())
}

pub fn reread_snapshot(contents: Bytes) -> Option<Bytes> {
    let (catalog, dedup) = decode_contents(contents).ok()?;
    Some(encode_contents(&catalog, &dedup))
}

/// Decodes and re-encodes a stored identity, without its checksum.
pub fn reread_identity(bytes: Bytes) -> Option<Bytes> {
    let identity = Identity::decode(seal(bytes.into())).ok()?;
    unseal(identity.encode()).ok()
}
