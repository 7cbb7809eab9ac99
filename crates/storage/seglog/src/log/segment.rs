//! A segment: a file of one partition's batches, each preceded by its stored header.

mod extension;
mod lookup;

use std::fmt;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::{Offset, PartitionId, Timestamp};
use parking_lot::Mutex;

use crate::DiskFile;

use super::files::SegmentFileCache;
use super::index::{FIRST_BATCH, Index};
use super::partition::directory;
use super::scan::Scan;
use super::stored::{ChecksumSeed, StoredBatch, StoredHeader, StoredHeaderBytes};

pub(super) use extension::PendingExtension;

/// Preallocation doubles the file's space, in steps within these bounds.
const RESERVE_STEP_MIN: u64 = 4 * 1024;
const RESERVE_STEP_MAX: u64 = 32 << 20;

pub(super) struct Segment {
    pub(super) partition: PartitionId,
    pub(super) base: Offset,
    /// The number of times that compaction has rewritten the segment. Each generation has its own file name.
    pub(super) generation: u16,
    seed: ChecksumSeed,
    state: Mutex<SegmentState>,
    file: Mutex<Option<Arc<dyn DiskFile>>>,
    /// Held while the index is loaded, so that only one reader loads it.
    loading: Mutex<()>,
    damaged: AtomicBool,
    /// True if the next batch must roll a new segment, regardless of size.
    ended: AtomicBool,
    /// True after crash recovery, when the file's directory entry may not be durable.
    needs_directory_sync: AtomicBool,
    /// True once large appends may be written directly to the segment. That requires a durable checkpoint that lists it
    /// as the active segment, and allows extent entries in the journal.
    checkpointed: AtomicBool,
    /// True while batches that were written in place ([`PendingExtension`]) wait to become part of the segment.
    claimed: AtomicBool,
}

