//! A topic together with its predecessors, for clients that address records by partition and offset only.
//!
//! Partition *n* of a chain is partition *n* of each link, oldest first. A successor continues the offsets of its
//! predecessors, so a partition and an offset identify a link.

mod commits;

use std::sync::Arc;

use broker_api::error::{FetchError, Outage};
use broker_partitions::replica::Replica;
use broker_partitions::topic::Topic;
use catalog::{Catalog, SuccessorLink};
use links::{CatalogLinks as _, ChainLinks, TopicLinks as _};
use model::{Mode, Offset, PartitionId, PartitionIndex, TopicId};

pub use self::commits::ChainCommits;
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

    /// Returns true if the topic stores records under this id.
    pub fn contains(&self, id: TopicId) -> bool {
        self.links.iter().any(|link| link.id == id)
    }

    /// Returns the ids of all its logs.
    pub fn log_ids(&self) -> Vec<PartitionId> {
        let mut ids = Vec::new();
        for link in &self.links {
            let indexes = (0..self.partitions_in(link)).map(PartitionIndex);
            ids.extend(indexes.map(|index| link.partition_id(index)));
        }
        ids
    }

    /// Returns the ids of one partition's logs, oldest first. Empty if there is no such partition.
    pub fn log_ids_of(&self, index: PartitionIndex) -> Vec<PartitionId> {
        self.links_with(index)
            .map(|(_, link)| link.partition_id(index))
            .collect()
    }

    /// Returns this node's replicas of all its logs.
    pub fn replicas(&self) -> impl Iterator<Item = Arc<Replica>> {
        self.links.iter().flat_map(|link| link.replicas())
    }

    /// Returns the offsets that a cursor in the current link implies for the partitions that it omits.
    pub fn implied_positions(&self) -> impl Iterator<Item = (PartitionIndex, Offset)> {
        let indexes = (0..self.partitions()).map(PartitionIndex);
        indexes.filter(|_| self.links.len() > 1).map(|index| {
            let first = self.first_offsets(index).pop().flatten();
            (index, first.unwrap_or_default())
        })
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
        let continues =
            |link: &&Arc<Topic>| self.end_of(link, partition).is_none_or(|end| offset < end);
        let mut links = self.links_with(partition).map(|(_, link)| link);
        links.find(continues).unwrap_or(&self.current)
    }

    /// Returns a partition's logs, oldest first. There is at least one. Omits those that have not started.
    pub fn logs(&self, index: PartitionIndex) -> Result<Vec<ChainLog>, FetchError> {
        if !self.is_whole {
            return Err(FetchError::Unavailable(Outage::TopicNotOpen));
        }
        let later = self.links.iter().skip(1);
        let limits = later.map(|link| link.agreed().jump_offset());
        let limits = limits.chain([Offset::MAX]);
        let mut logs = Vec::new();
        for ((link, first), limit) in self.links.iter().zip(self.first_offsets(index)).zip(limits) {
            // An origin log that is written before its start is known has jumped.
            let is_written = || link.known_end(index) > Some(Offset::ZERO);
            let first = first.or_else(|| is_written().then(|| link.agreed().jump_offset()));
            if let Some(first) = first.filter(|_| index.0 < self.partitions_in(link)) {
                let end = self.end_of(link, index);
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
    fn first_offsets(&self, index: PartitionIndex) -> Vec<Option<Offset>> {
        let ids = Vec::from_iter(self.links.iter().map(|link| link.id));
        self.catalog.first_offsets(&ids, index)
    }

    /// Returns the links that have a partition, oldest first, each with its position in the chain.
    fn links_with(
        &self,
        index: PartitionIndex,
    ) -> impl DoubleEndedIterator<Item = (usize, &Arc<Topic>)> {
        let links = self.links.iter().enumerate();
        links.filter(move |(_, link)| index.0 < self.partitions_in(link))
    }

    fn end_of(&self, link: &Topic, index: PartitionIndex) -> Option<Offset> {
        self.succession(link)?.end_of(index)
    }
}

impl ChainLinks for Chain {
    type Topic = Topic;

    fn links(&self) -> &[Arc<Topic>] {
        &self.links
    }

    fn partitions_in(&self, link: &Topic) -> u32 {
        match (self.succession(link), link.mode()) {
            (Some(succession), _) => succession.partitions,
            (None, Mode::Gossip) => self.catalog.slots(),
            (None, Mode::Leader) => link.partition_count(),
        }
    }

    fn succession(&self, link: &Topic) -> Option<&Arc<SuccessorLink>> {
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
