//! Replaces segments with their compacted version.
//!
//! The new file is written and synced beside the old files, which stay until a checkpoint lists the new one. So a power
//! cut leaves either the old or the new version, and running reads finish on the old files.

use std::ops::Range;
use std::sync::Arc;

use model::{Offset, PartitionId};
use wire::Batch;

use crate::{CompactionUnit, DiskFile, Frame, ReadError, StoreError};

use super::Log;
use super::checkpoint::CheckpointMode;
use super::flush::{FlushState, make_file};
use super::partition::{Partition, State, directory};
use super::poison::Failure;
use super::segment::Segment;
use super::stored::{StoredBatch, StoredHeader};

const WRITE_BYTES: u64 = 1 << 20;

/// The minimum size at which the active segment is rolled early on a full disk. If a quarter of the configured segment
/// size is smaller, that is used instead.
const ENDED_BYTES_MIN: u64 = 1 << 20;

struct CompactedSegment {
    partition: Arc<Partition>,
    offsets: Range<Offset>,
    old: Vec<Arc<Segment>>,
    new: Arc<Segment>,
}

impl Log {
    /// Implements [`crate::Store::finished`]. On a full disk this also rolls the active segment, which may be the only
    /// one that compaction can shrink.
    pub fn finished(&self, partition: PartitionId) -> Result<Vec<CompactionUnit>, ReadError> {
        let known = self.readable(partition)?;
        let is_full = self.is_full();
        let state = known.state.lock();
        let newest = state.segments.values().next_back();
        let bytes_min = ENDED_BYTES_MIN.min(state.settings.segment_bytes / 4);
        if let Some(newest) = newest.filter(|_| is_full)
            && newest.extent().bytes >= bytes_min
        {
            newest.end();
        }
        let finished = state.segments.values();
        let finished = finished.filter(|segment| is_finished(&state, segment));
        let finished = finished.map(|segment| {
            let extent = segment.extent();
            CompactionUnit {
                offsets: segment.base..extent.end,
                bytes: extent.bytes,
            }
        });
        Ok(finished.collect())
    }

    pub fn replace(
        &self,
        partition: PartitionId,
        offsets: Range<Offset>,
        batches: &mut dyn Iterator<Item = Result<Batch, ReadError>>,
    ) -> Result<(), StoreError> {
        if self.is_full() {
            return self.replace_with_reserve(partition, &offsets, batches);
        }
        let rewritten = self.rewrite(partition, &offsets, batches)?;
        self.put_in_place(&mut self.flushing.lock(), rewritten)
    }

    /// Replaces segments on a full disk, using the reserve's space. A checkpoint then frees the old files immediately.
    fn replace_with_reserve(
        &self,
        partition: PartitionId,
        offsets: &Range<Offset>,
        batches: &mut dyn Iterator<Item = Result<Batch, ReadError>>,
    ) -> Result<(), StoreError> {
        let mut last = self.checkpointing.write();
        // Block flushing, which would use the freed space.
        let mut flushing = self.flushing.lock();
        let replaced = self
            .lend_reserve(&last)
            .map_err(|failure| self.to_store_error(failure))
            .and_then(|()| self.rewrite(partition, offsets, batches))
            .and_then(|rewritten| self.put_in_place(&mut flushing, rewritten));
        drop(flushing);
        if replaced.is_ok() {
            self.save_after(&mut last, CheckpointMode::IfChanged);
        }
        self.take_back_reserve(&last);
        // Wake the flush thread, which checks whether the disk is still full.
        self.wakes.flush.notify();
        replaced
    }

    /// Writes the compacted segment to a new file, which no partition or checkpoint lists yet.
    fn rewrite(
        &self,
        partition: PartitionId,
        offsets: &Range<Offset>,
        batches: &mut dyn Iterator<Item = Result<Batch, ReadError>>,
    ) -> Result<CompactedSegment, StoreError> {
        let known = self.partition(partition).ok_or_else(|| changed(offsets))?;
        let old = segments_of(&known.state.lock(), offsets).ok_or_else(|| changed(offsets))?;
        let newest = old.iter().map(|segment| segment.generation).max();
        let generation = newest.unwrap_or_default().wrapping_add(1).max(1);
        let new = Segment::new(partition, offsets.start, Segment::empty(offsets.start));
        let new = Arc::new(new.of_generation(generation));
        if let Err(error) = self.write_replacement(&known, &new, offsets, batches) {
            self.remove_rewritten(&new);
            return Err(error);
        }
        new.end();
        Ok(CompactedSegment {
            partition: known,
            offsets: offsets.clone(),
            old,
            new,
        })
    }

