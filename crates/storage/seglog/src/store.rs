//! The contract of a storage engine.

use std::fmt;
use std::io;
use std::ops::Range;
use std::time::Duration;

use model::{Offset, PartitionId, Timestamp};
use sorted::SortedMap;
use thiserror::Error;
use wire::Batch;

use crate::DiskSpace;

/// The callback that reports whether an appended batch became durable.
///
/// It runs on the engine's thread, so it must not block or call the store.
pub type AppendDone = Box<dyn FnOnce(Result<(), AppendError>) + Send>;

/// A storage engine, which stores partitions of batches and acknowledges them once they are durable.
///
/// Every implementation gives these guarantees, which the conformance suite checks:
/// - `done(Ok)` means that the batch survives a power cut. The callbacks of one partition run in order, but those of
///   other partitions may overtake them.
/// - A batch is readable from the moment that `done(Ok)` is called, and never before it is durable.
/// - If one append fails, all queued appends of all partitions fail too, and their callbacks return before another
///   append is accepted. So a caller can safely roll back its next offset inside `done`.
/// - A failed write or sync poisons the store: all further appends fail, but reads still work.
/// - On a full disk, appends fail with [`AppendError::Full`] and reads still work. The store recovers automatically
///   once there is space. Metadata changes are accepted for as long as they fit, because deletions release space.
pub trait Store: Appender + Reader + fmt::Debug + Send + Sync + 'static {
    /// Creates these partitions durably. For an existing partition, only updates the settings.
    fn create_partitions(
        &self,
        partitions: &[PartitionId],
        settings: PartitionSettings,
    ) -> Result<(), StoreError>;

    /// Permanently removes these partitions and their records. Unknown partitions are ignored.
    fn drop_partitions(&self, partitions: &[PartitionId]) -> Result<(), StoreError>;

    fn partitions(&self) -> Vec<PartitionId>;

    fn bounds(&self, partition: PartitionId) -> Result<Bounds, ReadError>;

    /// Returns the offset of the first batch with a record at or after `timestamp`, or `None` if there is none.
    fn find_time(
        &self,
        partition: PartitionId,
        timestamp: Timestamp,
    ) -> Result<Option<Offset>, ReadError>;

    /// Durably advances the log start offset to `before`. Reads below it are then out of range. If `before` is inside a
    /// batch, that batch stays whole on disk. Fails if `before` is past the end.
    fn delete_before(&self, partition: PartitionId, before: Offset) -> Result<Bounds, StoreError>;

    /// Durably truncates a partition to `end`. If `end` is outside its bounds, the partition becomes empty and starts
    /// at `end`.
    ///
    /// `end` must not be inside a batch, and no append to the partition may be in flight. After an error, retry with
    /// the same `end`; until that succeeds, appends to the partition may be rejected.
    fn set_end(&self, partition: PartitionId, end: Offset) -> Result<Bounds, StoreError>;

    /// Returns the offsets that must be fetched from another replica to repair the corruption that a read found at
    /// `at`.
    fn damage_around(&self, partition: PartitionId, at: Offset)
    -> Result<Range<Offset>, ReadError>;

    /// Durably overwrites damaged data with batches from another replica. The batches must begin at the start of the
    /// range that [`Store::damage_around`] returns.
    fn restore(&self, partition: PartitionId, batches: Vec<Batch>) -> Result<(), StoreError>;

    /// Returns the offset ranges of a partition that receive no more appends and can be compacted, in order. In the log
    /// engine, these are the rolled segments.
    fn finished(&self, partition: PartitionId) -> Result<Vec<CompactionUnit>, ReadError> {
        let _ = partition;
        Ok(Vec::new())
    }

    /// Atomically replaces one or more consecutive ranges from [`Store::finished`] with compacted batches, which must
    /// cover exactly the same offsets.
    fn replace(
        &self,
        partition: PartitionId,
        offsets: Range<Offset>,
        batches: &mut dyn Iterator<Item = Result<Batch, ReadError>>,
    ) -> Result<(), StoreError> {
        let _ = (partition, batches);
        let message = format!(
            "there is no finished part {}..{}",
            offsets.start, offsets.end
        );
        Err(StoreError::Invalid(message))
    }

    /// Applies retention: by time according to `ages`, and by size according to each partition's settings. The log
    /// engine removes only whole segments.
    fn retain(&self, ages: &SortedMap<PartitionId, RetentionCutoff>) -> Result<(), StoreError>;

    /// Estimates when records were stored, for records whose age the broker has not tracked. Each (offset, time) pair
    /// means that all records before the offset existed at that time. Returns an empty list if the engine cannot
    /// estimate this.
    fn written(&self, partition: PartitionId) -> Vec<(Offset, Timestamp)> {
        let _ = partition;
        Vec::new()
    }

    /// Returns the stored size of a partition's records. It is an estimate if the start offset lies inside a segment.
    fn size(&self, partition: PartitionId) -> Result<u64, ReadError>;

    /// Returns the engine's name, `log` or `sqlite`.
    fn name(&self) -> &'static str {
        "log"
    }

    fn health(&self) -> Health;
    /// Returns the disk usage, or `None` if it is unknown. May block on the disk.
    fn space(&self) -> Option<DiskSpace> {
        None
    }

    /// Returns the size of the batches that are durable but not yet flushed, and so will still need disk space.
    fn unflushed_bytes(&self) -> u64 {
        0
    }

    /// Returns the time that appends have spent waiting since the store was opened.
    fn waits(&self) -> AppendWaits {
        AppendWaits::default()
    }

    /// Completes the queued changes and shuts down cleanly. Later changes are rejected.
    fn close(&self);
}

