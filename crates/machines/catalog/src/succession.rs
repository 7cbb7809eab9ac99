//! Superseded topics.
//!
//! To change its mode or partition count, a topic is superseded by a new topic that takes over its name. The
//! predecessor rejects new records, and the catalog records the final end offset of each of its partitions. A consumer
//! that reaches those offsets continues in the successor.

use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use model::{Offset, PartitionIndex, Timestamp, TopicId, TopicName};

use crate::{Catalog, Topic};

/// The link from a superseded topic to its successor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SuccessorLink {
    /// The direct successor, which may itself be superseded.
    pub next: TopicId,
    pub since: Timestamp,
    /// The predecessor's partition count. For a gossip topic, the number of nodes that may have an origin log.
    pub partitions: u32,
    /// The final end offset of each closed partition, ordered by index.
    pub ends: Vec<(PartitionIndex, Offset)>,
}

impl SuccessorLink {
    /// Returns the final end offset of a partition, or `None` until it is closed.
    pub fn end_of(&self, partition: PartitionIndex) -> Option<Offset> {
        let at = self
            .ends
            .binary_search_by_key(&partition, |(index, _)| *index);
        self.ends.get(at.ok()?).map(|(_, end)| *end)
    }

    pub fn open_partitions(&self) -> impl Iterator<Item = PartitionIndex> {
        let all = (0..self.partitions).map(PartitionIndex);
        all.filter(|index| self.end_of(*index).is_none())
    }

    pub fn is_complete(&self) -> bool {
        u32::try_from(self.ends.len()).is_ok_and(|known| known >= self.partitions)
    }
}

impl Catalog {
    pub fn succession(&self, topic: TopicId) -> Option<&Arc<SuccessorLink>> {
        self.successions.get(&topic)
    }

    pub fn successions(&self) -> impl Iterator<Item = (TopicId, &Arc<SuccessorLink>)> {
        self.successions.iter().map(|(id, after)| (*id, after))
    }

    /// Returns the topic's predecessors, oldest first.
    pub fn before(&self, topic: TopicId) -> Vec<TopicId> {
        let mut all = Vec::new();
        let mut next = topic;
        while let Some(id) = self.preceded.get(&next) {
            all.push(*id);
            next = *id;
        }
        all.reverse();
        all
    }

    /// Returns the name that users know a topic by: that of its latest successor, if it was superseded.
    pub fn public_name(&self, topic: &Topic) -> TopicName {
        let newest = self.topic_by_id(self.newest(topic.id));
        newest.map_or(&topic.name, |it| &it.name).clone()
    }

    /// Returns the topic's latest successor, or the topic itself if it has none.
    pub fn newest(&self, mut topic: TopicId) -> TopicId {
        while let Some(next) = self
            .succession(topic)
            .and_then(|it| self.topic_by_id(it.next))
        {
            topic = next.id;
        }
        topic
    }
}

pub(crate) fn predecessor_name(topic: TopicId) -> Option<TopicName> {
    format!("{}{topic}", model::PREDECESSOR_PREFIX).parse().ok()
}
