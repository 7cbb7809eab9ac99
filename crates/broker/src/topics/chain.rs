//! A topic together with its predecessors, for clients that address records by partition and offset only.
//!
//! Partition *n* of a chain is partition *n* of each link, oldest first. A successor's offsets begin above those of its
//! predecessors, so an offset identifies its link.

use std::sync::Arc;

use catalog::{Catalog, Succession};
use model::{Mode, Offset, PartitionIndex, TopicId};

use super::Topics;
use crate::topic::Topic;

#[derive(Debug)]
pub(crate) struct Chain {
    /// Oldest first; the last one is `current`.
    links: Vec<Arc<Topic>>,
    current: Arc<Topic>,
    catalog: Arc<Catalog>,
}

impl Topics {
    pub(crate) fn chain(&self, current: &Arc<Topic>) -> Chain {
        let mut links = self.predecessors_of(current);
        links.reverse();
        links.push(Arc::clone(current));
        Chain {
            links,
            current: Arc::clone(current),
            catalog: self.node.catalog(),
        }
    }
}

impl Chain {
    /// Returns the id of the first link, which no change of mode or partition count affects.
    pub(crate) fn id(&self) -> TopicId {
        self.links().first().unwrap_or(&self.current).id
    }

    pub(crate) fn links(&self) -> &[Arc<Topic>] {
        &self.links
    }

    pub(crate) const fn current(&self) -> &Arc<Topic> {
        &self.current
    }

    /// Returns the largest partition count of any link.
    pub(crate) fn partitions(&self) -> u32 {
        let counts = self.links.iter().map(|link| self.partitions_in(link));
        counts.max().unwrap_or_default()
    }

    /// Returns the link in which a reader at `offset` continues: the first that has the partition and does not end at or
    /// before the offset. Returns the current topic if there is none, even if that lacks the partition.
    pub(crate) fn link_at(&self, partition: PartitionIndex, offset: Offset) -> &Arc<Topic> {
        let continues = |link: &&Arc<Topic>| {
            let end = self.succession(link).and_then(|it| it.end_of(partition));
            partition.0 < self.partitions_in(link) && end.is_none_or(|end| offset < end)
        };
        self.links.iter().find(continues).unwrap_or(&self.current)
    }

    pub(crate) fn partitions_in(&self, link: &Topic) -> u32 {
        match (self.succession(link), link.mode()) {
            (Some(succession), _) => succession.partitions,
            (None, Mode::Gossip) => self.catalog.slots(),
            (None, Mode::Leader) => link.partition_count(),
        }
    }

    pub(crate) fn succession(&self, link: &Topic) -> Option<&Arc<Succession>> {
        self.catalog.succession(link.id)
    }
}
