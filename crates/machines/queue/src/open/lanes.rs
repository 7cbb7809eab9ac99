//! The ready messages by partition, for takes that accept only some partitions, and the limit on their leases.

use model::{PartitionId, PartitionIndex};
use sorted::SortedMap;

use super::{Entry, OpenMessages};
use crate::dense::DenseSet;
use crate::{MessageNumber, PartitionSelection};

/// The ready messages in each partition that has any.
#[derive(Debug, Default)]
pub(super) struct Lanes(SortedMap<PartitionId, DenseSet<MessageNumber>>);

/// The number of leases in each partition that has any, and its limit.
#[derive(Debug)]
pub(super) struct Locks {
    max: u32,
    held: SortedMap<PartitionIndex, u32>,
}

impl Lanes {
    pub(super) fn insert(&mut self, number: MessageNumber, entry: &Entry) {
        self.0.entry(entry.lane()).or_default().insert(number);
    }

    pub(super) fn remove(&mut self, number: MessageNumber, entry: &Entry) {
        if let Some(numbers) = self.0.get_mut(&entry.lane())
            && numbers.remove(number)
            && numbers.is_empty()
        {
            self.0.remove(&entry.lane());
        }
    }
}

impl Locks {
    pub(super) const fn cleared(&self) -> Self {
        Self {
            max: self.max,
            held: SortedMap::new(),
        }
    }

    pub(super) fn add(&mut self, entry: &Entry) {
        *self.held.entry(entry.lane().index).or_default() += 1;
    }

    /// Returns true if the partition has dropped below its limit.
    pub(super) fn remove(&mut self, entry: &Entry) -> bool {
        let index = entry.lane().index;
        let before = self.held.remove(&index).unwrap_or(0);
        self.held.extend((before > 1).then(|| (index, before - 1)));
        before == self.max
    }
}

impl Entry {
    /// Returns the partition by which takes select the message.
    fn lane(&self) -> PartitionId {
        self.origin
            .as_deref()
            .copied()
            .unwrap_or(self.message.partition)
    }
}

impl OpenMessages {
    /// Starts to index the ready messages by partition. Queues without selective takes never pay for that.
    pub(crate) fn index_lanes(&mut self) {
        if self.index.lanes.is_none() {
            let mut lanes = Lanes::default();
            for number in self.index.ready.iter() {
                self.get(number).inspect(|it| lanes.insert(number, it));
            }
            self.index.lanes = Some(lanes);
        }
    }

    /// Limits the leases of each partition. Those beyond a lower limit stay.
    pub(crate) fn set_max_locks(&mut self, max: Option<u32>) {
        self.index.has_new_ready = true;
        self.index.locks = max.map(|max| {
            let held = SortedMap::new();
            let mut locks = Locks { max, held };
            let leased = self.index.leased.iter().filter_map(|(_, it)| self.get(it));
            leased.for_each(|it| locks.add(it));
            locks
        });
    }

    /// Returns true if a selective take may lease another message of a partition.
    pub(crate) fn may_lock(&self, index: PartitionIndex) -> bool {
        let locks = self.index.locks.as_ref();
        locks.is_none_or(|it| it.held.get(&index).is_none_or(|held| *held < it.max))
    }

    /// Returns the selected partition that has the oldest ready message, among those below their limit.
    pub(crate) fn oldest_lane(&self, selection: &PartitionSelection) -> Option<PartitionId> {
        let lanes = self.index.lanes.as_ref()?.0.iter();
        let selected = lanes.filter(|(id, _)| selection.contains(**id) && self.may_lock(id.index));
        Some(*selected.min_by_key(|(_, numbers)| numbers.first())?.0)
    }

    pub(crate) fn first_ready_in(&self, lane: PartitionId) -> Option<(MessageNumber, &Entry)> {
        let number = self.index.lanes.as_ref()?.0.get(&lane)?.first()?;
        Some((number, self.get(number)?))
    }

    /// Returns true if a message has become ready since the last call.
    pub(crate) fn take_has_new_ready(&mut self) -> bool {
        core::mem::take(&mut self.index.has_new_ready)
    }
}
