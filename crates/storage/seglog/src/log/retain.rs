//! Retention, and removal of obsolete segments and dropped partitions.
//!
//! A file is removed only after a checkpoint that no longer lists it, so recovery never looks for a removed file.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::{Offset, PartitionId};
use sorted::SortedMap;

use super::Log;
use super::partition::{Partition, State, directory};
use super::segment::Segment;
use crate::RetentionCutoff;

/// `move_start` rolls the active segment if the segment is larger than the free disk space divided by this constant, or
/// than the segment size limit divided by `ENDED_SEGMENT_SHARE`.
const ENDED_FREE_SHARE: u64 = 1024;
const ENDED_SEGMENT_SHARE: u64 = 16;

#[derive(Default)]
pub(super) struct PendingDeletions {
    segments: Vec<Arc<Segment>>,
    /// Dropped partitions whose files still exist, each with the sequence number of its drop.
    partitions: SortedMap<PartitionId, u64>,
}

#[derive(Default)]
pub(super) struct RemovableFiles {
    segments: Vec<Arc<Segment>>,
    partitions: Vec<PartitionId>,
    /// The sequence number of the last group whose drops are included in `partitions`.
    up_to: u64,
}

impl PendingDeletions {
    pub(super) const fn is_empty(&self) -> bool {
        self.segments.is_empty() && self.partitions.is_empty()
    }

    /// Returns true if any of these partitions was dropped and may still have files.
    pub(super) fn holds_any(&self, partitions: &[PartitionId]) -> bool {
        partitions.iter().any(|id| self.partitions.contains_key(id))
    }

    /// Returns the files to remove after a checkpoint that covers the groups up to `flushed`.
    ///
    /// A dropped partition stays in the list until [`PendingDeletions::removed`] is called. The partition must not be
    /// recreated while recovery could still replay its drop, or while its files exist.
    pub(super) fn take(&mut self, flushed: u64) -> RemovableFiles {
        let dropped = self.partitions.iter();
        let covered = dropped.filter(|(_, sequence)| **sequence <= flushed);
        RemovableFiles {
            segments: std::mem::take(&mut self.segments),
            partitions: covered.map(|(id, _)| *id).collect(),
            up_to: flushed,
        }
    }

    /// Queues the segments for removal again after a failed checkpoint.
    pub(super) fn put_back(&mut self, removable: RemovableFiles) {
        self.segments.extend(removable.segments);
    }

    /// Forgets the partitions dropped up to sequence number `up_to`, whose files are now removed.
    fn removed(&mut self, up_to: u64) {
        self.partitions.retain(|_, sequence| *sequence > up_to);
    }
}

impl RemovableFiles {
    pub(super) const fn is_empty(&self) -> bool {
        self.segments.is_empty() && self.partitions.is_empty()
    }
}

impl Log {
    /// Implements [`crate::Store::retain`]. Retention by size never removes the active segment. Retention by time
    /// removes it once all its records have expired, so that an idle topic eventually becomes empty. The next
    /// checkpoint removes the files.
    pub fn retain(&self, ages: &SortedMap<PartitionId, RetentionCutoff>) {
        for partition in self.all_partitions() {
            let aged = ages.get(&partition.id).copied().unwrap_or_default();
            let mut state = partition.state.lock();
            if state.dropped {
                continue;
            }
            let mut removed = take_too_old(&mut state, aged.too_old);
            if let Some((_, newest)) = state.segments.last_key_value()
                && newest.base < aged.ending.min(newest.extent().end)
            {
                newest.end();
            }
            if !aged.ignores_size {
                removed.extend(take_too_many(
                    &mut state,
                    aged.kept_from.unwrap_or(Offset::MAX),
                ));
            }
            if let Some(last) = removed.last() {
                state.start = state.start.max(last.extent().end);
            }
            unload_indexes(&state);
            self.discard(&state, removed);
        }
    }

