//! The contract of a storage engine.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::ops::Range;
use std::time::Duration;

use model::{Offset, PartitionId, Timestamp};
use thiserror::Error;
use wire::Batch;

use crate::DiskSpace;

/// What is called once an appended batch is on disk, or will never be.
///
/// It runs on the engine's own thread: it must not block and must not call the store.
pub type Done = Box<dyn FnOnce(Result<(), AppendError>) + Send>;

/// A storage engine: partitions of batches, durable before they are acknowledged.
///
/// Promises, for every implementation (the conformance suite holds them to it):
/// - `done(Ok)` means that the batch survives a power cut; calls of one partition come in order.
/// - A batch can be read from the moment `done(Ok)` is called, and never before it is durable.
/// - When one append is refused, every append already queued for any partition is refused with it,
///   and all their `done` have returned before a later append is taken: a caller that rolls its
///   next offset back inside `done` is never overtaken.
/// - A failed write or sync poisons the store: from then on every append fails and reads go on.
/// - A full disk refuses appends with [`AppendError::Full`], keeps reads alive, and recovers by
///   itself once there is space. Changes of partitions are taken for as long as there is room for
///   them, because some of them make room.
pub trait Store: Appender + Reader + fmt::Debug + Send + Sync + 'static {
    /// Makes these partitions, durably and at one go. One that exists already only gets the settings.
    fn create_partitions(
        &self,
        partitions: &[PartitionId],
        settings: PartitionSettings,
    ) -> Result<(), StoreError>;

    /// Removes these partitions and their records permanently. Unknown ones are passed over.
    fn drop_partitions(&self, partitions: &[PartitionId]) -> Result<(), StoreError>;

    /// Every partition that exists.
    fn partitions(&self) -> Vec<PartitionId>;

    /// The first offset kept and the first not yet durable.
    fn bounds(&self, partition: PartitionId) -> Result<Bounds, ReadError>;

    /// Offset and timestamp of the first batch that holds a record at or after `timestamp` (its
    /// largest timestamp is at least that); `None` when there is none.
    fn find_time(
        &self,
        partition: PartitionId,
        timestamp: Timestamp,
    ) -> Result<Option<Offset>, ReadError>;

    /// Moves the first offset kept forward, durably; later reads below it are out of range.
    /// `before` may lie inside a batch: the batch stays whole on disk. Past the end is refused.
    fn delete_before(&self, partition: PartitionId, before: Offset) -> Result<Bounds, StoreError>;

    /// Lets a partition end at `end`, durably: the next batch goes there. Records from `end` on are gone. One
    /// that did not reach so far, or begins later, has no records left and begins there too.
    ///
    /// `end` must not be inside a batch, and no append to the partition may be under way. After an error it can
    /// be tried again with the same `end`; until it has worked, appends to the partition may be refused.
    fn set_end(&self, partition: PartitionId, end: Offset) -> Result<Bounds, StoreError>;

    /// The records that a read at `at` found damaged, as far as they have to be put back together.
    fn damage_around(&self, partition: PartitionId, at: Offset)
    -> Result<Range<Offset>, ReadError>;

    /// Puts batches back, durably, where damage has taken them. They are those of another copy, and begin where
    /// [`Store::damage_around`] says.
    fn restore(&self, partition: PartitionId, batches: Vec<Batch>) -> Result<(), StoreError>;

    /// The finished parts of a partition, in order: nothing is appended to them any more. An engine without parts
    /// cannot compact.
    fn finished(&self, partition: PartitionId) -> Result<Vec<Part>, ReadError> {
        let _ = partition;
        Ok(Vec::new())
    }

    /// Puts other batches in the place of one finished part, or of several that follow each other. They stand for
    /// exactly the same offsets. A power cut leaves either the ones or the others.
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

    /// Drops what is too old, as far as `ages` says, and what is too much for the settings of each partition: whole
    /// segments go.
    fn retain(&self, ages: &BTreeMap<PartitionId, Aged>) -> Result<(), StoreError>;

    /// When records were stored, for those of which nobody has noted it: all before each offset were there at that
    /// time, by the clock of this machine. Nothing if the engine cannot tell.
    fn written(&self, partition: PartitionId) -> Vec<(Offset, Timestamp)> {
        let _ = partition;
        Vec::new()
    }

    /// Bytes on disk of one partition.
    fn size(&self, partition: PartitionId) -> Result<u64, ReadError>;

    /// The word for the engine: `log` or `sqlite`.
    fn name(&self) -> &'static str {
        "log"
    }

    /// Whether appends are taken.
    fn health(&self) -> Health;
    /// How full the disk is; `None` if that cannot be said. May wait for the disk.
    fn space(&self) -> Option<DiskSpace> {
        None
    }

    /// What appends waited for since the store was opened, as far as the engine knows.
    fn waits(&self) -> Waits {
        Waits::default()
    }

    /// Finishes what is queued, makes a clean end, and refuses everything afterwards.
    fn close(&self);
}

/// The way of records into a [`Store`].
pub trait Appender {
    /// Queues a batch. Its base offset must be the end of the partition counting what is queued, or a later one
    /// where an epoch of an origin log [can begin](Offset::begins_epoch): those in between are then never used.
    /// Returns at once; `done` is called later, in every case in which this returns `Ok`.
    fn append(&self, partition: PartitionId, batch: Batch, done: Done) -> Result<(), AppendError>;
}

