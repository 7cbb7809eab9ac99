//! Topics that go on under their name in another mode.
//!
//! To change its mode, a topic is succeeded by another one, which takes its name. The old one refuses new records,
//! and where each of its partitions ended is written down once that is known. So a reader can tell when it has read all of
//! it, and goes on in the next.

use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use model::{Offset, PartitionIndex, Timestamp, TopicId, TopicName};

use crate::{Catalog, Topic};

/// What came after a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Succession {
    /// The topic that has its name now, or had it next.
    pub next: TopicId,
    /// Since when.
    pub since: Timestamp,
    /// How many partitions the old one has; of a gossiped topic, how many nodes may have written to it.
    pub partitions: u32,
    /// One past the last record of each partition that is known to be complete, in the order of their numbers.
    pub ends: Vec<(PartitionIndex, Offset)>,
}

impl Succession {
    /// Where a partition ended, once that is known.
    #[must_use]
    pub fn end_of(&self, partition: PartitionIndex) -> Option<Offset> {
        let at = self
            .ends
            .binary_search_by_key(&partition, |(index, _)| *index);
        self.ends.get(at.ok()?).map(|(_, end)| *end)
    }

    /// Whether all ends are known.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        u32::try_from(self.ends.len()).is_ok_and(|known| known >= self.partitions)
    }
}

impl Catalog {
    /// What came after a topic, if another one has taken its name.
    #[must_use]
    pub fn succession(&self, topic: TopicId) -> Option<&Arc<Succession>> {
        self.successions.get(&topic)
    }

    /// All topics that were succeeded, with what came after.
    pub fn successions(&self) -> impl Iterator<Item = (TopicId, &Arc<Succession>)> {
        self.successions.iter().map(|(id, after)| (*id, after))
    }

    /// The topics that this one has succeeded, the oldest first.
    #[must_use]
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

    /// The name under which users know a topic, also when another one has it now.
    #[must_use]
    pub fn public_name(&self, topic: &Topic) -> TopicName {
        let mut last = topic;
        while let Some(next) = self
            .succession(last.id)
            .and_then(|it| self.topic_by_id(it.next))
        {
            last = next;
        }
        last.name.clone()
    }
}

/// The name of a topic that was succeeded.
pub(crate) fn former_name(topic: TopicId) -> Option<TopicName> {
    format!("{}{topic}", model::FORMER_PREFIX).parse().ok()
}
