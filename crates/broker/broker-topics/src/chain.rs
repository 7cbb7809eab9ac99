//! A topic together with its predecessors, for clients that address records by partition and offset only.
//!
//! A predecessor is a topic from before a change of mode or partition count. Each of these topics is a *link* of the
//! *chain*, and one partition of one link is a *log*. Partition *n* of a chain is partition *n* of each link, oldest
//! first. A successor continues the offsets of its predecessors, so a partition and an offset identify a link.

mod commits;

use std::sync::Arc;

use broker_api::error::{FetchError, Outage};
use broker_partitions::replica::Replica;
use broker_partitions::topic::Topic;
use catalog::{Catalog, LogSpan, SuccessorLink};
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

/// One partition of a topic or of one of its predecessors, with the offsets that belong to it.
#[derive(Debug, Clone)]
pub struct ChainLog {
    pub topic: Arc<Topic>,
    pub index: PartitionIndex,
    /// The log's offset range. It is always [`LogSpan::Open`] or [`LogSpan::Closed`].
    pub span: LogSpan,
    /// The first offset of `span`.
    pub first: Offset,
}

/// One partition of a topic or of one of its predecessors. Unlike in a [`ChainLog`], its start offset may still be
/// unknown.
#[derive(Debug, Clone, Copy)]
struct LinkLog<'a> {
    /// The index of `link` in `Chain::links`.
    place: usize,
    link: &'a Arc<Topic>,
    span: LogSpan,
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
    /// Returns the id of the oldest predecessor, or of the topic itself if it has none. This id is stable across
    /// changes of mode and partition count.
    pub fn id(&self) -> TopicId {
        self.links().first().unwrap_or(&self.current).id
    }

    /// Returns true if `id` is that of the topic or of one of its predecessors.
    pub fn contains(&self, id: TopicId) -> bool {
        self.links.iter().any(|link| link.id == id)
    }

    /// Returns the ids of all partitions of the topic and its predecessors.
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
        self.logs_in(index)
            .map(|log| log.link.partition_id(index))
            .collect()
    }

    /// Returns this node's replicas of the topic and its predecessors.
    pub fn replicas(&self) -> impl Iterator<Item = Arc<Replica>> {
        self.links.iter().flat_map(|link| link.replicas())
    }

    /// Returns true if this node has all records of the predecessors from `first` on, so that it can read them without
    /// other nodes. The current topic is not checked.
    pub fn is_local_from(&self, first: TopicId) -> bool {
        let links = self.links.iter().skip_while(|it| it.id != first);
        let mut predecessors = links.filter(|it| it.id != self.current.id);
        self.is_whole && self.contains(first) && predecessors.all(|it| self.is_local(it))
    }

    fn is_local(&self, link: &Topic) -> bool {
        (0..self.partitions_in(link))
            .map(PartitionIndex)
            .all(|index| {
                let end = link
                    .replica(index)
                    .map_or(Offset::ZERO, |it| it.stable_end());
                self.catalog
                    .span(link.partition_id(index))
                    .is_finished_at(end)
            })
    }

    /// Returns the offset of each partition for a cursor in the current topic that has no position for that partition.
    /// Returns nothing if the topic has no predecessors.
    pub fn implied_positions(&self) -> impl Iterator<Item = (PartitionIndex, Offset)> {
        let indexes = (0..self.partitions()).map(PartitionIndex);
        indexes.filter(|_| self.links.len() > 1).map(|index| {
            let last = self.logs_in(index).next_back().and_then(|log| {
                if log.link.id == self.current.id {
                    // The cursor is at the partition's start. Use the start even if the topic has been superseded
                    // since.
                    log.span.first()
                } else {
                    // Only predecessors have this partition, and a cursor in the current topic has finished them.
                    log.span.end()
                }
            });
            (index, last.unwrap_or_default())
        })
    }

    pub const fn current(&self) -> &Arc<Topic> {
        &self.current
    }

    /// Returns the largest partition count among the topic and its predecessors.
    pub fn partitions(&self) -> u32 {
        let counts = self.links.iter().map(|link| self.partitions_in(link));
        counts.max().unwrap_or_default()
    }

    /// Returns the topic or predecessor in which a reader at `offset` continues: the oldest one that has the partition
    /// and does not end at or before `offset`.
    ///
    /// If there is none, returns the current topic, even if that does not have the partition.
    pub fn link_at(&self, partition: PartitionIndex, offset: Offset) -> &Arc<Topic> {
        let continues = |log: &LinkLog<'_>| log.span.end().is_none_or(|end| offset < end);
        let found = self.logs_in(partition).find(continues);
        found.map_or(&self.current, |log| log.link)
    }

    /// Returns a partition's logs, oldest first, omitting the logs that have not started. The result is never empty.
    pub fn logs(&self, index: PartitionIndex) -> Result<Vec<ChainLog>, FetchError> {
        if !self.is_whole {
            return Err(FetchError::Unavailable(Outage::TopicNotOpen));
        }

        let started = self
            .logs_in(index)
            .filter_map(|LinkLog { link, span, .. }| {
                let span = match span {
                    // A node may write to its origin log before the predecessor's final offset is known. The log then
                    // begins at the topic's jump offset, which is above all earlier offsets.
                    LogSpan::Pending { limit } if link.known_end(index) > Some(Offset::ZERO) => {
                        let first = link.agreed().jump_offset();
                        LogSpan::Open { first, limit }
                    }
                    span => span,
                };
                Some(ChainLog {
                    topic: Arc::clone(link),
                    index,
                    span,
                    first: span.first()?,
                })
            });
        let logs = Vec::from_iter(started);
        debug_assert!(
            logs.is_sorted_by(|a, b| a.span.end().unwrap_or(a.first) <= b.first),
            "the spans of a partition overlap"
        );

        if logs.is_empty() {
            return Err(FetchError::Partition {
                topic: self.current.name.to_string(),
                partition: index,
            });
        }
        Ok(logs)
    }

    /// Returns partition `index` of the topic and of each predecessor that has it, oldest first.
    fn logs_in(&self, index: PartitionIndex) -> impl DoubleEndedIterator<Item = LinkLog<'_>> {
        let ids = self.links.iter().map(|link| link.id);
        let spans = self.catalog.spans_in(ids, index);
        let logs = self.links.iter().zip(spans).enumerate();
        let logs = logs.map(|(place, (link, span))| LinkLog { place, link, span });
        Vec::from_iter(logs.filter(|log| index.0 < self.partitions_in(log.link))).into_iter()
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
}
