//! The request and response types of consumer groups.

use std::time::Duration;

use model::{NodeId, Offset, PartitionIndex, Timestamp, TopicName};
use wire::cursor::Cursor;

use super::{PollResponse, QueueDescription, ReadStart};

/// A request to join a group. Membership is static: a consumer that rejoins under the same name replaces the existing
/// member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupJoinRequest {
    pub group: String,
    /// The consumer's name, unique in the group.
    pub consumer: String,
    pub topics: Vec<TopicName>,
    pub session_timeout: Duration,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Assignment {
    /// The generation of the rebalance that produced this assignment.
    pub generation: u32,
    pub partitions: Vec<(TopicName, Vec<PartitionIndex>)>,
}

/// A poll by a group member. Joins the group first if necessary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupPollRequest {
    pub group: String,
    pub consumer: String,
    /// The topic to read. The member subscribes to it if necessary.
    pub topic: TopicName,
    /// The position up to which the member has processed records. It is committed before reading, but never moves a
    /// commit backwards. Without it the poll starts at the group's commits, so uncommitted records are redelivered.
    pub done: Option<Cursor>,
    /// The start position for partitions without a commit. Unless it is "earliest", the resolved position is committed
    /// immediately, so that "latest" is resolved once and not on every poll.
    pub start: ReadStart,
    /// Commits the returned records before responding, which gives at-most-once delivery.
    pub auto_commit: bool,
    pub max_records: usize,
    pub wait: Duration,
    /// The maximum time between two polls.
    pub session_timeout: Duration,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberOptions {
    /// The end of the records that the member is still processing. The poll continues from there instead of from the
    /// group's commits. No other member gets those partitions until the records are committed.
    pub after: Option<Cursor>,
    /// The node whose replicas to read. The poll falls back to the leaders if that node does not respond.
    pub prefer: Option<NodeId>,
    /// True for a member that only inspects records. Its position advances only through `after`, and rebalances do not
    /// wait for its commits.
    pub never_commits: bool,
    /// The maximum number of the topic's records that the member may read ahead of its commits. At the limit the poll
    /// waits.
    pub max_uncommitted: Option<u32>,
}

impl From<Option<Cursor>> for MemberOptions {
    fn from(after: Option<Cursor>) -> Self {
        Self {
            after,
            ..Self::default()
        }
    }
}

/// The response to a group poll. The cursor covers only the member's partitions. While the group waits for more
/// members, the assignment is empty with generation 0, and the client should poll again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupPollResponse {
    pub polled: PollResponse,
    pub assignment: Assignment,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CursorCommit {
    pub group: String,
    /// The committing member. `None` is allowed only while the group has no members.
    pub consumer: Option<String>,
    pub cursor: Cursor,
}

/// The groups of all coordinators that responded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupList {
    pub groups: Vec<GroupDescription>,
    /// The coordinators whose groups are missing from the list.
    pub silent: Vec<UnreachableCoordinator>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnreachableCoordinator {
    /// `None` if some groups currently have no coordinator.
    pub node: Option<NodeId>,
    pub reason: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    pub name: String,
    /// `empty`, `preparing_rebalance`, `completing_rebalance` or `stable`.
    pub state: &'static str,
    pub generation: u32,
    pub members: Vec<GroupMember>,
    pub commits: Vec<GroupCommit>,
    /// Subscribed partitions that have records but no commit.
    pub uncommitted: Vec<GroupCommit>,
    /// The time of the last commit, as remembered by the nodes that the group's clients connect to.
    pub committed: Option<Timestamp>,
    /// Set if the group is a queue.
    pub queue: Option<Box<QueueDescription>>,
}

/// A request to reset the offsets of a group or queue in one topic. The group or queue must have no members or workers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupReset {
    pub group: String,
    pub topic: TopicName,
    pub start: ReadStart,
    /// `None` moves all partitions.
    pub partition: Option<PartitionIndex>,
    /// If true, nothing changes, and the description shows the result.
    pub is_dry_run: bool,
}

impl GroupReset {
    pub fn new(group: &str, topic: &TopicName, start: ReadStart) -> Self {
        Self {
            group: group.to_owned(),
            topic: topic.clone(),
            start,
            partition: None,
            is_dry_run: false,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMember {
    pub member_id: String,
    pub consumer: Option<String>,
    pub partitions: Vec<(TopicName, Vec<PartitionIndex>)>,
    /// The client's address, as recorded by the node that it connects to. For a classic member, the client id is
    /// appended.
    pub client: Option<String>,
    /// The time of the client's last request to the node that it connects to.
    pub heard: Option<Timestamp>,
    /// True if two programs use this consumer name at once, so that both receive its messages.
    pub is_shared: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupCommit {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    /// The next offset the group will read.
    pub offset: Offset,
    /// The high watermark; `None` if the partition's leader does not respond.
    pub end: Option<Offset>,
    /// The number of records between `offset` and `end`; `None` if `end` is unknown.
    pub lag: Option<u64>,
    /// The reason why `end` is unknown.
    pub reason: Option<String>,
    /// True if an open transaction blocks the group: its next record is part of the transaction, or comes after the
    /// transaction's first record.
    pub is_held: bool,
}