pub trait Appender {
    /// Queues a batch and returns immediately. If this returns `Ok`, `done` is always called later.
    ///
    /// The batch's base offset must equal the partition's end offset, counting queued batches. It may instead skip
    /// ahead to a later [epoch boundary](Offset::begins_epoch), a multiple of 2²². The skipped offsets are never used.
    fn append(
        &self,
        partition: PartitionId,
        batch: Batch,
        done: AppendDone,
    ) -> Result<(), AppendError>;

    /// Like [`Self::append`], for a batch that is unlikely to be read soon, such as a follower's. The store need not keep
    /// it in the page cache.
    fn append_uncached(
        &self,
        partition: PartitionId,
        batch: Batch,
        done: AppendDone,
    ) -> Result<(), AppendError> {
        self.append(partition, batch, done)
    }
}

pub trait Reader {
    /// Reads whole batches, starting with the batch that contains `from`, or with the next batch if none does. Returns
    /// about `max_bytes`, and always at least one batch unless `from` is the end offset. All checksums are verified.
    fn read(
        &self,
        partition: PartitionId,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Vec<Batch>, ReadError>;
}

/// Returns true if a batch with base offset `base` may be appended to a partition that ends at `end`.
pub(crate) const fn follows(base: Offset, end: Offset) -> bool {
    base.get() == end.get() || base.get() > end.get() && base.begins_epoch()
}

/// The offsets that a partition holds: `start..end`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    pub start: Offset,
    /// The offset after the last durable record.
    pub end: Offset,
}

/// The time that appends have spent waiting, by cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AppendWaits {
    /// Writing and syncing a group commit, or appends that bypass the journal.
    pub disk: WaitStats,
    /// Waiting for a full flush backlog to shrink.
    pub flushing: WaitStats,
    /// Waiting for a free journal file.
    pub journal: WaitStats,
    /// Waiting for space on a full disk.
    pub space: WaitStats,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WaitStats {
    pub count: u64,
    pub total: Duration,
    pub longest: Duration,
}

impl WaitStats {
    pub(crate) fn note(&mut self, took: Duration) {
        self.count += 1;
        self.total += took;
        self.longest = self.longest.max(took);
    }
}

