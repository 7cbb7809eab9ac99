//! Reads by partition number and offset, for clients that know nothing of successors.
//!
//! To such a client, partition *n* of a topic is one log: the partitions *n* of all links of the topic's chain, oldest
//! first. Its offsets increase, and have a gap only where they had to jump.

use std::time::Duration;

use model::{Offset, PartitionIndex, Timestamp, TopicId, TopicName};
use wire::Batch;

use super::{Isolation, ReadAllowance};

/// The topic for which a publisher has built a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpectedTopic {
    /// The topic that currently has the name. If there is none, it may be created.
    Any,
    /// This topic, or after a change of mode or partitions its successor. Never a recreated topic of the same name.
    OrSuccessor(TopicId),
    /// Only this topic. After a change, a batch that it has not stored fails with `Superseded`, so that the publisher can
    /// assign its records to the new partitions.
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

/// A topic's name, or the id of its chain.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicKey {
    Name(TopicName),
    Id(TopicId),
}

/// A long-polling read of stored batches. Partitions are served in the order of the request.
#[derive(Debug, Clone)]
pub struct ChainReadRequest {
    pub topics: Vec<(TopicKey, Vec<ChainPosition>)>,
    /// The bytes to wait for, in all partitions together.
    pub min_bytes: usize,
    /// The limit on the response. Only its first batch may exceed this limit, that of its partition, or the share.
    pub max_bytes: usize,
    pub share: ReadAllowance,
    pub wait: Duration,
    /// True if the wait also ends when a position has moved over offsets without records.
    pub reports_skips: bool,
    /// True if this node's in-sync replicas serve the read, up to the high watermark known here, instead of the leaders.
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
    /// Unsigned batches of records; never control batches or duplicates. The first may begin before the position.
    pub batches: Vec<Batch>,
    /// The position for the next read. It may have advanced even if there are no batches.
    pub next: Offset,
    /// The first retained offset, or a lower bound if that lies in a predecessor on another node.
    pub start: Offset,
    /// The high watermark of the partition's last link.
    pub end: Offset,
    /// The last stable offset of that link.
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
