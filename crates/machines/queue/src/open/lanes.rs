//! Indexes the ready messages by partition, for takes that accept only some partitions. Also enforces the limit on
//! leases per partition.

use model::{PartitionId, PartitionIndex};
use sorted::SortedMap;

use super::{OpenMessages, Run};
use crate::dense::DenseSet;
use crate::{MessageNumber, PartitionSelection};

/// The ready messages in each partition that has any.
#[derive(Debug, Default)]
pub(super) struct ReadyByPartition(SortedMap<PartitionId, DenseSet<MessageNumber>>);

/// The number of leases in each partition that has any, and the per-partition limit.
#[derive(Debug)]
pub(super) struct LeaseCounts {
    max: usize,
    held: SortedMap<PartitionIndex, usize>,
}

impl ReadyByPartition {
    pub(super) fn insert(&mut self, number: MessageNumber, run: &Run) {
        self.0.entry(run.lane()).or_default().insert(number);
    }

    pub(super) fn remove(&mut self, number: MessageNumber, run: &Run) {
        if let Some(numbers) = self.0.get_mut(&run.lane())
            && numbers.remove(number)
            && numbers.is_empty()
        {
            self.0.remove(&run.lane());
        }
    }
}

impl LeaseCounts {
    pub(super) const fn cleared(&self) -> Self {
        Self {
            max: self.max,
            held: SortedMap::new(),
        }
    }

    pub(super) fn add(&mut self, run: &Run) {
        *self.held.entry(run.lane().index).or_default() += run.len();
    }

    /// Removes a run's leases from the count. Returns true if the partition has dropped below its limit.
    pub(super) fn remove(&mut self, run: &Run) -> bool {
        let index = run.lane().index;
        let before = self.held.remove(&index).unwrap_or(0);
        let after = before.saturating_sub(run.len());
        self.held.extend((after > 0).then_some((index, after)));
        after < self.max && self.max <= before
    }
}

impl Run {
    /// Returns the partition by which takes select this run: the original's partition for a redriven copy, if it is
    /// known, and otherwise the partition of the run's records.
    fn lane(&self) -> PartitionId {
        self.origin
            .as_deref()
            .copied()
            .unwrap_or(self.message.partition)
    }
}

impl OpenMessages {
    /// Starts indexing the ready messages by partition. A queue whose takes never select partitions avoids the cost of
    /// this index.
    pub(crate) fn index_lanes(&mut self) {
        if self.index.lanes.is_none() {
            let mut lanes = ReadyByPartition::default();
            for number in self.index.ready.iter() {
                self.runs.get(number).inspect(|it| lanes.insert(number, it));
            }
            self.index.lanes = Some(lanes);
        }
    }

    /// Limits the number of leases in each partition. Existing leases stay, even if they exceed the new limit.
    pub(crate) fn set_max_locks(&mut self, max: Option<u32>) {
        self.index.has_new_ready = true;
        self.index.locks = max.map(|max| {
            let held = SortedMap::new();
            let max = max as usize;
            let mut locks = LeaseCounts { max, held };
            let leased = self
                .index
                .leased
                .iter()
                .filter_map(|(_, it)| self.runs.get(it));
            leased.for_each(|it| locks.add(it));
            locks
        });
    }

    /// Returns true if the partition is below its lease limit. Only takes that select partitions observe this limit.
    pub(crate) fn may_lock(&self, index: PartitionIndex) -> bool {
        self.free_locks(index) > 0
    }

    pub(crate) fn free_locks(&self, index: PartitionIndex) -> usize {
        let free = |it: &LeaseCounts| it.max.saturating_sub(*it.held.get(&index).unwrap_or(&0));
        self.index.locks.as_ref().map_or(usize::MAX, free)
    }

    /// Returns the partition with the oldest ready message, among the selected partitions that are below their lease
    /// limit.
    pub(crate) fn oldest_lane(&self, selection: &PartitionSelection) -> Option<PartitionId> {
        let lanes = self.index.lanes.as_ref()?.0.iter();
        let selected = lanes.filter(|(id, _)| selection.contains(**id) && self.may_lock(id.index));
        Some(*selected.min_by_key(|(_, numbers)| numbers.first())?.0)
    }

    pub(crate) fn first_ready_in(&self, lane: PartitionId) -> Option<(MessageNumber, &Run)> {
        self.run_of(self.index.lanes.as_ref()?.0.get(&lane)?.first()?)
    }

    /// Returns true if a waiting take may have become servable since the last call: a message became ready, a partition
    /// dropped below its lease limit, or that limit was set.
    pub(crate) fn take_has_new_ready(&mut self) -> bool {
        core::mem::take(&mut self.index.has_new_ready)
    }
}
