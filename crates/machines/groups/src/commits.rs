//! A group's committed offsets, and the writes to them that are in flight.

use alloc::sync::Arc;
use alloc::vec::Vec;

use model::{LeaderEpoch, Offset, PartitionId, TopicId};
use sorted::{SortedMap, SortedSet};
use wire::DURABLE_SUBSCRIPTIONS;

use crate::DurableSubscription;
use crate::insert::InsertAll;
use crate::topics::partitions_of;

/// The memory of one commit in the map, assuming that the map's chunks are half full.
const SLOT_BYTES: usize = 128;

/// A group's committed position in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Commit {
    /// The offset of the next record to read.
    pub offset: Offset,
    /// The leader epoch of the last record read, if the client knew it.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Opaque client data of at most [`COMMIT_METADATA_BYTES_MAX`](model::limits::COMMIT_METADATA_BYTES_MAX) bytes.
    pub metadata: Arc<str>,
}

impl Commit {
    fn heap_bytes(&self) -> usize {
        match self.metadata.len() {
            0 => 0,
            bytes => bytes + 2 * size_of::<Arc<str>>(),
        }
    }
}

/// A persisted value, and the number of writes to it that are in flight.
#[derive(Debug)]
pub(crate) struct Slot<T> {
    value: Option<T>,
    in_flight: usize,
}

impl<T> Slot<T> {
    pub(crate) const fn new(value: Option<T>) -> Self {
        Self {
            value,
            in_flight: 0,
        }
    }

    pub(crate) const fn value(&self) -> Option<&T> {
        self.value.as_ref()
    }

    pub(crate) const fn propose(&mut self) {
        self.in_flight += 1;
    }

    /// Records that the oldest in-flight write is on disk.
    pub(crate) fn confirm(&mut self, value: Option<T>) {
        self.abandon();
        self.value = value;
    }

    /// Records that a write failed, which leaves the value unchanged.
    pub(crate) fn abandon(&mut self) {
        assert!(
            self.in_flight > 0,
            "a write completed that was never proposed"
        );
        self.in_flight -= 1;
    }

    /// Returns true if there is no value and no write in flight.
    pub(crate) const fn is_vacant(&self) -> bool {
        self.value.is_none() && self.in_flight == 0
    }
}

#[derive(Debug, Default)]
pub(crate) struct Commits {
    slots: SortedMap<PartitionId, Slot<Commit>>,
    /// The sum of [`Commit::heap_bytes`] over the persisted commits.
    heap_bytes: usize,
}

impl Commits {
    pub(crate) fn restore(commits: SortedMap<PartitionId, Commit>) -> Self {
        let slot = |(partition, commit)| (partition, Slot::new(Some(commit)));
        Self {
            heap_bytes: commits.values().map(Commit::heap_bytes).sum(),
            slots: commits.into_iter().map(slot).insert_all(),
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.slots.len() * SLOT_BYTES + self.heap_bytes
    }

    /// Returns the memory that storing a commit would add.
    pub(crate) fn growth(&self, partition: PartitionId, commit: &Commit) -> usize {
        match self.slots.get(&partition) {
            Some(slot) => commit
                .heap_bytes()
                .saturating_sub(slot.value().map_or(0, Commit::heap_bytes)),
            None => SLOT_BYTES + commit.heap_bytes(),
        }
    }

    pub(crate) fn get(&self, partition: PartitionId) -> Option<&Commit> {
        self.slots.get(&partition).and_then(Slot::value)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (PartitionId, &Commit)> {
        self.slots
            .iter()
            .filter_map(|(partition, slot)| Some((*partition, slot.value()?)))
    }

    pub(crate) fn subscriptions(&self) -> impl Iterator<Item = DurableSubscription> {
        let slots = self.slots.range(partitions_of(DURABLE_SUBSCRIPTIONS));
        slots.filter_map(|(_, slot)| DurableSubscription::from_commit(slot.value()?))
    }

    pub(crate) fn has_writes_in_flight(&self) -> bool {
        self.slots.values().any(|it| it.in_flight > 0)
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn partitions(&self) -> Vec<PartitionId> {
        self.slots.keys().copied().collect()
    }

    pub(crate) fn partitions_of(&self, topic: TopicId) -> Vec<PartitionId> {
        let slots = self.slots.range(partitions_of(topic));
        slots.map(|(partition, _)| *partition).collect()
    }

    pub(crate) fn topics(&self) -> SortedSet<TopicId> {
        self.slots
            .keys()
            .map(|partition| partition.topic)
            .insert_all()
    }

    /// Returns true if the partition has a persisted or in-flight commit.
    pub(crate) fn contains(&self, partition: PartitionId) -> bool {
        self.slots.contains_key(&partition)
    }

    pub(crate) fn has_room_for(&self, partition: PartitionId, limit: usize) -> bool {
        self.slots.len() < limit || self.contains(partition)
    }

    pub(crate) fn is_vacant(&self) -> bool {
        self.slots.is_empty()
    }

    pub(crate) fn propose(&mut self, partition: PartitionId) {
        self.slots
            .entry(partition)
            .or_insert(Slot::new(None))
            .propose();
    }

    pub(crate) fn confirm(&mut self, partition: PartitionId, mut value: Option<Commit>) {
        if let Some(commit) = value.as_mut().filter(|it| it.metadata.is_empty()) {
            // An empty `Arc<str>` from a request has its own allocation. The default one does not, so store that
            // instead.
            commit.metadata = Arc::default();
        }
        self.heap_bytes -= self.get(partition).map_or(0, Commit::heap_bytes);
        self.heap_bytes += value.as_ref().map_or(0, Commit::heap_bytes);
        self.end(partition, |slot| slot.confirm(value));
    }

    pub(crate) fn abandon(&mut self, partition: PartitionId) {
        self.end(partition, Slot::abandon);
    }

    fn end(&mut self, partition: PartitionId, end: impl FnOnce(&mut Slot<Commit>)) {
        let Some(slot) = self.slots.get_mut(&partition) else {
            panic!("a commit write completed, but its slot is missing");
        };
        end(slot);
        if slot.is_vacant() {
            self.slots.remove(&partition);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(offset: u64) -> Commit {
        let offset = Offset::new(offset).unwrap();
        Commit {
            offset,
            leader_epoch: None,
            metadata: "".into(),
        }
    }

    #[test]
    fn a_failed_write_keeps_the_previous_commit() {
        let mut slot = Slot::new(None);
        (0..3).for_each(|_| slot.propose());
        slot.confirm(Some('a'));
        slot.abandon();
        assert_eq!(slot.value(), Some(&'a'));
        slot.confirm(None);
        assert!(slot.is_vacant());
    }

    #[test]
    fn a_partition_counts_from_its_first_in_flight_write() {
        let topic = TopicId::from_bytes([7; 16]);
        let [a, b] = [0, 1].map(|i| PartitionId {
            topic,
            index: model::PartitionIndex(i),
        });
        let mut commits = Commits::default();
        commits.propose(a);
        assert_eq!(commits.partitions(), [a]);
        assert!(commits.has_room_for(a, 1) && !commits.has_room_for(b, 1));
        assert_eq!(commits.get(a), None);
        commits.propose(a);
        commits.confirm(a, Some(commit(5)));
        assert_eq!(commits.get(a), Some(&commit(5)));
        commits.confirm(a, None);
        assert!(commits.is_vacant());
    }
}
