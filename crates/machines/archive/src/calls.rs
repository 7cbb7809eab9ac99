//! The calls of `POST /admin/backup`. Any node answers them, and each may be repeated.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use catalog::ReplicationSettings;
use model::{
    ClusterId, NodeId, Offset, PartitionId, PartitionIndex, ProducerId, Timestamp, TopicId,
    TopicName,
};
use wire::{Batch, BatchHeader};

use crate::contents::{DelayedMessage, SavedAccess, SavedGroup, SavedSession, SavedTopic};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    DescribeCluster,
    /// Like `DescribeCluster`, from a catalog that may be stale. It needs no majority.
    DescribeLastKnown,
    ReadAccess,
    /// Reads a page of the groups and queues in one partition of `__groups`.
    ReadGroups {
        partition: PartitionIndex,
        after: Option<String>,
    },
    /// Reads a page of the MQTT sessions in one partition of `__hark_mqtt`.
    ReadSessions {
        partition: PartitionIndex,
        after: Option<String>,
    },
    ReadDelayed {
        topic: TopicName,
        after: Option<String>,
    },
    /// Describes a topic, with ends that include every record that was acknowledged before the call.
    DescribeTopic(TopicName),
    Read(ReadLogRequest),
    /// Pauses the commits of all transactions for a few seconds at most. Returns [`Response::Paused`], or [`Response::Done`]
    /// if the cluster has had no transaction, or has nodes that cannot pause.
    PauseCommits,
    /// Records which transactions are committed, and ends the pause. Returns [`Response::Cut`].
    Cut(CommitPause),
    /// Like `DescribeTopic`, but the end offsets include the records of open transactions.
    DescribePastOpen(TopicName),
    /// Like `Read` in leader mode, with the batches of open transactions. Returns [`Response::BatchesPastOpen`].
    ReadPastOpen(ReadLogRequest),
    /// Like `DescribeTopic`, or like `DescribePastOpen` if `is_past_open` is set. Returns [`Response::TopicState`]. With
    /// `skips_unavailable`, the call succeeds even if some leaders do not answer.
    DescribeState {
        topic: TopicName,
        is_past_open: bool,
        skips_unavailable: bool,
    },
    /// Creates a hidden topic with these links, or resumes the one that `backup` has begun.
    BeginTopic {
        topic: Box<SavedTopic>,
        backup: String,
    },
    Append(AppendLogRequest),
    /// Adds commits to a group, or replaces the state of a queue.
    PutGroup(Box<SavedGroup>),
    /// Stores sessions, each with those of its topics that are being restored. Returns [`Response::SessionsStored`].
    PutSessions(Vec<(SavedSession, Vec<TopicName>)>),
    PutDelayed {
        topic: TopicId,
        messages: Vec<DelayedMessage>,
    },
    /// Adds the users and rules, and then reveals the topics. One call does both, because the first user may lock the
    /// caller out.
    Finish {
        topics: Vec<TopicId>,
        access: SavedAccess,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    Done,
    Cluster(ClusterSummary),
    Access(SavedAccess),
    Groups {
        groups: Vec<SavedGroup>,
        has_more: bool,
    },
    Sessions {
        sessions: Vec<SavedSession>,
        next: Option<String>,
    },
    /// False if the memory for sessions is used up.
    SessionsStored(bool),
    /// A page of delayed messages. `is_incomplete` is true if a node that may hold more of them did not answer.
    Delayed {
        messages: Vec<DelayedMessage>,
        next: Option<String>,
        is_incomplete: bool,
    },
    /// A topic's description. `unreachable` lists the nodes that did not answer and may hold more messages of a gossip
    /// topic.
    Topic {
        topic: Box<SavedTopic>,
        at: Timestamp,
        unreachable: Vec<NodeId>,
    },
    TopicState(Box<TopicState>),
    Batches(BatchPage),
    /// The pause of commits, or `None` if a coordinator or an earlier commit was too slow.
    Paused(Option<CommitPause>),
    /// The committed transactions of each log, or `None` if the pause had already ended or a coordinator has changed.
    Cut(Option<Vec<LogCut>>),
    /// Batches, including those of open transactions. In a log that has had a transaction, compaction has removed a record
    /// only if a record before `superseding_end` supersedes it.
    BatchesPastOpen {
        page: BatchPage,
        superseding_end: Option<Offset>,
    },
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

/// A topic with the extents of its logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicState {
    pub topic: SavedTopic,
    pub at: Timestamp,
    /// The nodes that may hold further messages of a gossip topic.
    pub unreachable: Vec<NodeId>,
    /// The partitions whose leader did not answer. Each is described by the committed extent of another replica, which is
    /// then its holder, or has no extent.
    pub unavailable: Vec<PartitionId>,
    /// The last time at which records may have been deleted other than by retention.
    pub deleted_at: Option<Timestamp>,
}

/// Identifies a pause of commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommitPause {
    pub id: u64,
    /// The sum of the coordinators' leader epochs.
    pub epochs: u64,
}

/// The transactions that were committed in a log during a pause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogCut {
    pub log: PartitionId,
    pub start: Offset,
    pub end: Offset,
    /// The producer and the first offset of each transaction that had no marker before `end`.
    pub open: Vec<(ProducerId, Offset)>,
}

/// A request for the batches of a log, starting with the one that contains `from`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadLogRequest {
    pub log: PartitionId,
    pub from: Offset,
    /// The [holders](crate::contents::SavedLog::holders) of a log that is not read from a leader.
    pub holders: Vec<NodeId>,
    /// The end offsets up to which the backup reads the link's origin logs. If two of these logs hold the same batch before
    /// their ends, only the copy that consumer groups read is returned.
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

/// A request to append batches at their original offsets to a topic that is being restored. Duplicates are skipped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendLogRequest {
    pub log: PartitionId,
    /// The end that the log must have reached. Otherwise nothing is appended.
    pub from: Offset,
    pub batches: Vec<Batch>,
    /// The end to which the log advances after the batches.
    pub until: Offset,
    /// The offset before which the log is deleted.
    pub start: Offset,
}

impl LogCut {
    /// Returns true if a batch belongs to a transaction that was open during the pause, or began later.
    pub fn excludes(&self, header: &BatchHeader) -> bool {
        let at = header.base_offset;
        let is_open = |id| {
            self.open
                .iter()
                .any(|(producer, first)| *producer == id && *first <= at)
        };
        header
            .transactional_producer()
            .is_some_and(|it| at >= self.end || is_open(it.id))
    }

    /// Returns the offset before which nothing is excluded.
    pub fn stable_end(&self) -> Offset {
        self.open
            .iter()
            .fold(self.end, |end, (_, first)| end.min(*first))
    }
}
