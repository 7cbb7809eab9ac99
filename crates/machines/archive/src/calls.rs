//! The calls of `POST /admin/backup`. Any node can serve them, and each is safe to retry.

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
    /// Like `DescribeCluster`, but uses the local catalog, which may be stale. It needs no majority.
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
    /// Describes a topic. The end offsets include every record that was acknowledged before the call.
    DescribeTopic(TopicName),
    Read(ReadLogRequest),
    /// Pauses the commits of all transactions for a few seconds at most, so that a backup contains each transaction
    /// completely or not at all.
    ///
    /// Returns [`Response::Paused`]. Returns [`Response::Done`] instead if the cluster has never had a transaction, or
    /// has nodes that cannot pause.
    PauseCommits,
    /// Reads the end offset and the open transactions of each log, and then ends the pause of commits. Returns
    /// [`Response::Cut`].
    Cut(CommitPause),
    /// Like `DescribeTopic`, but the end offsets include the records of open transactions.
    DescribePastOpen(TopicName),
    /// Like `Read` in leader mode, but includes the batches of open transactions. Returns
    /// [`Response::BatchesPastOpen`].
    ReadPastOpen(ReadLogRequest),
    /// Like `DescribeTopic`, or like `DescribePastOpen` if `is_past_open` is set. Returns [`Response::TopicState`]. With
    /// `skips_unavailable`, the call succeeds even if some leaders do not answer.
    DescribeState {
        topic: TopicName,
        is_past_open: bool,
        skips_unavailable: bool,
    },
    /// Begins the restore of a topic: creates the topic and its predecessors, hidden from clients. If a restore from
    /// the same `backup` has already begun, resumes it.
    BeginTopic {
        topic: Box<SavedTopic>,
        backup: String,
    },
    Append(AppendLogRequest),
    /// Adds committed offsets to a group, or replaces the state of a queue.
    PutGroup(Box<SavedGroup>),
    /// Stores MQTT sessions. Each session comes with the list of its topics that are being restored. Returns
    /// [`Response::SessionsStored`].
    PutSessions(Vec<(SavedSession, Vec<TopicName>)>),
    PutDelayed {
        topic: TopicId,
        messages: Vec<DelayedMessage>,
    },
    /// Adds the users and rules, and then makes the restored topics visible. One call does both, because adding the
    /// first user may lock the caller out.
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
    /// True if the sessions were stored, and false if the memory for sessions is used up.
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
    /// The pause of commits, or `None` if the pause could not begin because a coordinator or an earlier commit was too
    /// slow.
    Paused(Option<CommitPause>),
    /// The state of each log during the pause of commits.
    ///
    /// `None` if the pause had already ended, or a transaction coordinator has moved, because transactions may then
    /// have committed while the logs were read.
    Cut(Option<Vec<LogCut>>),
    /// A page of batches, including those of open transactions. If the log has ever had a transaction,
    /// `superseding_end` bounds compaction: a record has been removed only if a newer record before that offset
    /// supersedes it.
    BatchesPastOpen {
        page: BatchPage,
        superseding_end: Option<Offset>,
    },
    /// The restore has begun.
    ///
    /// `links` has the new id of each of the [saved links](crate::contents::SavedTopic::links). For a topic in gossip
    /// mode, one more id follows: that of the successor that will accept new records.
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
    /// The partitions whose leader did not respond.
    ///
    /// For each, `topic` has the committed offset range of another replica, and lists that replica's node in `holders`.
    /// If there is no such replica, the partition has no range.
    pub unavailable: Vec<PartitionId>,
    /// The last time at which records may have been deleted other than by retention.
    pub deleted_at: Option<Timestamp>,
}

/// Identifies a pause of commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommitPause {
    pub id: u64,
    /// The sum of the transaction coordinators' leader epochs. If it changes, a coordinator has moved to a node that
    /// knows nothing of the pause.
    pub epochs: u64,
}

/// The offset range and the open transactions of one log while commits were paused. A backup leaves out the
/// transactions that were open then, or began later.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogCut {
    pub log: PartitionId,
    pub start: Offset,
    pub end: Offset,
    /// The producer and the first offset of each transaction that had no commit or abort marker before `end`.
    pub open: Vec<(ProducerId, Offset)>,
}

/// A request for the batches of a log, starting with the one that contains `from`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadLogRequest {
    pub log: PartitionId,
    pub from: Offset,
    /// The nodes to read from, if the log is not read from a leader. See [holders](crate::contents::SavedLog::holders).
    pub holders: Vec<NodeId>,
    /// For a gossip topic, the end offsets up to which the backup reads each origin log.
    ///
    /// A retried batch can be in several origin logs. If two copies lie before these ends, only the primary copy is
    /// returned, which is the one that consumer groups read.
    pub ends: Vec<Offset>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BatchPage {
    /// The log's start offset.
    pub start: Offset,
    pub end: Offset,
    /// The batches, without control batches and signatures.
    pub batches: Vec<Batch>,
    pub next: Offset,
    /// True if the offsets before `next` were skipped, because no replica can read them.
    pub is_damaged: bool,
}

/// A request to append batches at their original offsets to a topic that is being restored. Duplicates are skipped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendLogRequest {
    pub log: PartitionId,
    /// The end offset that the log must already have reached. If it has not, nothing is appended.
    pub from: Offset,
    pub batches: Vec<Batch>,
    /// The end offset to which the log advances after the batches have been appended.
    pub until: Offset,
    /// The log's new start offset. Earlier records are deleted.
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
