//! The flush step: writes committed batches from memory to their segments.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::{Offset, PartitionId};
use sorted::{SortedMap, SortedSet};
use wire::segment::{SegmentEncryption, SegmentHeader};

use crate::DiskFile;

use super::backlog::Backlog;
use super::group::JournalPosition;
use super::index::FIRST_BATCH;
use super::partition::{PARTITIONS_DIR, Partition, State, directory};
use super::poison::Failure;
use super::segment::{Extent, Segment};
use super::stored::StoredBatch;
use super::{Log, StepOutcome};

/// A segment preallocates at most this fraction (1/n) of the free disk space.
const SEGMENT_AHEAD_SHARE: u64 = 64;
/// A segment rolls once it reaches this fraction (1/n) of the free space, because a single retained record keeps the whole
/// segment on disk.
const SEGMENT_FREE_SHARE: u64 = 8;
const SHARED_SEGMENT_BYTES_MIN: u64 = 1 << 20;

pub(super) struct FlushState {
    /// All groups up to this sequence number are flushed.
    pub(super) sequence: u64,
    /// The journal position after the last flushed group.
    pub(super) end: JournalPosition,
    /// The segment files with unsynced writes. They are written and synced through these descriptors, because a
    /// reopened descriptor might not report a writeback error.
    pub(super) dirty: SortedMap<(PartitionId, Offset), Arc<dyn DiskFile>>,
    /// The number of files that the checkpoint step holds open to sync them.
    pub(super) held: usize,
    /// Directories with unsynced entries.
    pub(super) names: SortedSet<String>,
    /// The remainder of a flush round (one pass over the backlog's partitions) that reached the open-file limit.
    ///
    /// It is finished before a new round starts, because a new round would begin with the same partitions again and
    /// starve the others.
    pub(super) interrupted: Option<FlushRound>,
}

impl FlushState {
    /// Returns true if the open-file limit is reached, so that a checkpoint must close files before another one is
    /// written.
    pub(super) fn is_at_file_limit(&self, files_max: usize) -> bool {
        self.dirty.len() + self.held >= files_max
    }

    fn has_open(&self, run: &SegmentWrite) -> bool {
        let segment = run.segment.as_ref();
        segment.is_some_and(|it| self.dirty.contains_key(&(it.partition, it.base)))
    }
}

type OpenSegment = (Arc<Segment>, Arc<dyn DiskFile>);

pub(super) struct FlushRound {
    sequence: u64,
    end: JournalPosition,
    partitions: SortedMap<PartitionId, Arc<Partition>>,
}

/// Batches that go to one segment with one write.
struct SegmentWrite {
    /// The segment to append to, or `None` to roll a new one.
    segment: Option<Arc<Segment>>,
    batches: Vec<StoredBatch>,
    segment_bytes: u64,
}

impl Log {
    /// Writes all committed batches to their segments, without syncing.
    ///
    /// Returns `Blocked` while the disk is full, or until a checkpoint has closed some files. Nothing is lost, and the
    /// caller should retry.
    pub fn flush_step(&self) -> StepOutcome {
        if self.is_full() {
            // Ignore errors: a journal file that cannot be removed only wastes space.
            let _space = self.journal.lock().shrink_to_disk(self.covered());
            self.restore_partial_reserve();
        }

        let mut flushing = self.flushing.lock();
        if self.poison.is_set() {
            return StepOutcome::Idle;
        }
        if self.unflushed().is_none() {
            drop(flushing);
            return if self.is_full() {
                self.try_leave_full()
            } else {
                StepOutcome::Idle
            };
        }

        if let Ok(Some(free)) = self.disk.free_bytes() {
            self.free_bytes.store(free, Ordering::Relaxed);
        }
        let flushed = self.flush_backlog(&mut flushing);
        drop(flushing);

        match flushed {
            Ok(StepOutcome::Blocked) => {
                self.wakes.checkpoint.notify();
                StepOutcome::Blocked
            }
            Ok(_) if self.is_full() => self.try_leave_full(),
            Ok(progress) => progress,
            Err(Failure::Full) => self.enter_full(),
            Err(Failure::Fatal(reason)) => self.fail(reason),
        }
    }

    fn flush_backlog(&self, flushing: &mut FlushState) -> Result<StepOutcome, Failure> {
        if let Some(rest) = flushing.interrupted.take()
            && self.flush_round(flushing, rest)? == StepOutcome::Blocked
        {
            return Ok(StepOutcome::Blocked);
        }
        let Some(round) = round_of(&self.backlog.lock()) else {
            return Ok(StepOutcome::Worked);
        };
        self.flush_round(flushing, round)
    }

