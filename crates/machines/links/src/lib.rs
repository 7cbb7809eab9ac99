//! Access to a topic's past.
//!
//! After a restore or a change of mode or partition count, a topic is a chain of links, each superseded by the next.
//! The methods that navigate from one link to another are defined in this crate's traits, so only crates that depend on
//! this crate can call them. Groups, queues, MQTT and the other services do not depend on it, and use `broker-read` or
//! a `Chain` instead.

#![no_std]

extern crate alloc;

use alloc::sync::Arc;
use alloc::vec::Vec;

use model::{Offset, PartitionIndex, Timestamp, TopicId};

pub mod prelude {
    pub use super::{CatalogLinks as _, ChainLinks as _, TopicLinks as _};
}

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
    /// Returns the end that a partition has reported, or `None` until it is closed. It may be 0 for an empty log, so only the catalog
    /// interprets it, as a `LogSpan`.
    pub fn stored_end(&self, partition: PartitionIndex) -> Option<Offset> {
        let at = self
            .ends
            .binary_search_by_key(&partition, |(index, _)| *index);
        self.ends.get(at.ok()?).map(|(_, end)| *end)
    }

    pub fn open_partitions(&self) -> impl Iterator<Item = PartitionIndex> {
        let all = (0..self.partitions).map(PartitionIndex);
        all.filter(|index| self.stored_end(*index).is_none())
    }

    pub fn is_complete(&self) -> bool {
        u32::try_from(self.ends.len()).is_ok_and(|known| known >= self.partitions)
    }
}

/// Navigates between links by topic id, using the catalog.
pub trait CatalogLinks {
    fn succession(&self, topic: TopicId) -> Option<&Arc<SuccessorLink>>;

    fn successions(&self) -> impl Iterator<Item = (TopicId, &Arc<SuccessorLink>)>;

    /// Returns the topic's predecessors, oldest first.
    fn before(&self, topic: TopicId) -> Vec<TopicId>;

    /// Returns a superseded topic's successors, oldest first.
    fn after(&self, topic: TopicId) -> impl Iterator<Item = TopicId> {
        let next = |id: &TopicId| Some(self.succession(*id)?.next);
        core::iter::successors(next(&topic), next)
    }
}

/// The links that a node has opened.
pub trait TopicLinks {
    type Topic;

    fn succession(&self, topic: &Self::Topic) -> Option<Arc<SuccessorLink>>;

    /// Returns a topic's predecessors, newest first.
    fn predecessors_of(&self, topic: &Self::Topic) -> Vec<Arc<Self::Topic>>;

    /// Returns the successor's id if a reader at `positions` has finished a closed topic.
    fn next_after(
        &self,
        topic: &Self::Topic,
        positions: &[(PartitionIndex, Offset)],
    ) -> Option<TopicId>;
}

/// The links of one topic, in one revision of the catalog.
pub trait ChainLinks {
    type Topic;

    /// Returns all links, oldest first.
    fn links(&self) -> &[Arc<Self::Topic>];

    fn succession(&self, link: &Self::Topic) -> Option<&Arc<SuccessorLink>>;

    fn partitions_in(&self, link: &Self::Topic) -> u32;
}
