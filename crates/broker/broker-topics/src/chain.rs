//! A topic together with its predecessors, for clients that address records by partition and offset only.
//!
//! Partition *n* of a chain is partition *n* of each link, oldest first. A successor continues the offsets of its
//! predecessors, so a partition and an offset identify a link.

use std::sync::Arc;

use broker_api::error::{FetchError, Outage};
use broker_partitions::topic::Topic;
use catalog::{Catalog, SuccessorLink};
use model::{Mode, Offset, PartitionId, PartitionIndex, TopicId};

use super::Topics;

#[derive(Debug)]
pub struct Chain {
    /// Oldest first; the last one is `current`.
    links: Vec<Arc<Topic>>,
    current: Arc<Topic>,
    catalog: Arc<Catalog>,
    /// False if this node has not opened a predecessor yet, so that `links` lacks it.
    is_whole: bool,
}

/// One partition of one link, with the offsets that belong to it.
#[derive(Debug, Clone)]
pub struct ChainLog {
    pub topic: Arc<Topic>,
    pub index: PartitionIndex,
    /// The lowest offset that the link can assign.
    pub first: Offset,
    /// The final end offset, once the partition is closed. At least `first`.
    pub end: Option<Offset>,
    /// An offset that the link does not reach.
    limit: Offset,
}

impl Topics {
    pub fn chain(&self, current: &Arc<Topic>) -> Chain {
        let mut links = self.predecessors_of(current);
        links.reverse();
        links.push(Arc::clone(current));
        let catalog = self.node.catalog();
        Chain {
            is_whole: links.len() > catalog.before(current.id).len(),
            links,
            current: Arc::clone(current),
            catalog,
        }
    }

    /// Returns the chain with this [`Chain::id`].
    pub fn chain_by_id(&self, id: TopicId) -> Option<Chain> {
        let current = self.by_name(&self.by_id(id)?.name)?;
        Some(self.chain(&current)).filter(|chain| chain.id() == id)
    }
}

impl Chain {
    /// Returns the id of the first link, which no change of mode or partition count affects.
    pub fn id(&self) -> TopicId {
        self.links().first().unwrap_or(&self.current).id
    }

    pub fn links(&self) -> &[Arc<Topic>] {
        &self.links
    }

    pub const fn current(&self) -> &Arc<Topic> {
        &self.current
    }

    /// Returns the largest partition count of any link.
    pub fn partitions(&self) -> u32 {
        let counts = self.links.iter().map(|link| self.partitions_in(link));
        counts.max().unwrap_or_default()
    }

    /// Returns the link in which a reader at `offset` continues: the first that has the partition and does not end at or
    /// before the offset. Returns the current topic if there is none, even if that lacks the partition.
    pub fn link_at(&self, partition: PartitionIndex, offset: Offset) -> &Arc<Topic> {
        let continues = |link: &&Arc<Topic>| {
            let end = self.succession(link).and_then(|it| it.end_of(partition));
            partition.0 < self.partitions_in(link) && end.is_none_or(|end| offset < end)
        };
        self.links.iter().find(continues).unwrap_or(&self.current)
    }

    /// Returns a partition's logs, oldest first. There is at least one. Omits those that have not started.
    pub fn logs(&self, index: PartitionIndex) -> Result<Vec<ChainLog>, FetchError> {
        if !self.is_whole {
            return Err(FetchError::Unavailable(Outage::TopicNotOpen));
        }
        let limits = self
            .links
            .iter()
            .skip(1)
            .map(|link| link.agreed().jump_offset());
        let limits = limits.chain([Offset::MAX]);
        let mut logs = Vec::new();
        for ((link, first), limit) in self.links.iter().zip(self.first_offsets(index)).zip(limits) {
            // An origin log that is written before its start is known has jumped.
            let is_written = || link.known_end(index) > Some(Offset::ZERO);
            let first = first.or_else(|| is_written().then(|| link.agreed().jump_offset()));
            if let Some(first) = first.filter(|_| index.0 < self.partitions_in(link)) {
                let end = self.succession(link).and_then(|it| it.end_of(index));
                logs.push(ChainLog {
                    topic: Arc::clone(link),
                    index,
                    first,
                    end: end.map(|end| end.max(first)),
                    limit,
                });
            }
        }
        if logs.is_empty() {
            return Err(FetchError::Partition {
                topic: self.current.name.to_string(),
                partition: index,
            });
        }
        Ok(logs)
    }

    /// Returns the offset at which a partition starts in each link, where that is known.
    pub fn first_offsets(&self, index: PartitionIndex) -> Vec<Option<Offset>> {
        let ids = Vec::from_iter(self.links.iter().map(|link| link.id));
        self.catalog.first_offsets(&ids, index)
    }

    pub fn partitions_in(&self, link: &Topic) -> u32 {
        match (self.succession(link), link.mode()) {
            (Some(succession), _) => succession.partitions,
            (None, Mode::Gossip) => self.catalog.slots(),
            (None, Mode::Leader) => link.partition_count(),
        }
    }

    pub fn succession(&self, link: &Topic) -> Option<&Arc<SuccessorLink>> {
        self.catalog.succession(link.id)
    }
}

impl ChainLog {
    pub fn id(&self) -> PartitionId {
        self.topic.partition_id(self.index)
    }

    /// Returns the offset at which readers leave the log. An origin log may hold late messages above it, which move to
    /// the successor.
    pub fn stop(&self) -> Offset {
        self.end.unwrap_or(self.limit)
    }

    /// Returns true if the log has, or may still get, a record at or after `offset`.
    pub fn reaches(&self, offset: Offset) -> bool {
        offset.max(self.first) < self.stop()
    }
}