    /// Writes the round's batches to their segments. Returns `Blocked` partway through if the open-file limit is
    /// reached.
    fn flush_round(
        &self,
        flushing: &mut FlushState,
        mut round: FlushRound,
    ) -> Result<StepOutcome, Failure> {
        while let Some(partition) = round.partitions.first_entry() {
            let flushed = self.flush_partition(flushing, partition.get(), round.sequence)?;
            if flushed == StepOutcome::Blocked {
                flushing.interrupted = Some(round);
                return Ok(flushed);
            }
            partition.remove();
        }
        flushing.sequence = round.sequence;
        flushing.end = round.end;
        if self.backlog.lock().flushed(round.sequence) {
            self.wakes.commit.notify();
        }
        Ok(StepOutcome::Worked)
    }

    pub(super) fn flush_partition(
        &self,
        flushing: &mut FlushState,
        partition: &Partition,
        up_to: u64,
    ) -> Result<StepOutcome, Failure> {
        loop {
            let Some(run) = self.next_run(&partition.state.lock(), up_to) else {
                return Ok(StepOutcome::Worked);
            };
            let is_at_file_limit = flushing.is_at_file_limit(self.options.written_files_max());
            if is_at_file_limit && !flushing.has_open(&run) {
                return Ok(StepOutcome::Blocked);
            }
            self.flush_run(flushing, partition, &run)?;
            partition.state.lock().flush(run.batches.len());
            let bytes = run.batches.iter().map(|stored| stored.bytes().len());
            if self.backlog.lock().flushed_some(bytes.sum()) {
                self.wakes.commit.notify();
            }
        }
    }

    /// Returns the oldest unflushed batches that fit into one segment.
    fn next_run(&self, state: &State, up_to: u64) -> Option<SegmentWrite> {
        if state.dropped {
            return None;
        }
        let first = state.tail.front().filter(|entry| entry.sequence <= up_to)?;
        let segment_bytes = self.roll_bytes(state);

        // Offsets within a segment are contiguous, so a batch that skips ahead to an epoch boundary
        // (`Offset::begins_epoch`) starts a new segment.
        let newest = state.segments.values().next_back().filter(|segment| {
            let Extent { bytes, end, .. } = segment.extent();
            let has_room =
                bytes == FIRST_BATCH || bytes + first.stored.header.stored_bytes() <= segment_bytes;
            has_room && first.stored.header.base <= end && !segment.has_ended()
        });

        let mut bytes = newest.map_or(FIRST_BATCH, |segment| segment.extent().bytes);
        let mut batches: Vec<StoredBatch> = Vec::new();
        for entry in state
            .tail
            .iter()
            .take_while(|entry| entry.sequence <= up_to)
        {
            let header = &entry.stored.header;
            bytes += header.stored_bytes();
            if let Some(last) = batches.last()
                && (bytes > segment_bytes || header.base != last.header.next())
            {
                break;
            }
            batches.push(entry.stored.clone());
        }

        Some(SegmentWrite {
            segment: newest.cloned(),
            batches,
            segment_bytes,
        })
    }

    /// Returns the size at which a partition's segment rolls.
    pub(super) fn roll_bytes(&self, state: &State) -> u64 {
        let share = self.free_bytes.load(Ordering::Relaxed) / SEGMENT_FREE_SHARE;
        state
            .settings
            .segment_bytes_max()
            .min(share.max(SHARED_SEGMENT_BYTES_MIN))
    }

    fn flush_run(
        &self,
        flushing: &mut FlushState,
        partition: &Partition,
        run: &SegmentWrite,
    ) -> Result<(), Failure> {
        let (segment, file) = match self.segment_of(flushing, run)? {
            Some(found) => found,
            None => self.begin_segment(flushing, partition, run)?,
        };
        // After a crash, the segment's directory entry may be unsynced, or may still point to an earlier, empty file on
        // disk. So the next checkpoint must sync the directory.
        if segment.take_directory_sync() {
            flushing.names.insert(directory(partition.id));
        }
        // Mark the file dirty before the write, because a partial write dirties it too.
        flushing
            .dirty
            .insert((partition.id, segment.base), Arc::clone(&file));
        segment
            .append(
                &*file,
                &run.batches,
                self.allocation_limit(&segment, &run.batches, run.segment_bytes),
            )
            .map_err(|error| Failure::of_write("cannot write a segment", &error))?;
        if let Some(unsent) = segment.take_unsent(self.options.send_from_bytes) {
            file.begin_sending(unsent);
        }
        Ok(())
    }

    /// Returns the size up to which a segment's file may be preallocated when these batches are appended.
    pub(super) fn allocation_limit(
        &self,
        segment: &Segment,
        batches: &[StoredBatch],
        segment_bytes: u64,
    ) -> u64 {
        let needed = segment.extent().bytes + StoredBatch::total_bytes(batches);
        let ahead = self.free_bytes.load(Ordering::Relaxed) / SEGMENT_AHEAD_SHARE;
        needed.saturating_add(ahead).min(segment_bytes)
    }

