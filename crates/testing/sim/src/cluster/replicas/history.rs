//! The history that clients observed: which records are committed, and at which offsets.

use model::{NodeId, Offset, PartitionId};
use sorted::{SortedMap, SortedSet};

use super::check::{L2, L3};
use super::contents::BatchNumber;
use crate::check::{Violation, ensure};

/// A batch that a client knows to be committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CommittedBatch {
    pub(super) number: BatchNumber,
    /// The offset after the batch's last observed record.
    pub(super) end: Offset,
}

#[derive(Debug, Default)]
pub(super) struct PartitionHistory {
    /// Keyed by base offset.
    pub(super) committed: SortedMap<Offset, CommittedBatch>,
    /// Base offsets that have not been checked against the replicas yet.
    pub(super) unchecked: Vec<Offset>,
    /// For each replica, how often its disk had been opened and its log truncated at the last check. While both counts
    /// are unchanged, only new batches need checking.
    pub(super) checked: SortedMap<NodeId, (u64, u64)>,
    /// Records below this offset may be deleted.
    pub(super) deleted: Offset,
    /// The partition's end offset when the latest message with an id was first sent. Deletions stop at this offset,
    /// because a node could forget the id of a deleted message, and store a retry again.
    pub(super) kept_from: Option<Offset>,
    pub(super) delivered: SortedSet<Offset>,
    places: SortedMap<BatchNumber, Offset>,
}

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) partitions: SortedMap<PartitionId, PartitionHistory>,
    pub(super) acknowledged: u64,
    pub(super) commit_tried: u64,
    pub(super) commit_acknowledged: u64,
    /// Commits with unknown outcome. Each may still take effect.
    pub(super) commits_open: SortedSet<u64>,
    next_batch: BatchNumber,
}

impl History {
    pub(super) const fn next_batch(&mut self) -> BatchNumber {
        self.next_batch += 1;
        self.next_batch
    }

    pub(super) fn of(&mut self, partition: PartitionId) -> &mut PartitionHistory {
        self.partitions.entry(partition).or_default()
    }
}

impl PartitionHistory {
    /// Returns the offset after the last record known to be committed.
    pub(super) fn end(&self) -> Offset {
        let last = self.committed.values().next_back();
        last.map_or(Offset::ZERO, |last| last.end)
    }

    /// Records that a client saw batch `number` committed at `base..end`. Fails if it moved or replaced another batch.
    pub(super) fn learn(
        &mut self,
        base: Offset,
        number: BatchNumber,
        end: Offset,
    ) -> Result<(), Violation> {
        self.unchecked.push(base);
        let known = self
            .committed
            .entry(base)
            .or_insert(CommittedBatch { number, end });
        let before = known.number;
        known.end = known.end.max(end);
        ensure(before == number, L2, || {
            format!("batch {before} was committed at {base}, and now batch {number} is there")
        })?;
        let place = *self.places.entry(number).or_insert(base);
        ensure(place == base, L3, || {
            format!("batch {number} is committed at {place} and at {base}")
        })
    }
}