    /// Advances the start offset.
    ///
    /// If the new start offset lies in a large active segment, that segment is rolled, so that it can be removed
    /// without waiting for later records to be deleted too. A small segment is left to [`Self::retain`], because each
    /// new segment costs a checkpoint.
    pub(super) fn move_start(&self, partition: &Partition, start: Offset) {
        let mut state = partition.state.lock();
        state.start = state.start.max(start);
        let mut removed = state.take_below_start();
        let free = self.free_bytes.load(Ordering::Relaxed);
        let large =
            (free / ENDED_FREE_SHARE).min(state.settings.segment_bytes_max() / ENDED_SEGMENT_SHARE);
        if let Some((_, active)) = state.segments.last_key_value()
            && active.base < start
            && active.extent().bytes > large
        {
            active.end();
            removed.extend(take_too_old(&mut state, start));
        }
        self.discard(&state, removed);
    }

    /// Applies a drop: removes the partition from the map and discards its unflushed batches.
    pub(super) fn forget(&self, partition: &Partition, sequence: u64) {
        self.garbage
            .lock()
            .partitions
            .insert(partition.id, sequence);
        self.partitions.write().remove(&partition.id);
        let mut state = partition.state.lock();
        state.dropped = true;
        state.tail.clear();
        // Discard the segments now. The next checkpoint no longer lists the partition, so it can free the segments even
        // if a full disk prevents that checkpoint from covering this group.
        let segments = std::mem::take(&mut state.segments);
        self.discard(&state, segments.into_values().collect());
    }

    /// Removes the files that the new checkpoint no longer lists. A failed removal only wastes space, which the next
    /// crash recovery reclaims.
    pub(super) fn remove(&self, removable: RemovableFiles) {
        for segment in removable.segments {
            segment.set_open_file(None);
            let _space = self.disk.remove(&segment.path());
            let _space = self.disk.remove(&segment.index_path());
        }
        for id in removable.partitions {
            let _space = self.disk.remove_dir(&directory(id));
        }
        self.garbage.lock().removed(removable.up_to);
    }

    /// Queues segments for removal. The caller holds the partition's state lock, so the segments are queued before a
    /// drop of the partition can complete. After the drop, their paths could belong to a recreated partition.
    pub(super) fn discard(&self, _taken_from: &State, removed: Vec<Arc<Segment>>) {
        if !removed.is_empty() {
            self.garbage.lock().segments.extend(removed);
            self.wakes.checkpoint.notify();
        }
    }
}

fn take_too_old(state: &mut State, too_old: Offset) -> Vec<Arc<Segment>> {
    let mut taken = Vec::new();
    // Keep the active segment while there are unflushed batches for it.
    let keep = usize::from(!state.tail.is_empty());
    while state.segments.len() > keep
        && let Some(first) = state.segments.first_entry()
        && first.get().extent().end <= too_old
        && !first.get().is_claimed()
    {
        taken.push(first.remove());
    }
    taken
}

fn take_too_many(state: &mut State, kept_from: Offset) -> Vec<Arc<Segment>> {
    let Some(most) = state.settings.retention_bytes else {
        return Vec::new();
    };
    let mut taken = Vec::new();
    let mut size = state.size();
    while state.segments.len() > 1
        && let Some(first) = state.segments.first_entry()
    {
        size -= first.get().extent().bytes;
        if size < most || first.get().extent().end > kept_from {
            break;
        }
        taken.push(first.remove());
    }
    taken
}

/// Frees the indexes of inactive segments. The next read reloads them.
fn unload_indexes(state: &State) {
    for segment in state.segments.values().rev().skip(1) {
        segment.unload_index();
    }
}

#[cfg(test)]
mod tests {
    use model::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn a_dropped_partition_is_listed_until_its_files_are_gone() {
        let id = |index| PartitionId {
            topic: TopicId::from_bytes([1; 16]),
            index: PartitionIndex(index),
        };
        let mut garbage = PendingDeletions::default();
        garbage.partitions.insert(id(0), 5);
        garbage.partitions.insert(id(1), 6);
        let removable = garbage.take(5);
        assert_eq!(removable.partitions, [id(0)]);
        // A dropped partition counts as garbage until its files are removed.
        assert!(garbage.holds_any(&[id(0)]));
        garbage.removed(removable.up_to);
        assert!(!garbage.holds_any(&[id(0)]));
        assert!(garbage.holds_any(&[id(0), id(1)]));
    }
}