struct SegmentState {
    extent: Extent,
    reserved: u64,
    /// Writeback has been started up to this position.
    sent: u64,
    index: Index,
    /// True if index entries came from a file, which may be stale.
    index_from_file: bool,
    /// The offset and position at which the last read ended. The next read usually starts there.
    hint: Option<(Offset, u64)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Extent {
    /// The valid length of the file.
    pub(super) bytes: u64,
    pub(super) end: Offset,
    pub(super) max_timestamp: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SegmentName {
    pub(super) base: Offset,
    pub(super) generation: u16,
}

impl Extent {
    fn with(self, batch: &StoredHeader) -> Self {
        Self {
            bytes: self.bytes + batch.stored_bytes(),
            end: batch.next(),
            max_timestamp: self.max_timestamp.max(batch.max_timestamp),
        }
    }
}

impl SegmentName {
    fn file(self, suffix: &str) -> String {
        let base = self.base.get();
        match self.generation {
            0 => format!("{base:020}.{suffix}"),
            generation => format!("{base:020}-{generation}.{suffix}"),
        }
    }

    pub(super) fn of(name: &str) -> Option<Self> {
        let (digits, suffix) = name.split_once('.')?;
        let (base, generation) = digits.split_once('-').unwrap_or((digits, "0"));
        let is_ours = matches!(suffix, "segment" | "index");
        let base = base.parse().ok().and_then(Offset::new)?;
        let generation = generation.parse().ok()?;
        is_ours.then_some(Self { base, generation })
    }
}

impl Segment {
    pub(super) fn new(partition: PartitionId, base: Offset, extent: Extent) -> Self {
        let state = SegmentState {
            extent,
            reserved: 0,
            sent: extent.bytes,
            index: Index::from(extent.bytes, extent.max_timestamp),
            index_from_file: false,
            hint: None,
        };
        Self {
            partition,
            base,
            generation: 0,
            seed: ChecksumSeed::of(partition),
            state: Mutex::new(state),
            file: Mutex::default(),
            loading: Mutex::default(),
            damaged: AtomicBool::new(false),
            ended: AtomicBool::new(false),
            needs_directory_sync: AtomicBool::new(false),
            checkpointed: AtomicBool::new(false),
            claimed: AtomicBool::new(false),
        }
    }

    pub(super) const fn of_generation(mut self, generation: u16) -> Self {
        self.generation = generation;
        self
    }

    pub(super) fn after_a_crash(self) -> Self {
        self.needs_directory_sync.store(true, Ordering::Relaxed);
        self
    }

    /// Returns true if the directory must be synced along with the next write to the segment, and clears that flag.
    pub(super) fn take_directory_sync(&self) -> bool {
        self.needs_directory_sync.swap(false, Ordering::Relaxed)
    }

    pub(super) fn needs_directory_sync(&self) -> bool {
        self.needs_directory_sync.load(Ordering::Relaxed)
    }

    pub(super) fn mark_checkpointed(&self) {
        self.checkpointed.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_checkpointed(&self) -> bool {
        self.checkpointed.load(Ordering::Relaxed)
    }

    pub(super) fn is_claimed(&self) -> bool {
        self.claimed.load(Ordering::Relaxed)
    }

    pub(super) fn empty(base: Offset) -> Extent {
        Extent {
            bytes: FIRST_BATCH,
            end: base,
            max_timestamp: Timestamp::default(),
        }
    }

    pub(super) fn path(&self) -> String {
        let dir = directory(self.partition);
        format!("{dir}/{}", self.name().file("segment"))
    }

    pub(super) fn index_path(&self) -> String {
        let dir = directory(self.partition);
        format!("{dir}/{}", self.name().file("index"))
    }

    const fn name(&self) -> SegmentName {
        SegmentName {
            base: self.base,
            generation: self.generation,
        }
    }

    pub(super) fn extent(&self) -> Extent {
        self.state.lock().extent
    }

    /// Marks the segment as damaged. The file is left unchanged.
    pub(super) fn quarantine(&self) {
        self.damaged.store(true, Ordering::Relaxed);
    }

    pub(super) fn restored(&self) {
        self.damaged.store(false, Ordering::Relaxed);
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Relaxed)
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Relaxed)
    }

    /// Makes the next batch roll a new segment.
    pub(super) fn end(&self) {
        self.ended.store(true, Ordering::Relaxed);
    }

    pub(super) fn open_file(&self) -> Option<Arc<dyn DiskFile>> {
        self.file.lock().clone()
    }

    pub(super) fn set_open_file(&self, file: Option<Arc<dyn DiskFile>>) {
        *self.file.lock() = file;
    }

    /// Appends batches. Calls must not overlap. The extent grows only on success, so a retry overwrites any partial
    /// write.
    pub(super) fn append(
        &self,
        file: &dyn DiskFile,
        batches: &[StoredBatch],
        segment_bytes: u64,
    ) -> io::Result<()> {
        let from = self.extent().bytes;
        let bytes = StoredBatch::total_bytes(batches);
        self.reserve(file, from + bytes, segment_bytes)?;
        self.write_at(file, batches, from)?;
        self.extend(batches);
        Ok(())
    }

    /// Returns the appended range whose writeback has not started, if it has at least `from_bytes` bytes, and marks it
    /// as started.
    pub(super) fn take_unsent(&self, from_bytes: u64) -> Option<Range<u64>> {
        let state = &mut *self.state.lock();
        let unsent = state.sent..state.extent.bytes;
        if unsent.is_empty() || unsent.end - unsent.start < from_bytes {
            return None;
        }
        state.sent = unsent.end;
        Some(unsent)
    }

    pub(super) fn write_at(
        &self,
        file: &dyn DiskFile,
        batches: &[StoredBatch],
        position: u64,
    ) -> io::Result<()> {
        self.with_parts(batches, |parts| file.write_at(parts, position))
    }

    /// Calls `write` with the stored header and the frame of each batch.
    fn with_parts<T>(&self, batches: &[StoredBatch], write: impl FnOnce(&[&[u8]]) -> T) -> T {
        let heads: Vec<StoredHeaderBytes> = batches
            .iter()
            .map(|stored| stored.header.encode(self.seed))
            .collect();
        let parts: Vec<&[u8]> = heads
            .iter()
            .zip(batches)
            .flat_map(|(head, stored)| [head.as_slice(), stored.bytes().as_ref()])
            .collect();
        write(&parts)
    }

    /// Releases the space preallocated beyond the end, once the segment receives no more appends.
    pub(super) fn finish(&self, file: &dyn DiskFile) -> io::Result<()> {
        let (bytes, reserved) = {
            let state = self.state.lock();
            (state.extent.bytes, state.reserved)
        };
        if reserved > bytes {
            file.set_len(bytes)
        } else {
            Ok(())
        }
    }

    pub(super) fn scan(
        self: &Arc<Self>,
        files: &SegmentFileCache,
        want: usize,
    ) -> io::Result<Scan> {
        let file = files.get(self)?;
        let extent = self.extent();
        Ok(Scan::new(
            file,
            self.seed,
            self.base..extent.end,
            extent.bytes,
            want,
        ))
    }

    fn reserve(&self, file: &dyn DiskFile, needed: u64, segment_bytes: u64) -> io::Result<()> {
        let reserved = self.state.lock().reserved;
        if needed <= reserved {
            return Ok(());
        }
        let step = needed.clamp(RESERVE_STEP_MIN, RESERVE_STEP_MAX);
        let ahead = (needed + step).min(segment_bytes).max(needed);
        let reserved = match file.reserve(ahead) {
            Ok(()) => ahead,
            Err(_) if ahead > needed => {
                // The failed preallocation may have allocated all the free space, so release that space before retrying
                // with the exact size.
                self.state.lock().reserved = 0;
                file.set_len(file.len()?)?;
                file.reserve(needed)?;
                needed
            }
            Err(error) => return Err(error),
        };
        self.state.lock().reserved = reserved;
        Ok(())
    }

    fn extend(&self, batches: &[StoredBatch]) {
        let mut state = self.state.lock();
        for stored in batches {
            let position = state.extent.bytes;
            state.index.note(&stored.header, position);
            state.extent = state.extent.with(&stored.header);
        }
    }
}

impl fmt::Debug for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Segment")
            .field("path", &self.path())
            .finish_non_exhaustive()
    }
}
