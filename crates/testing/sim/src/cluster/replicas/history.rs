//! What clients were told: which records are committed, and where.

use std::collections::{BTreeMap, BTreeSet};

use model::{NodeId, Offset, PartitionId};

use super::check::{L2, L3};
use super::contents::BatchNumber;
use crate::check::{Violation, ensure};

/// A batch that somebody knows to be committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Committed {
    pub(super) number: BatchNumber,
    /// One past the last record that is known of it.
    pub(super) end: Offset,
}

/// What is known of one partition.
#[derive(Debug, Default)]
pub(super) struct Known {
    /// By their first offsets.
    pub(super) committed: BTreeMap<Offset, Committed>,
    /// Those that no copy was searched for yet, by their first offsets.
    pub(super) news: Vec<Offset>,
    /// Copies that had everything else, as they were then.
    pub(super) checked: BTreeMap<NodeId, (u64, u64)>,
    /// Records before this one may be deleted.
    pub(super) deleted: Offset,
    /// What members of the group were given.
    pub(super) delivered: BTreeSet<Offset>,
    places: BTreeMap<BatchNumber, Offset>,
}

/// What clients know.
#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) partitions: BTreeMap<PartitionId, Known>,
    pub(super) acknowledged: u64,
    /// The last offset that was to be committed, and the last one that was.
    pub(super) commit_tried: u64,
    pub(super) commit_acknowledged: u64,
    /// Commits whose answer was lost: each may take effect late.
    pub(super) commits_open: BTreeSet<u64>,
    next_batch: BatchNumber,
}

impl History {
    /// A number that no batch has.
    pub(super) const fn next_batch(&mut self) -> BatchNumber {
        self.next_batch += 1;
        self.next_batch
    }

    pub(super) fn of(&mut self, partition: PartitionId) -> &mut Known {
        self.partitions.entry(partition).or_default()
    }
}

impl Known {
    /// One past the last record that is known to be committed.
    pub(super) fn end(&self) -> Offset {
        let last = self.committed.values().next_back();
        last.map_or(Offset::ZERO, |last| last.end)
    }

    /// A client was told that records of a batch, which begins at `base`, are committed up to `end`.
    pub(super) fn learn(
        &mut self,
        base: Offset,
        number: BatchNumber,
        end: Offset,
    ) -> Result<(), Violation> {
        self.news.push(base);
        let known = self
            .committed
            .entry(base)
            .or_insert(Committed { number, end });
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
