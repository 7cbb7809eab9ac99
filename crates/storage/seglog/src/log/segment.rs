//! One segment: a file of a partition's batches, each behind its stored header.

mod lookup;

use std::fmt;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::{Offset, PartitionId, Timestamp};
use parking_lot::Mutex;

use crate::DiskFile;

use super::files::Files;
use super::index::{FIRST_BATCH, Index};
use super::partition::directory;
use super::scan::Scan;
use super::stored::{Seed, Stored, StoredHeaderBytes};

/// Space is reserved ahead in steps as large as the file, within these bounds.
const RESERVE_STEP_MIN: u64 = 128 * 1024;
const RESERVE_STEP_MAX: u64 = 32 << 20;

/// Writes of this size and more are not kept in the system's cache. Not less: the page in which one
/// write ends and the next begins may have to be read back.
const STREAM_FROM_BYTES: u64 = 1 << 20;

/// One segment file.
pub(super) struct Segment {
    pub(super) partition: PartitionId,
    pub(super) base: Offset,
    /// How often its records were rewritten; each time to another file.
    pub(super) generation: u16,
    seed: Seed,
    state: Mutex<SegmentState>,
    file: Mutex<Option<Arc<dyn DiskFile>>>,
    /// Held while the older part of the index is loaded, so that one reader does it.
    loading: Mutex<()>,
    damaged: AtomicBool,
    /// Whether the next batch begins another segment, however much room there is.
    ended: AtomicBool,
    /// Its name may be only in the system's cache, or there that of another file.
    name_is_doubtful: AtomicBool,
}

struct SegmentState {
    extent: Extent,
    reserved: u64,
    /// Up to here the disk was told to begin writing.
    sent: u64,
    index: Index,
    /// Lines of the index come from a file, which may be stale.
    index_from_file: bool,
    /// Where the last reader stopped; the next mostly goes on there.
    hint: Option<(Offset, u64)>,
}

/// What a segment holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Extent {
    /// Bytes of the file that count.
    pub(super) bytes: u64,
    /// One past the last record.
    pub(super) end: Offset,
    /// Largest timestamp of any record.
    pub(super) max_timestamp: Timestamp,
}

/// A segment's name: where it begins, and how often its records were rewritten.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SegmentName {
    pub(super) base: Offset,
    pub(super) generation: u16,
}

impl SegmentName {
    /// Name of its file or its index.
    fn file(self, suffix: &str) -> String {
        let base = self.base.get();
        match self.generation {
            0 => format!("{base:020}.{suffix}"),
            generation => format!("{base:020}-{generation}.{suffix}"),
        }
    }

    /// The segment whose file or index has this name.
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
    /// A segment that holds nothing but its header, or as much as `extent` says.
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
            seed: Seed::of(partition),
            state: Mutex::new(state),
            file: Mutex::default(),
            loading: Mutex::default(),
            damaged: AtomicBool::new(false),
            ended: AtomicBool::new(false),
            name_is_doubtful: AtomicBool::new(false),
        }
    }

    /// The same in its file of this generation.
    pub(super) const fn of_generation(mut self, generation: u16) -> Self {
        self.generation = generation;
        self
    }

    /// The same as a start has found it that came after a crash.
    pub(super) fn after_a_crash(self) -> Self {
        self.name_is_doubtful.store(true, Ordering::Relaxed);
        self
    }

    /// Whether the directory has to be synced for what is written to the segment. Says so once.
    pub(super) fn takes_doubtful_name(&self) -> bool {
        self.name_is_doubtful.swap(false, Ordering::Relaxed)
    }

    /// What an empty segment holds.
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

    /// Some bytes are not what was written: the file is kept as it is.
    pub(super) fn quarantine(&self) {
        self.damaged.store(true, Ordering::Relaxed);
    }

    /// What was damaged has been put back.
    pub(super) fn restored(&self) {
        self.damaged.store(false, Ordering::Relaxed);
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Relaxed)
    }

    /// Whether the next batch begins another segment, however much room there is.
    pub(super) fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Relaxed)
    }

    /// Lets the next batch begin another segment.
    pub(super) fn end(&self) {
        self.ended.store(true, Ordering::Relaxed);
    }

    pub(super) fn open_file(&self) -> Option<Arc<dyn DiskFile>> {
        self.file.lock().clone()
    }

    pub(super) fn set_open_file(&self, file: Option<Arc<dyn DiskFile>>) {
        *self.file.lock() = file;
    }

    /// Writes batches at the end. Only the flush step calls this, one call at a time. They count
    /// once this has returned, whatever a failed try before left there.
    pub(super) fn append(
        &self,
        file: &dyn DiskFile,
        batches: &[Stored],
        segment_bytes: u64,
    ) -> io::Result<()> {
        let from = self.extent().bytes;
        let bytes: u64 = batches.iter().map(|it| it.header.stored_bytes()).sum();
        self.reserve(file, from + bytes, segment_bytes)?;
        self.write_at(file, batches, from)?;
        self.extend(batches);
        if bytes >= STREAM_FROM_BYTES {
            // Such a write is on its way to the disk already.
            self.take_unsent(0);
        }
        Ok(())
    }

    /// What was appended and is not on its way to the disk, if that is this much. From then on it is.
    pub(super) fn take_unsent(&self, from_bytes: u64) -> Option<Range<u64>> {
        let state = &mut *self.state.lock();
        let unsent = state.sent..state.extent.bytes;
        if unsent.is_empty() || unsent.end - unsent.start < from_bytes {
            return None;
        }
        state.sent = unsent.end;
        Some(unsent)
    }

    /// Writes batches, each behind its header.
    pub(super) fn write_at(
        &self,
        file: &dyn DiskFile,
        batches: &[Stored],
        position: u64,
    ) -> io::Result<()> {
        let heads: Vec<StoredHeaderBytes> = batches
            .iter()
            .map(|stored| stored.header.encode(self.seed))
            .collect();
        let parts: Vec<&[u8]> = heads
            .iter()
            .zip(batches)
            .flat_map(|(head, stored)| [head.as_slice(), stored.bytes().as_ref()])
            .collect();
        let bytes: u64 = parts.iter().map(|part| part.len() as u64).sum();
        if bytes >= STREAM_FROM_BYTES {
            file.stream_at(&parts, position)
        } else {
            file.write_at(&parts, position)
        }
    }

    /// Gives back the space reserved beyond the end; nothing is appended any more.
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

    /// Walks over the batches that the segment holds now.
    pub(super) fn scan(self: &Arc<Self>, files: &Files, want: usize) -> io::Result<Scan> {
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
                // It may have taken all that there was, and given nothing back.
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

    fn extend(&self, batches: &[Stored]) {
        let mut state = self.state.lock();
        for stored in batches {
            let position = state.extent.bytes;
            state.index.note(&stored.header, position);
            state.extent.bytes += stored.header.stored_bytes();
            state.extent.end = stored.header.next();
            state.extent.max_timestamp =
                state.extent.max_timestamp.max(stored.header.max_timestamp);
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