    /// Swaps in the new segment. The caller holds the flush lock, so a checkpoint that lists the new segment also sees
    /// that its directory must be synced.
    fn put_in_place(
        &self,
        flushing: &mut FlushState,
        rewritten: CompactedSegment,
    ) -> Result<(), StoreError> {
        let CompactedSegment {
            partition,
            offsets,
            old,
            new,
        } = rewritten;
        let mut state = partition.state.lock();
        let is_same = |(a, b): (&Arc<Segment>, &Arc<Segment>)| Arc::ptr_eq(a, b);
        let is_as_before = segments_of(&state, &offsets)
            .is_some_and(|now| now.len() == old.len() && now.iter().zip(&old).all(is_same));
        if !is_as_before {
            drop(state);
            self.remove_rewritten(&new);
            return Err(changed(&offsets));
        }
        state.segments.retain(|base, _| !offsets.contains(base));
        state.segments.insert(offsets.start, new);
        flushing.names.insert(directory(partition.id));
        self.discard(&state, old);
        Ok(())
    }

    /// Removes an unused new segment. A failed removal only wastes space until the next crash recovery.
    fn remove_rewritten(&self, new: &Segment) {
        new.set_open_file(None);
        let _space = self.disk.remove(&new.path());
        let _space = self.disk.remove(&new.index_path());
    }

    fn write_replacement(
        &self,
        partition: &Partition,
        segment: &Arc<Segment>,
        offsets: &Range<Offset>,
        batches: &mut dyn Iterator<Item = Result<Batch, ReadError>>,
    ) -> Result<(), StoreError> {
        let what = "cannot rewrite a segment";
        let failed = |error: std::io::Error| self.to_store_error(Failure::of_write(what, &error));

        let header = self.segment_header(segment).encode();
        let file = make_file(self, &segment.path(), &header).map_err(failed)?;
        self.files.keep(segment, &file);

        let mut next = offsets.start;
        let mut waiting = Vec::new();
        let mut bytes = 0;
        for batch in batches {
            let batch = batch.map_err(|error| StoreError::Damaged(error.to_string()))?;
            let frame = Frame::store(partition.id, batch, self.sealer.as_deref())
                .map_err(|error| StoreError::Stopped(error.to_string()))?;
            let stored = StoredBatch::sound(frame);

            let StoredHeader { base, .. } = stored.header;
            if base != next {
                let message =
                    format!("a compacted batch starts at offset {base} instead of {next}");
                return Err(StoreError::Invalid(message));
            }

            next = stored.header.next();
            bytes += stored.header.stored_bytes();
            waiting.push(stored);
            if bytes >= WRITE_BYTES {
                append(segment, &*file, &waiting).map_err(failed)?;
                waiting.clear();
                bytes = 0;
            }
        }

        if next != offsets.end {
            let message = format!(
                "the compacted batches end at {next} instead of {}",
                offsets.end
            );
            return Err(StoreError::Invalid(message));
        }

        append(segment, &*file, &waiting).map_err(failed)?;
        self.finish_segment(segment)
            .map_err(|failure| self.to_store_error(failure))?;
        let synced = file.sync_data();
        // Nothing refers to the file yet, so if the sync hits a full disk, the caller simply removes it.
        synced.map_err(failed)
    }

    /// Converts a write failure to a store error. Any failure other than a full disk poisons the log.
    fn to_store_error(&self, failure: Failure) -> StoreError {
        match failure {
            Failure::Full => StoreError::Full,
            Failure::Fatal(reason) => {
                self.fail(reason);
                self.stopped()
            }
        }
    }
}

fn append(segment: &Segment, file: &dyn DiskFile, batches: &[StoredBatch]) -> std::io::Result<()> {
    if batches.is_empty() {
        return Ok(());
    }
    // Pass a segment size of 0, so that no space is preallocated beyond these batches.
    segment.append(file, batches, 0)
}

fn changed(offsets: &Range<Offset>) -> StoreError {
    let Range { start, end } = offsets;
    StoreError::Invalid(format!("there is no finished part {start}..{end}"))
}

fn is_finished(state: &State, segment: &Segment) -> bool {
    let newest = state.segments.last_key_value();
    newest.is_some_and(|(newest, _)| segment.base < *newest)
        || segment.has_ended() && !segment.is_claimed()
}

/// Returns the finished segments that cover exactly these offsets, or `None` if there are no such segments.
fn segments_of(state: &State, offsets: &Range<Offset>) -> Option<Vec<Arc<Segment>>> {
    let found: Vec<_> = state.segments.range(offsets.clone()).collect();
    let mut next = offsets.start;
    for (base, segment) in &found {
        if **base != next || !is_finished(state, segment) {
            return None;
        }
        next = segment.extent().end;
    }
    let is_whole = next == offsets.end && !found.is_empty() && !state.dropped;
    is_whole.then(|| found.into_iter().map(|(_, it)| Arc::clone(it)).collect())
}
