//! Reads by partition number and offset, for clients that are unaware of a topic's predecessors and successors.
//!
//! A topic and its predecessors are the *links* of a *chain*. Such a client sees partition *n* of a topic as a single
//! log, which is the concatenation of partition *n* of each link, oldest first. Its offsets increase. They skip ahead
//! only where the end of a link is not known for certain, as after a restore.

use std::time::Duration;

use model::{Offset, PartitionIndex, Timestamp, TopicId, TopicName};
use wire::Batch;

use super::{Isolation, ReadAllowance};

/// The topic for which a publisher has built a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpectedTopic {
    /// The topic that currently has the name. If there is none, it may be created.
    Any,
    /// This topic, or its successor if its mode or partition count has changed. Never a recreated topic of the same
    /// name.
    OrSuccessor(TopicId),
    /// Only this topic. If the topic has been superseded and has not already stored the batch, the publish fails with
    /// `Superseded`. The publisher can then assign its records to the new partitions.
    Exactly(TopicId),
}

impl ExpectedTopic {
    pub const fn id(self) -> Option<TopicId> {
        match self {
            Self::Any => None,
            Self::OrSuccessor(id) | Self::Exactly(id) => Some(id),
        }
    }
}

impl From<Option<TopicId>> for ExpectedTopic {
    fn from(id: Option<TopicId>) -> Self {
        id.map_or(Self::Any, Self::OrSuccessor)
    }
}

/// A topic's name, or the id of its chain, which is the id of its oldest predecessor.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicNameOrId {
    Name(TopicName),
    Id(TopicId),
}

/// A long-polling read of stored batches. Partitions are served in the order of the request.
#[derive(Debug, Clone)]
pub struct ChainReadRequest {
    pub topics: Vec<(TopicNameOrId, Vec<ChainPosition>)>,
    /// The bytes to wait for, in all partitions together.
    pub min_bytes: usize,
    /// The size limit of the response. Only the response's first batch may exceed a limit, whether that is this one,
    /// its partition's limit or `share`.
    pub max_bytes: usize,
    pub share: ReadAllowance,
    pub wait: Duration,
    /// If true, the wait also ends when a position advances over offsets that have no records.
    pub reports_skips: bool,
    /// If true, this node serves the read from its own in-sync replicas instead of from the leaders, up to the high
    /// watermark that it knows.
    pub reads_followers: bool,
    pub isolation: Isolation,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChainPosition {
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub max_bytes: usize,
}

/// The result of reading at one [`ChainPosition`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChainReadResult {
    /// The record batches, without signatures. Control batches and duplicates are omitted. The first batch may begin
    /// before the requested position.
    pub batches: Vec<Batch>,
    /// The position for the next read. It may have advanced even if there are no batches.
    pub next: Offset,
    /// The first retained offset. If that offset is in a predecessor on another node, this is only a lower bound.
    pub start: Offset,
    /// The partition's high watermark, in the newest link (the topic or a predecessor) that has this partition.
    pub end: Offset,
    /// The partition's last stable offset, in the same link as `end`.
    pub stable_end: Offset,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetQuery {
    Earliest,
    Latest,
    /// The first record at or after this time.
    Time(Timestamp),
    /// The first of the records that have the largest timestamp.
    MaxTimestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundOffset {
    pub offset: Offset,
    /// The record's timestamp; `None` for the earliest and the latest offset.
    pub timestamp: Option<Timestamp>,
}
