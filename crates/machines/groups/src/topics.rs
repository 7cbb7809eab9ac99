//! Resolves subscribed topic names to ids and partition counts, and tracks each topic's *chain*: the topic together
//! with its predecessors and successors.

use core::iter::successors;
use core::ops::RangeInclusive;

use model::{PartitionId, PartitionIndex, TopicId, TopicName};
use sorted::SortedMap;

#[derive(Debug, Default)]
pub(crate) struct Topics {
    /// The latest topic of each name, with its partition count.
    by_name: SortedMap<TopicName, (TopicId, u32)>,
    counts: SortedMap<TopicId, u32>,
    successors: SortedMap<TopicId, TopicId>,
    predecessors: SortedMap<TopicId, TopicId>,
    /// The topics that retain records until their groups have consumed them. A group that reads such a topic does not
    /// expire.
    pub(crate) waiting_for_groups: SortedMap<TopicId, TopicName>,
}

impl Topics {
    pub(crate) fn get(&self, name: &TopicName) -> Option<(TopicId, u32)> {
        self.by_name.get(name).copied()
    }

    /// Records a topic's partition count, where 0 means deleted. Returns true if the entry for `name` changed.
    pub(crate) fn set(&mut self, topic: TopicId, name: &TopicName, count: u32) -> bool {
        let known = self.get(name);
        if count > 0 {
            self.counts.insert(topic, count);
            self.by_name.insert(name.clone(), (topic, count));
            return known != Some((topic, count));
        }
        self.counts.remove(&topic);
        if let Some(next) = self.successors.remove(&topic) {
            self.predecessors.remove(&next);
        }
        // The name may already be unused, or belong to a newer topic.
        let has_name = known.is_some_and(|(id, _)| id == topic);
        if has_name {
            self.by_name.remove(name);
        }
        has_name
    }

    /// Records that `next` has replaced `topic`. Returns true if this was not already known.
    pub(crate) fn supersede(&mut self, topic: TopicId, next: TopicId) -> bool {
        self.predecessors.insert(next, topic);
        self.successors.insert(topic, next).is_none()
    }

    /// Returns the newest known topic in the chain of `topic`.
    pub(crate) fn newest(&self, topic: TopicId) -> TopicId {
        let next = |id: &TopicId| self.successors.get(id).copied();
        let later = successors(Some(topic), next).skip(1);
        let known = later.take_while(|id| self.counts.contains_key(id));
        known.last().unwrap_or(topic)
    }

    /// Returns the partition with the same index in the oldest topic of the chain. That topic may have no such
    /// partition.
    pub(crate) fn in_oldest(&self, partition: PartitionId) -> PartitionId {
        let previous = |id: &TopicId| self.predecessors.get(id).copied();
        let topic = successors(Some(partition.topic), previous).last();
        PartitionId {
            topic: topic.unwrap_or(partition.topic),
            ..partition
        }
    }

    /// Like [`Self::in_oldest`], for the newest topic.
    pub(crate) fn in_newest(&self, partition: PartitionId) -> PartitionId {
        PartitionId {
            topic: self.newest(partition.topic),
            ..partition
        }
    }

    /// Returns all topics in the chain of `topic` with their partition counts, newest first.
    pub(crate) fn chain(&self, topic: TopicId) -> impl Iterator<Item = (TopicId, u32)> {
        let previous = |id: &TopicId| self.predecessors.get(id).copied();
        let ids = successors(Some(self.newest(topic)), previous);
        ids.filter_map(|id| Some((id, *self.counts.get(&id)?)))
    }

    /// Returns the largest partition count in the chain of `topic`.
    pub(crate) fn chain_partitions(&self, topic: TopicId) -> u32 {
        self.chain(topic).map(|(_, count)| count).max().unwrap_or(0)
    }

    /// Returns the partition with the same index in each topic of the chain that has one, newest first.
    pub(crate) fn links(&self, partition: PartitionId) -> impl Iterator<Item = PartitionId> {
        let PartitionId { topic, index } = partition;
        let links = self.chain(topic).filter(move |(_, count)| index.0 < *count);
        links.map(move |(topic, _)| PartitionId { topic, index })
    }
}

pub(crate) fn partitions_of(topic: TopicId) -> RangeInclusive<PartitionId> {
    let id = |index| PartitionId {
        topic,
        index: PartitionIndex(index),
    };
    id(0)..=id(u32::MAX)
}
