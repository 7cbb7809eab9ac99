//! Simulated control plane disks, with a decoded mirror of their contents for the checkers.

use std::sync::Arc;
use std::time::Duration;

use control::testing::MemoryDisk;
use control::{BoxFuture, Change, Key, SavedState, Store, StoreError};
use model::BootId;
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::time::Instant;

use super::bytes::{self, Origin, Payload, Vote};

#[derive(Debug, Clone)]
pub(super) struct ControlPlaneDisk {
    pub(super) disk: MemoryDisk,
    pub(super) record: Arc<Mutex<Record>>,
    /// Every boot on this disk or on the disk that it was copied from.
    pub(super) ancestors: Vec<BootId>,
}

/// The decoded durable contents of a disk.
#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) vote: Option<Vote>,
    pub(super) log: SortedMap<u64, (Origin, Payload)>,
    /// The last index that was purged or is covered by a snapshot.
    pub(super) covered: Option<u64>,
    /// Committed entries that were purged. Kept because an entry can be appended and purged between two checks.
    gone: SortedMap<u64, (Origin, Payload)>,
    /// The last time that each index was truncated because of a conflict with a newer leader.
    truncated: SortedMap<u64, Instant>,
    identity: Vec<u8>,
}

impl ControlPlaneDisk {
    pub(super) fn new(sync: Duration) -> Self {
        let disk = MemoryDisk::new();
        disk.set_sync_time(sync);
        Self {
            disk,
            record: Arc::default(),
            ancestors: Vec::new(),
        }
    }

    pub(super) fn open(&self) -> Arc<dyn Store> {
        let inner = self.disk.open();
        self.read_again();
        Arc::new(MirroringStore {
            inner,
            record: Arc::clone(&self.record),
        })
    }

    pub(super) fn crash(&self, keep_pending: bool) {
        self.disk.crash(keep_pending);
        self.read_again();
    }

    fn read_again(&self) {
        let mut record = self.record.lock();
        let gone = std::mem::take(&mut record.gone);
        *record = Record {
            gone,
            ..Record::of(self.disk.saved())
        };
    }

    pub(super) fn copy(&self, sync: Duration) -> Self {
        let disk = self.disk.copy();
        disk.set_sync_time(sync);
        let record = Record::of(disk.saved());
        Self {
            disk,
            record: Arc::new(Mutex::new(record)),
            ancestors: self.ancestors.clone(),
        }
    }
}

impl Record {
    fn of(saved: SavedState) -> Self {
        let mut record = Self::default();
        let values = saved
            .values
            .into_iter()
            .map(|(key, value)| Change::Put(key, value));
        let entries = saved
            .log
            .into_iter()
            .map(|(index, entry)| Change::Append(index, entry));
        values
            .chain(entries)
            .for_each(|change| record.apply(&change));
        record
    }

    fn apply(&mut self, change: &Change) {
        match change {
            Change::Put(Key::Vote, value) => self.vote = bytes::vote(value),
            Change::Put(Key::Purged, value) => {
                self.covered = self.covered.max(bytes::purged(value));
            }
            Change::Put(Key::Snapshot, value) => {
                self.covered = self.covered.max(bytes::snapshot_end(value));
            }
            Change::Put(Key::Identity, value) => self.identity.clone_from(value),
            Change::Put(Key::Committed, _) | Change::Remove(_) => {}
            Change::Append(index, value) => {
                if let Some(entry) = bytes::entry(value) {
                    self.log.insert(*index, entry);
                }
            }
            Change::TruncateFrom(index) => {
                let now = Instant::now();
                let truncated = self.log.split_off(index).into_keys();
                self.truncated.extend(truncated.map(|index| (index, now)));
            }
            Change::PurgeTo(index) => self.purge(*index),
            Change::Erase => {}
        }
    }

    /// Purges entries up to `index`. If the log ends before `index`, a leader's snapshot is replacing it, so the purged
    /// entries may be uncommitted and are not kept.
    fn purge(&mut self, index: u64) {
        let rest = self.log.split_off(&(index + 1));
        let purged = std::mem::replace(&mut self.log, rest);
        if purged.contains_key(&index) {
            self.gone.extend(purged);
        }
    }

    /// Returns the entry at `index`, including committed entries that were purged.
    pub(super) fn entry(&self, index: u64) -> Option<&(Origin, Payload)> {
        self.log.get(&index).or_else(|| self.gone.get(&index))
    }

    /// Returns whether the stored identity lists `boot` as attempted or confirmed.
    pub(super) fn knows(&self, boot: BootId) -> bool {
        self.identity
            .windows(16)
            .any(|bytes| bytes == boot.as_bytes())
    }

    /// Returns whether the disk covers `index` now or did so at any time after `since`.
    pub(super) fn has_reached(&self, index: u64, since: Instant) -> bool {
        let truncated = self.truncated.get(&index);
        self.reaches(index) || truncated.is_some_and(|at| *at >= since)
    }

    /// Returns whether the log or a snapshot covers `index`.
    pub(super) fn reaches(&self, index: u64) -> bool {
        self.covered.is_some_and(|covered| covered >= index) || self.log.contains_key(&index)
    }
}

#[derive(Debug)]
struct MirroringStore {
    inner: Arc<dyn Store>,
    record: Arc<Mutex<Record>>,
}

impl Store for MirroringStore {
    fn load(&self) -> BoxFuture<'_, Result<SavedState, StoreError>> {
        self.inner.load()
    }

    fn commit(&self, changes: Vec<Change>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            self.inner.commit(changes.clone()).await?;
            let mut record = self.record.lock();
            changes.iter().for_each(|change| record.apply(change));
            Ok(())
        })
    }
}