/// The way of records out of a [`Store`].
pub trait Reader {
    /// Whole batches, from the one that holds `from` or else the next one, up to about `max_bytes` but at least one.
    /// Empty at the end of the partition. Every batch was checked against its checksum.
    fn read(
        &self,
        partition: PartitionId,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Vec<Batch>, ReadError>;
}

/// Whether a batch that begins at `base` can come behind those of a partition that ends at `end`.
pub(crate) const fn follows(base: Offset, end: Offset) -> bool {
    base.get() == end.get() || base.get() > end.get() && base.begins_epoch()
}

/// The offsets that a partition holds: `start..end`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    /// The first offset kept.
    pub start: Offset,
    /// One past the last durable record.
    pub end: Offset,
}

/// What appends waited for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Waits {
    /// For the disk: to write a group of batches, and to sync it.
    pub disk: Wait,
    /// For batches before them to reach their segments, because memory held as many as it may.
    pub flushing: Wait,
    /// For a free journal file.
    pub journal: Wait,
    /// For space on a full disk.
    pub space: Wait,
}

/// How often and how long something was waited for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Wait {
    /// How often.
    pub count: u64,
    /// All together.
    pub total: Duration,
    /// The longest.
    pub longest: Duration,
}

impl Wait {
    pub(crate) fn note(&mut self, took: Duration) {
        self.count += 1;
        self.total += took;
        self.longest = self.longest.max(took);
    }
}

/// How old the records of a partition are, as far as it matters. The engine has no say in that: it cannot know which
/// clock is right.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Aged {
    /// Records before this offset are too old.
    pub too_old: Offset,
    /// A segment that begins before this offset ends, so that its first records need not wait for many others to
    /// become too old.
    pub ending: Offset,
}

/// A finished part of a partition: nothing is appended to it any more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    /// What it holds.
    pub offsets: Range<Offset>,
    /// Its bytes on disk.
    pub bytes: u64,
}

/// How one partition is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionSettings {
    /// Most bytes of a segment; see also [`Self::segment_bytes_max`].
    pub segment_bytes: u64,
    /// How long records are kept; `None` forever.
    pub retention: Option<Duration>,
    /// How many bytes are kept; `None` without end.
    pub retention_bytes: Option<u64>,
}

impl PartitionSettings {
    /// A segment holds at most this share of the bytes that are kept.
    const SEGMENT_SHARE: u64 = 4;
    /// That alone makes no segment smaller than this, so that few bytes to keep do not mean many tiny files.
    const SEGMENT_SHARE_BYTES_MIN: u64 = 1 << 20;

    /// Size at which a segment ends. Only whole segments are removed, so one that is large beside
    /// [`Self::retention_bytes`] would keep far more than that.
    #[must_use]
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

/// Whether the store takes appends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    /// It does.
    Ok,
    /// The disk is full; it will again once there is space.
    Full,
    /// A write or sync failed, or the store was closed. Only a restart helps.
    Failed(String),
}

/// Why a batch was not appended.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AppendError {
    /// The partition does not exist (any more).
    #[error("no such partition")]
    NoPartition,
    /// The batch does not continue the partition: the caller's fault.
    #[error("the batch starts at {given}, the partition ends at {expected}")]
    OutOfOrder {
        /// Where it had to start.
        expected: Offset,
        /// Where it starts.
        given: Offset,
    },
    /// Larger than this engine, as it is configured, can store at one go: the caller's fault.
    #[error("the batch takes {bytes} bytes, at most {bytes_max} can be stored")]
    TooLarge {
        /// What it takes on disk.
        bytes: usize,
        /// What is possible.
        bytes_max: usize,
    },
    /// No space left; retry later.
    #[error("the disk is full")]
    Full,
    /// The store is poisoned or closed.
    #[error("the store has stopped: {0}")]
    Stopped(String),
}

/// Why nothing could be read.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ReadError {
    /// The partition does not exist (any more).
    #[error("no such partition")]
    NoPartition,
    /// Below the first offset kept or past the end.
    #[error("offset {wanted} is outside {start}..{end}", start = bounds.start, end = bounds.end)]
    OutOfRange {
        /// What was asked for.
        wanted: Offset,
        /// What there is.
        bounds: Bounds,
    },
    /// The bytes on disk are not what was written. They are kept as they are, never served.
    #[error("damaged data at offset {at}; the next readable offset is {resume_at}")]
    Damaged {
        /// Where the damage begins.
        at: Offset,
        /// Where reading can go on.
        resume_at: Offset,
    },
    /// The disk refused the read.
    #[error("read failed: {0}")]
    Io(String),
}

/// Why a store could not be opened or changed.
#[derive(Debug, Error)]
pub enum StoreError {
    /// Another process has the directory.
    #[error("{0} is in use by another process; stop it, or choose another --data directory")]
    Locked(String),
    /// Encrypted with another key, or not encrypted while a key was given, or the reverse.
    #[error("{0}")]
    Key(String),
    /// Below the durable end the bytes are not what was written; nothing was changed.
    #[error("damaged: {0}")]
    Damaged(String),
    /// Made by a version that this one cannot read.
    #[error("unsupported format: {0}")]
    Format(String),
    /// No space left; retry later.
    #[error("the disk is full")]
    Full,
    /// The store is poisoned or closed.
    #[error("the store has stopped: {0}")]
    Stopped(String),
    /// No room for more partitions.
    #[error("{0}")]
    TooMany(String),
    /// The offset is past the partition's end, or the partition does not exist.
    #[error("{0}")]
    Invalid(String),
    /// The disk refused.
    #[error("{what}: {source}")]
    Io {
        /// A verb phrase: what was tried.
        what: String,
        /// What the disk said.
        source: io::Error,
    },
}
