//! The calls of `POST /admin/backup`. Any node answers them, and each may be repeated.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use catalog::ReplicationSettings;
use model::{
    ClusterId, NodeId, Offset, PartitionId, PartitionIndex, Timestamp, TopicId, TopicName,
};
use wire::Batch;

use crate::contents::{Access, DelayedMessage, SavedGroup, SavedTopic};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    DescribeCluster,
    ReadAccess,
    /// Reads a page of the groups and queues in one partition of `__groups`.
    ReadGroups {
        partition: PartitionIndex,
        after: Option<String>,
    },
    ReadDelayed {
        topic: TopicName,
        after: Option<String>,
    },
    /// Describes a topic, with ends that include every record that was acknowledged before the call.
    DescribeTopic(TopicName),
    Read(Read),
    /// Creates a hidden topic with these links, or resumes the one that `backup` has begun.
    BeginTopic {
        topic: Box<SavedTopic>,
        backup: String,
    },
    Append(Append),
    /// Adds commits to a group, or replaces the state of a queue.
    PutGroup(Box<SavedGroup>),
    PutDelayed {
        topic: TopicId,
        messages: Vec<DelayedMessage>,
    },
    /// Adds the users and rules, and then reveals the topics. One call does both, because the first user may lock the
    /// caller out.
    Finish {
        topics: Vec<TopicId>,
        access: Access,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    Done,
    Cluster(ClusterSummary),
    Access(Access),
    Groups {
        groups: Vec<SavedGroup>,
        has_more: bool,
    },
    /// `is_incomplete` is true if a node that may hold further ones did not answer.
    Delayed {
        messages: Vec<DelayedMessage>,
        next: Option<String>,
        is_incomplete: bool,
    },
    /// `unreachable` has the nodes that may hold further messages of a gossip topic.
    Topic {
        topic: Box<SavedTopic>,
        at: Timestamp,
        unreachable: Vec<NodeId>,
    },
    Batches(BatchPage),
    /// `links` has the new id of each link, and then that of the successor if the topic is in gossip mode.
    Begun {
        links: Vec<TopicId>,
        replication: ReplicationSettings,
    },
    /// The committed end of the log.
    Appended(Offset),
    /// The users that existed already, and were left as they are.
    Finished(Vec<String>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterSummary {
    pub id: ClusterId,
    pub time: Timestamp,
    /// True if any node encrypts its records.
    pub encrypts: bool,
    pub topics: Vec<TopicName>,
    /// The topics that are being restored, each with the identifier of its backup.
    pub restoring: Vec<(TopicName, String)>,
    /// The subset of `topics` that was restored from a backup.
    pub restored: Vec<TopicName>,
}

/// Reads the batches of a log from the one that contains `from`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Read {
    pub log: PartitionId,
    pub from: Offset,
    /// The [holders](crate::contents::Log::holders) of an origin log.
    pub holders: Vec<NodeId>,
    /// The ends up to which the backup reads the origin logs of the link. Of a batch that two of them have before those
    /// ends, only the copy that groups read is returned.
    pub ends: Vec<Offset>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BatchPage {
    /// The bounds of the log.
    pub start: Offset,
    pub end: Offset,
    /// Without control batches and signatures.
    pub batches: Vec<Batch>,
    pub next: Offset,
    /// True if the offsets before `next` were skipped, because no replica can read them.
    pub is_damaged: bool,
}

/// Appends batches at their own offsets to a topic that is being restored. Those that it has are skipped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Append {
    pub log: PartitionId,
    /// The end that the log must have reached. Otherwise nothing is appended.
    pub from: Offset,
    pub batches: Vec<Batch>,
    /// The end to which the log advances after the batches.
    pub until: Offset,
    /// The offset before which the log is deleted.
    pub start: Offset,
}
