//! Offsets in the partitions of any number of topics.

use model::{Offset, PartitionId, TopicId};
use sorted::{Order as _, SortedSet};
use wire::cursor::Cursor;

/// The next offset to read in each partition. [`Topics`](super::Topics) converts positions from and to cursors.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Positions(
    /// Sorted by partition. A vector, because positions are cloned for each delivery.
    Vec<(PartitionId, Offset)>,
);

impl Positions {
    /// Returns the position in one partition.
    pub fn get(&self, partition: PartitionId) -> Option<Offset> {
        let found = self.0.binary_search_by_key(&partition, |(id, _)| *id);
        self.0.get(found.ok()?).map(|(_, next)| *next)
    }

    /// Returns the positions in the order of their partitions.
    pub fn iter(&self) -> impl Iterator<Item = (PartitionId, Offset)> {
        self.0.iter().copied()
    }

    /// Returns true if there is no position.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the positions in one topic.
    pub fn of_topic(&self, topic: TopicId) -> Cursor {
        let first = self.0.partition_point(|(id, _)| id.topic < topic);
        let rest = self.0.iter().skip(first);
        let own = rest.take_while(|(id, _)| id.topic == topic);
        Cursor::new(topic, own.map(|(id, next)| (id.index, *next)))
    }

    pub(super) fn partitions(&self) -> SortedSet<PartitionId> {
        self.iter().map(|(id, _)| id).collect()
    }

    pub(super) fn set(&mut self, partition: PartitionId, next: Offset) {
        let at = self.0.partition_point(|(id, _)| *id < partition);
        match self.0.get_mut(at) {
            Some((id, known)) if *id == partition => *known = next,
            _ => self.0.insert(at, (partition, next)),
        }
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(PartitionId) -> bool) {
        self.0.retain(|(id, _)| is_kept(*id));
    }
}

/// The first position for a partition wins.
impl FromIterator<(PartitionId, Offset)> for Positions {
    fn from_iter<I: IntoIterator<Item = (PartitionId, Offset)>>(positions: I) -> Self {
        let mut positions = Vec::from_iter(positions);
        positions.order_by_key(|(id, _)| *id);
        positions.dedup_by_key(|(id, _)| *id);
        Self(positions)
    }
}