    /// Returns the existing segment to which the batches of `run` are appended, with its file. Returns `None` if there
    /// is no such segment, or if its file is missing.
    fn segment_of(
        &self,
        flushing: &FlushState,
        run: &SegmentWrite,
    ) -> Result<Option<OpenSegment>, Failure> {
        let Some(segment) = &run.segment else {
            return Ok(None);
        };
        let file = self.file_to_append(flushing, segment)?;
        Ok(file.map(|file| (Arc::clone(segment), file)))
    }

    /// Like [`Self::file_of`], but prefers the descriptor that has the segment's unsynced writes.
    pub(super) fn file_to_append(
        &self,
        flushing: &FlushState,
        segment: &Arc<Segment>,
    ) -> Result<Option<Arc<dyn DiskFile>>, Failure> {
        match flushing.dirty.get(&(segment.partition, segment.base)) {
            Some(dirty) => Ok(Some(Arc::clone(dirty))),
            None => self.file_of(segment),
        }
    }

    /// Returns the segment's file. If it is missing, marks the segment as damaged and returns `None`, so that the
    /// partition continues in a new segment.
    fn file_of(&self, segment: &Arc<Segment>) -> Result<Option<Arc<dyn DiskFile>>, Failure> {
        match self.files.get(segment) {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                segment.quarantine();
                Ok(None)
            }
            Err(error) => Err(Failure::of_write("cannot open a segment", &error)),
        }
    }

    /// Rolls the partition: finishes the active segment and creates the next one.
    fn begin_segment(
        &self,
        flushing: &mut FlushState,
        partition: &Partition,
        run: &SegmentWrite,
    ) -> Result<OpenSegment, Failure> {
        let newest = partition
            .state
            .lock()
            .segments
            .values()
            .next_back()
            .cloned();
        if let Some(newest) = newest {
            self.finish_segment(&newest)?;
        }

        let failed = |error: io::Error| Failure::of_write("cannot create a segment", &error);
        if !partition.state.lock().has_directory {
            let dir = directory(partition.id);
            self.disk.create_dir(&dir).map_err(failed)?;
            flushing.names.insert(PARTITIONS_DIR.to_owned());
        }

        let base = run
            .batches
            .first()
            .map_or(Offset::ZERO, |stored| stored.header.base);
        let segment = Arc::new(Segment::new(partition.id, base, Segment::empty(base)));
        let header = self.segment_header(&segment).encode();
        let file = make_file(self, &segment.path(), &header).map_err(failed)?;
        flushing.names.insert(directory(partition.id));
        self.files.keep(&segment, &file);

        let mut state = partition.state.lock();
        state.has_directory = true;
        state.segments.insert(base, Arc::clone(&segment));
        Ok((segment, file))
    }

    pub(super) fn segment_header(&self, segment: &Segment) -> SegmentHeader {
        let seal = match &self.sealer {
            Some(sealer) => SegmentEncryption::Sealed {
                key_id: sealer.current().0,
            },
            None => SegmentEncryption::Plain,
        };
        SegmentHeader {
            partition: segment.partition,
            base_offset: segment.base,
            seal,
        }
    }

    pub(super) fn finish_segment(&self, segment: &Arc<Segment>) -> Result<(), Failure> {
        let failed = |error: io::Error| Failure::of_write("cannot finish a segment", &error);
        let Some(file) = self.file_of(segment)? else {
            return Ok(());
        };
        segment.finish(&*file).map_err(failed)?;
        // Ignore errors: a missing index is rebuilt on the first read.
        if let Some(bytes) = segment.encode_index() {
            let _derivable = write_index(self, segment, &bytes);
        }
        Ok(())
    }
}

/// Writes a segment's index file. It is not synced, because it can be rebuilt.
pub(super) fn write_index(log: &Log, segment: &Segment, bytes: &[u8]) -> io::Result<()> {
    let path = segment.index_path();
    log.disk.remove(&path)?;
    let file = log.disk.create(&path)?;
    let written = file.write_at(&[bytes], 0);
    if written.is_err() {
        drop(file);
        log.disk.remove(&path)?;
    }
    written
}

/// Creates a file with this header, replacing any file left by an earlier attempt.
pub(super) fn make_file(log: &Log, path: &str, header: &[u8]) -> io::Result<Arc<dyn DiskFile>> {
    log.disk.remove(path)?;
    let file = log.disk.create(path)?;
    file.write_at(&[header], 0)?;
    Ok(Arc::from(file))
}

fn round_of(backlog: &Backlog) -> Option<FlushRound> {
    let last = backlog.groups.back()?;
    let partitions = backlog
        .groups
        .iter()
        .flat_map(|group| &group.partitions)
        .map(|partition| (partition.id, Arc::clone(partition)))
        .collect();
    Some(FlushRound {
        sequence: last.sequence,
        end: last.end,
        partitions,
    })
}