/// The cutoff offsets for a partition's time-based retention. The caller computes them, because the engine cannot know
/// which clock to trust.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RetentionCutoff {
    /// Records before this offset have expired.
    pub too_old: Offset,
    /// The active segment is rolled if it starts before this offset, so that retention can remove its oldest records
    /// soon after they expire.
    pub ending: Offset,
    /// True if retention by size must not remove records.
    pub ignores_size: bool,
    /// The offset from which retention by size must keep all records.
    pub kept_from: Option<Offset>,
}

/// A range of a partition that receives no more appends: the unit of compaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CompactionUnit {
    pub offsets: Range<Offset>,
    pub bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionSettings {
    pub segment_bytes: u64,
    pub retention: Option<Duration>,
    pub retention_bytes: Option<u64>,
}

impl PartitionSettings {
    /// A segment holds at most the retention size divided by this constant.
    const SEGMENT_SHARE: u64 = 4;
    /// The lower bound on a segment size that is derived from the retention size. It avoids many tiny files when the
    /// retention size is small.
    const SEGMENT_SHARE_BYTES_MIN: u64 = 1 << 20;

    /// Returns the size at which a segment rolls. Retention removes only whole segments, so they must be small relative
    /// to [`Self::retention_bytes`].
    pub fn segment_bytes_max(&self) -> u64 {
        let share = self.retention_bytes.map_or(u64::MAX, |bytes| {
            Self::SEGMENT_SHARE_BYTES_MIN.max(bytes / Self::SEGMENT_SHARE)
        });
        self.segment_bytes.min(share)
    }
}

impl Default for PartitionSettings {
    fn default() -> Self {
        Self {
            segment_bytes: model::limits::SEGMENT_BYTES_DEFAULT,
            retention: None,
            retention_bytes: None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    Ok,
    /// The disk is full. The store recovers once there is space.
    Full,
    /// A write or sync failed, or the store was closed. Only a restart helps.
    Failed(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AppendError {
    #[error("no such partition")]
    NoPartition,
    /// The batch's base offset does not match the partition's end offset, which is a bug in the caller. The log engine
    /// also returns this while a [`Store::set_end`] is unfinished.
    #[error("the batch starts at {given}, the partition ends at {expected}")]
    OutOfOrder { expected: Offset, given: Offset },
    /// The batch exceeds what the engine's configuration can store.
    #[error("the batch takes {bytes} bytes, at most {bytes_max} can be stored")]
    TooLarge { bytes: usize, bytes_max: usize },
    #[error("the disk is full")]
    Full,
    /// The store is poisoned or closed.
    #[error("the store has stopped: {0}")]
    Stopped(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ReadError {
    #[error("no such partition")]
    NoPartition,
    #[error("offset {wanted} is outside {start}..{end}", start = bounds.start, end = bounds.end)]
    OutOfRange { wanted: Offset, bounds: Bounds },
    /// The stored data is corrupt. It is left on disk unchanged, and never served.
    #[error("damaged data at offset {at}; the next readable offset is {resume_at}")]
    Damaged { at: Offset, resume_at: Offset },
    #[error("read failed: {0}")]
    Io(String),
}

#[derive(Debug, Error)]
pub enum StoreError {
    #[error("{0} is in use by another process; stop it, or choose another --data directory")]
    Locked(String),
    /// The configured encryption keys do not match the stored data.
    #[error("{0}")]
    Key(String),
    /// Durable data is corrupt.
    #[error("damaged: {0}")]
    Damaged(String),
    #[error("unsupported format: {0}")]
    Format(String),
    #[error("the disk is full")]
    Full,
    #[error("the store has stopped: {0}")]
    Stopped(String),
    #[error("{0}")]
    TooMany(String),
    /// The request does not fit the partition's state. For example, the partition does not exist, an offset is past its
    /// end, or replacement batches do not match.
    #[error("{0}")]
    Invalid(String),
    #[error("{what}: {source}")]
    Io {
        /// The operation that failed, such as "cannot read checkpoint" or "open the log".
        what: String,
        source: io::Error,
    },
}
