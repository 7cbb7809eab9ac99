//! The log engine: a write-ahead journal shared by all partitions, and segments that are written later.
//!
//! Every batch passes through three steps. [`LogStore`] runs each step on its own thread, and the simulator calls them
//! in seeded order:
//!
//! 1. [`Log::commit_step`] writes the queued changes to the journal as one *group* and syncs it. Then the batches
//!    become readable and their `done` callbacks run.
//! 2. [`Log::flush_step`] writes committed batches to their partitions' segments, without syncing.
//! 3. [`Log::checkpoint_step`] syncs the segments and records their ends in a checkpoint. The journal files that the
//!    checkpoint covers can then be reused.
//!
//! Large appends bypass the journal: [`Log::in_place_step`] writes them *in place*, that is, straight into their
//! segments, while the commits of other partitions continue. The journal then records only the segment's new *extent*
//! (its valid length and end offset). Several threads run this step, each for another partition.
//!
//! The journal is a ring of reusable files. [`Log::make_journal_step`] preallocates the next file before it is needed.
//! A checkpoint *covers* a group if recovery no longer needs to replay that group.
//!
//! Lock order: `checkpointing`, `flushing`, `making`, `journal`, `backlog`, `queue`, `partitions`, one partition's
//! state, then `garbage` or one segment's state. The first four are held across disk I/O, so readers and `append` never take them.
//!
//! Start with the steps in `commit.rs`, `flush.rs` and `checkpoint.rs`. `recover.rs` is crash recovery; `group.rs` and
//! `stored.rs` define the formats.

mod backlog;
mod buffers;
mod checkpoint;
mod close;
mod commit;
mod control;
mod end;
mod files;
mod flush;
mod full;
mod group;
mod in_place;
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
mod trickle;
mod waits;
mod wake;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use model::{Offset, PartitionId, Timestamp};
use parking_lot::{Mutex, RwLock};
use sorted::SortedMap;

use crate::{AppendError, Bounds, Disk, Health, ReadError, Sealer, StoreError};

use self::backlog::Backlog;
use self::checkpoint::CheckpointState;
use self::files::SegmentFileCache;
use self::flush::FlushState;
use self::journal::{Journal, Preallocation};
use self::partition::Partition;
use self::poison::PoisonState;
use self::queue::Queue;
use self::retain::PendingDeletions;
use self::waits::WaitMeter;
use self::wake::WakeSignals;

pub use options::LogOptions;
pub(crate) use read::trim_leading_gap;
pub use stats::Stats;
pub use threads::LogStore;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepOutcome {
    /// The step did some work, and there may be more.
    Worked,
    /// There was nothing to do, or the log has stopped.
    Idle,
    /// Work is pending, but another step must free space first, or the disk is full.
    Blocked,
}

/// The log engine without threads: the owner calls the steps. An I/O error poisons the log; see [`Log::health`].
pub struct Log {
    disk: Arc<dyn Disk>,
    options: LogOptions,
    sealer: Option<Arc<Sealer>>,
    partitions: RwLock<SortedMap<PartitionId, Arc<Partition>>>,
    queue: Mutex<Queue>,
    /// The next journal file, while it is being preallocated.
    making: Mutex<Option<Preallocation>>,
    /// The latest result of [`Journal::is_file_ending`]. The preallocation step reads it here, because a busy commit
    /// step nearly always holds the journal lock.
    is_file_ending: AtomicBool,
    /// The disk's free space at the last flush. As it shrinks, segments roll earlier and preallocate less.
    free_bytes: AtomicU64,
    journal: Mutex<Journal>,
    backlog: Mutex<Backlog>,
    flushing: Mutex<FlushState>,
    /// Exclusive for a checkpoint, and shared by the in-place steps.
    checkpointing: RwLock<CheckpointState>,
    garbage: Mutex<PendingDeletions>,
    files: SegmentFileCache,
    /// The sequence number of the first journal group that the latest checkpoint does not cover.
    covered: AtomicU64,
    /// The sequence number of the first group to be written after recovery. The journal accepts no writes until
    /// `covered` reaches it, that is, until a checkpoint covers all recovered groups.
    begins_at: AtomicU64,
    /// True after the first large append. From then on, checkpoints use the format version that lets the journal record
    /// writes in place (extent entries).
    wants_extents: AtomicBool,
    poison: PoisonState,
    /// True after the reserve file (see `full.rs`) was deleted. Some of the space that it released may still be free.
    reserve_released: AtomicBool,
    closed: AtomicBool,
    waits: WaitMeter,
    wakes: WakeSignals,
}

impl Log {
    /// Opens or creates the log and recovers it. Afterwards every acknowledged change is present. The journal is then
    /// empty, unless the disk is too full to flush it.
    ///
    /// # Errors
    /// [`StoreError::Locked`], [`StoreError::Key`] and [`StoreError::Format`] leave the directory unchanged. So does
    /// [`StoreError::Damaged`], unless the damage shows only during the replay of the journal. By then the segments may
    /// have been truncated to their durable ends.
    pub fn open(
        disk: Arc<dyn Disk>,
        options: LogOptions,
        sealer: Option<Arc<Sealer>>,
    ) -> Result<Self, StoreError> {
        recover::open(disk, options.checked(), sealer)
    }

    pub fn find_time(
        &self,
        partition: PartitionId,
        timestamp: Timestamp,
    ) -> Result<Option<Offset>, ReadError> {
        time::find(self, &*self.readable(partition)?, timestamp)
    }

    /// Implements [`crate::Store::written`] with the modification times of the segment files.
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

    pub fn bounds(&self, partition: PartitionId) -> Result<Bounds, ReadError> {
        Ok(self.readable(partition)?.state.lock().bounds())
    }

    pub fn size(&self, partition: PartitionId) -> Result<u64, ReadError> {
        Ok(self.readable(partition)?.state.lock().retained_size())
    }

    pub fn partitions(&self) -> Vec<PartitionId> {
        self.partitions.read().keys().copied().collect()
    }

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

    fn covered(&self) -> u64 {
        self.covered.load(Ordering::Acquire)
    }

    /// Returns true once the journal accepts writes after recovery; see `begins_at`.
    fn has_begun(&self) -> bool {
        self.covered() >= self.begins_at.load(Ordering::Acquire)
    }

    fn partition(&self, id: PartitionId) -> Option<Arc<Partition>> {
        self.partitions.read().get(&id).cloned()
    }

    fn readable(&self, id: PartitionId) -> Result<Arc<Partition>, ReadError> {
        self.partition(id).ok_or(ReadError::NoPartition)
    }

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
