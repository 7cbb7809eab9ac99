//! Groups: what is asked of them, and what is answered.

use std::time::Duration;

use model::{NodeId, Offset, PartitionIndex, Timestamp, TopicName};
use wire::cursor::Cursor;

use super::{Polled, Start};

/// A member that reads as part of a group. The consumer's name is its identity: the same name
/// coming back takes its old place (a static member).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSubscribe {
    /// The group; made when first named.
    pub group: String,
    /// The consumer's name, unique in its group.
    pub consumer: String,
    /// Topics it reads.
    pub topics: Vec<TopicName>,
    /// How long it may be silent.
    pub session_timeout: Duration,
}

/// What a member has been given.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Assignment {
    /// Which rebalance gave it.
    pub generation: u32,
    /// The member's partitions.
    pub partitions: Vec<(TopicName, Vec<PartitionIndex>)>,
}

/// A poll by a member of a group. Joins the group first if it is not in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupPoll {
    /// The group.
    pub group: String,
    /// The consumer's name.
    pub consumer: String,
    /// The topic to read (the member subscribes to it if it does not yet).
    pub topic: TopicName,
    /// What the member has finished: committed before anything is read. Without it reading goes on
    /// at the group's commits, so records that were not committed come again. Never moves a commit
    /// back.
    pub done: Option<Cursor>,
    /// Where a partition begins that the group never committed. Unless it is the earliest, the place
    /// found is committed at once, so that "latest" is looked up once and not at every poll.
    pub start: Start,
    /// Commit what this answer holds while answering: at most once.
    pub auto_commit: bool,
    /// See [`Poll::max_records`].
    pub max_records: usize,
    /// See [`Poll::wait`].
    pub wait: Duration,
    /// How long the member may be silent between two polls.
    pub session_timeout: Duration,
}

/// The optional parts of a [`GroupPoll`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberOptions {
    /// The end of the records that the member is still processing. The poll continues there instead of at the group's
    /// commits, and no other member gets those partitions until the records are committed.
    pub after: Option<Cursor>,
    /// The node whose replicas are read. If it does not answer, the leaders are read.
    pub prefer: Option<NodeId>,
    /// Whether the member only looks at records: it advances by `after` alone, and no handover waits for it.
    pub never_commits: bool,
    /// The most records of the topic that a member that reads ahead has uncommitted. The poll waits for its commits.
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

/// The answer to a group poll. The cursor covers the member's partitions only. While the group is
/// still waiting for other members, generation 0 with no partitions: poll again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupPolled {
    /// What there was.
    pub polled: Polled,
    /// What the member holds now.
    pub assignment: Assignment,
}

/// Progress of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Commit {
    /// The group.
    pub group: String,
    /// The member that commits; `None` only while the group has no members.
    pub consumer: Option<String>,
    /// What is finished.
    pub cursor: Cursor,
}

/// All groups, as far as they could be asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupList {
    /// By name.
    pub groups: Vec<GroupDescription>,
    /// Whose groups are missing.
    pub silent: Vec<SilentCoordinator>,
}

/// A coordinator of groups that does not answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SilentCoordinator {
    /// The node; `None` when none coordinates these groups at the moment.
    pub node: Option<NodeId>,
    /// Why, for people.
    pub reason: String,
}

/// A group as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    /// Its name.
    pub name: String,
    /// `empty`, `preparing_rebalance`, `completing_rebalance` or `stable`.
    pub state: &'static str,
    /// The last completed rebalance.
    pub generation: u32,
    /// Who is in it.
    pub members: Vec<GroupMember>,
    /// What it has finished.
    pub commits: Vec<GroupCommit>,
    /// Partitions that it reads and never committed, where there is something to read.
    pub uncommitted: Vec<GroupCommit>,
    /// When it last committed, as far as the nodes that its clients speak to remember.
    pub committed: Option<Timestamp>,
}

/// One member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMember {
    /// Its id.
    pub member_id: String,
    /// The consumer's name, if it gave one.
    pub consumer: Option<String>,
    /// Its partitions.
    pub partitions: Vec<(TopicName, Vec<PartitionIndex>)>,
    /// Where it connects from, as far as the node that it speaks to remembers.
    pub client: Option<String>,
    /// When it was last heard there.
    pub heard: Option<Timestamp>,
    /// Whether two programs use its name at the same time, and both get its messages.
    pub is_shared: bool,
}

/// One commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupCommit {
    /// Topic.
    pub topic: TopicName,
    /// Partition.
    pub partition: PartitionIndex,
    /// The next offset the group will read.
    pub offset: Offset,
    /// One past the last record; `None` while the partition's leader does not answer.
    pub end: Option<Offset>,
    /// Records between them; `None` with `end`.
    pub lag: Option<u64>,
    /// Why the end is not known.
    pub reason: Option<String>,
}
