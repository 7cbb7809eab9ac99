//! The log engine: one shared journal, segments flushed behind it.
//!
//! Three steps carry every batch, each one function here, run by a thread each in [`LogStore`] and
//! in seeded order by the simulator:
//!
//! 1. [`Log::commit_step`]: what is queued becomes one group in the journal, one sync makes it
//!    durable, then it is readable and its `done`s are called.
//! 2. [`Log::flush_step`]: committed batches are written to their partitions' segments.
//! 3. [`Log::checkpoint_step`]: segments are synced, a checkpoint says what they hold, and the
//!    journal files that it covers are used again.
//!
//! A fourth, [`Log::make_journal_step`], makes the ring of journal files larger before it is too small.
//!
//! Locks, in the order in which they may be taken: `checkpointing`, `flushing`, `making`, `journal`, `queue`,
//! `partitions`, then one partition's state, then `garbage` or one segment's state. The first four
//! are held across disk I/O, and no reader and no `append` ever takes them.
//!
//! Where to start: `commit.rs`, `flush.rs`, `checkpoint.rs` are the steps; `recover.rs` is what a
//! start makes of what they left; `group.rs` and `stored.rs` say what the bytes mean.

mod backlog;
mod checkpoint;
mod close;
mod commit;
mod control;
mod end;
mod files;
mod flush;
mod full;
mod group;
mod index;
mod journal;
mod options;
mod partition;
mod poison;
mod queue;
mod read;
mod recover;
mod replace;
mod restore;
mod retain;
mod scan;
mod segment;
mod stats;
mod stored;
mod threads;
mod time;
mod waits;
mod wake;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use model::{Offset, PartitionId, Timestamp};
use parking_lot::{Mutex, RwLock};

use crate::{AppendError, Bounds, Disk, Health, ReadError, Sealer, StoreError};

use self::backlog::Backlog;
use self::checkpoint::Checkpointing;
use self::files::Files;
use self::flush::Flushing;
use self::journal::{Journal, Making};
use self::partition::Partition;
use self::poison::Poison;
use self::queue::Queue;
use self::retain::Garbage;
use self::waits::WaitCounts;
use self::wake::Wakes;

pub use options::LogOptions;
pub(crate) use read::from_here;
pub use stats::Stats;
pub use threads::LogStore;

/// What a step found to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// It did something; there may be more.
    Worked,
    /// There was nothing to do, or the log has stopped.
    Idle,
    /// There is something to do, but another step has to make room first, or the disk is full.
    Blocked,
}

/// The log without threads: its owner calls the steps. Errors poison it inside; see
/// [`Log::health`].
pub struct Log {
    disk: Arc<dyn Disk>,
    options: LogOptions,
    sealer: Option<Arc<Sealer>>,
    partitions: RwLock<BTreeMap<PartitionId, Arc<Partition>>>,
    queue: Mutex<Queue>,
    /// The next journal file, while it is being made.
    making: Mutex<Option<Making>>,
    journal: Mutex<Journal>,
    backlog: Mutex<Backlog>,
    flushing: Mutex<Flushing>,
    checkpointing: Mutex<Checkpointing>,
    garbage: Mutex<Garbage>,
    files: Files,
    /// Groups with a smaller sequence number are covered by the checkpoint.
    covered: AtomicU64,
    /// Changes are taken once a checkpoint covers the groups up to this one, which a start leaves out.
    begins_at: AtomicU64,
    poison: Poison,
    /// The reserve file is gone, and some of its space perhaps still free.
    reserve_given_up: AtomicBool,
    closed: AtomicBool,
    waits: WaitCounts,
    wakes: Wakes,
}

impl Log {
    /// Opens the log on a disk, makes an empty one if there is none, and brings it to the state in
    /// which every acknowledged change is there and the journal is empty.
    ///
    /// # Errors
    /// [`StoreError::Locked`], [`StoreError::Key`], [`StoreError::Damaged`] and
    /// [`StoreError::Format`] leave everything as it was found.
    pub fn open(
        disk: Arc<dyn Disk>,
        options: LogOptions,
        sealer: Option<Arc<Sealer>>,
    ) -> Result<Self, StoreError> {
        recover::open(disk, options.checked(), sealer)
    }

    /// The first batch that reaches `timestamp`; see [`crate::Store::find_time`].
    pub fn find_time(
        &self,
        partition: PartitionId,
        timestamp: Timestamp,
    ) -> Result<Option<Offset>, ReadError> {
        time::find(self, &*self.readable(partition)?, timestamp)
    }

    /// When records were stored, by the times of the segments' files; see [`crate::Store::written`].
    #[must_use]
    pub fn written(&self, partition: PartitionId) -> Vec<(Offset, Timestamp)> {
        let Some(known) = self.partition(partition) else {
            return Vec::new();
        };
        let segments: Vec<_> = known.state.lock().segments.values().cloned().collect();
        let written = segments.iter().filter_map(|segment| {
            let end = segment.extent().end;
            let file = self.files.get(segment).ok()?;
            Some((end, file.written_at().ok()?))
        });
        written.collect()
    }

    /// The first offset kept and the first not yet durable.
    pub fn bounds(&self, partition: PartitionId) -> Result<Bounds, ReadError> {
        Ok(self.readable(partition)?.state.lock().bounds())
    }

    /// Bytes of one partition in segments and in memory before them.
    pub fn size(&self, partition: PartitionId) -> Result<u64, ReadError> {
        Ok(self.readable(partition)?.state.lock().size())
    }

    /// Every partition that exists, in order.
    #[must_use]
    pub fn partitions(&self) -> Vec<PartitionId> {
        self.partitions.read().keys().copied().collect()
    }

    /// Whether appends are taken.
    #[must_use]
    pub fn health(&self) -> Health {
        if let Some(reason) = self.poison.reason() {
            return Health::Failed(reason);
        }
        match self.queue.lock().check_open() {
            Ok(()) => Health::Ok,
            Err(AppendError::Stopped(reason)) => Health::Failed(reason),
            Err(_) => Health::Full,
        }
    }

    /// Sequence of the first group that the checkpoint does not cover.
    fn covered(&self) -> u64 {
        self.covered.load(Ordering::Acquire)
    }

    /// Whether the journal may be written to.
    fn has_begun(&self) -> bool {
        self.covered() >= self.begins_at.load(Ordering::Acquire)
    }

    fn partition(&self, id: PartitionId) -> Option<Arc<Partition>> {
        self.partitions.read().get(&id).cloned()
    }

    fn readable(&self, id: PartitionId) -> Result<Arc<Partition>, ReadError> {
        self.partition(id).ok_or(ReadError::NoPartition)
    }

    /// Every partition, without holding the map.
    fn all_partitions(&self) -> Vec<Arc<Partition>> {
        self.partitions.read().values().cloned().collect()
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log")
            .field("disk", &self.disk)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
