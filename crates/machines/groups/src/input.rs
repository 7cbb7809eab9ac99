//! The coordinator's inputs.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use model::limits::{GROUP_PROTOCOLS_PER_MEMBER_MAX, GROUP_TOPICS_PER_MEMBER_MAX};
use model::{PartitionId, TopicId, TopicName};
use sorted::SortedSet;
use wire::transaction::{Outcome, Transaction};

use crate::{
    Commit, GroupName, InstanceId, MemberId, PatternUpdate, ReconcileRequest, TimingSetting,
    WriteId,
};

/// A request id, which the reply carries back. It must be unique among pending requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

#[derive(Debug, Clone)]
pub enum Input {
    /// A client request. Each gets exactly one reply, possibly much later.
    Request { token: CallId, request: Request },
    /// A topic was created, enlarged or deleted (`count` = 0). Deletion also deletes its commits. Idempotent.
    PartitionsChanged {
        topic: TopicId,
        /// The name that members subscribe to.
        name: TopicName,
        count: u32,
    },
    /// A topic was replaced by `next`, after a change of its mode or partition count. Idempotent.
    Superseded { topic: TopicId, next: TopicId },
    /// The records of the [`Output::Persist`](crate::Output::Persist) with this ticket are on disk.
    Persisted { ticket: WriteId },
    /// The write failed, and will never be reported as persisted.
    PersistFailed { ticket: WriteId },
    /// Fires the timers that are due. Every other input does this first, too.
    Tick,
}

#[derive(Debug, Clone)]
pub enum Request {
    /// Joins the group or a rebalance. Returns [`GroupReply::Joined`](crate::GroupReply::Joined).
    Join(JoinRequest),
    /// Fetches the member's assignment; the leader also submits all assignments. Returns
    /// [`GroupReply::Synced`](crate::GroupReply::Synced).
    Sync(SyncRequest),
    /// Keeps the session alive. Returns [`GroupReply::Alive`](crate::GroupReply::Alive).
    Heartbeat {
        group: GroupName,
        fence: MemberFence,
    },
    /// Handles the heartbeat of a reconciling member (KIP-848). Returns
    /// [`GroupReply::Reconciled`](crate::GroupReply::Reconciled).
    Reconcile {
        heartbeat: Box<ReconcileRequest>,
        /// If set, the member may gain only these partitions. See
        /// [`Coordinator::pending_partitions`](crate::Coordinator::pending_partitions).
        handed_over: Option<SortedSet<PartitionId>>,
    },
    /// Replaces the topics that match a reconciling member's pattern. Returns
    /// [`GroupReply::Rematched`](crate::GroupReply::Rematched).
    Rematch(PatternUpdate),
    /// Stores the group's session timeout or heartbeat interval, and deletes those given as `None`. Creates the group
    /// if it does not exist. Returns [`GroupReply::Configured`](crate::GroupReply::Configured).
    SetTimings(GroupName, Vec<(TimingSetting, Option<Duration>)>),
    /// Removes members. Returns [`GroupReply::Left`](crate::GroupReply::Left).
    Leave(LeaveRequest),
    /// Commits offsets. Returns [`GroupReply::Committed`](crate::GroupReply::Committed).
    Commit(CommitRequest),
    /// Sets initial offsets in partitions without a commit, including other members' partitions. Needs no
    /// `MemberFence`. Returns [`GroupReply::Committed`](crate::GroupReply::Committed).
    Begin(CommitRequest),
    /// Commits offsets without checking membership, generation or partition ownership. The host guarantees that they
    /// only move forward. Returns [`GroupReply::Committed`](crate::GroupReply::Committed).
    LateCommit(CommitRequest),
    /// Replaces commits, or deletes those given as `None`, without any check of membership. Returns
    /// [`GroupReply::Committed`](crate::GroupReply::Committed) with no per-partition results.
    Amend {
        group: GroupName,
        changes: Vec<(PartitionId, Option<Commit>)>,
    },
    /// Stages offsets in a transaction. Unlike a commit, it needs no member, and is accepted during a rebalance.
    /// Returns [`GroupReply::Committed`](crate::GroupReply::Committed).
    Stage(Transaction, CommitRequest),
    /// Commits or drops staged offsets. Returns [`GroupReply::Committed`](crate::GroupReply::Committed) with no
    /// per-partition results.
    EndTransaction(EndTransactionRequest),
    FetchCommits(FetchCommitsRequest),
    Describe(GroupName),
    List,
    /// Deletes an empty group and its commits. Returns [`GroupReply::Deleted`](crate::GroupReply::Deleted).
    DeleteGroup(GroupName),
}

/// A request to join or rejoin a group (Kafka's `JoinGroup`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinRequest {
    /// The group is created if a new member joins it.
    pub group: GroupName,
    /// `None` for a process that is not a member yet.
    pub member: Option<MemberId>,
    pub instance: Option<InstanceId>,
    /// The client id, used as the prefix of the member id.
    pub client: Arc<str>,
    /// The client's address, for display only.
    pub host: Arc<str>,
    /// The time without a heartbeat after which the member is removed.
    pub session_timeout: Duration,
    /// The time that a rebalance waits for this member to rejoin. Capped at
    /// [`REBALANCE_TIMEOUT_MAX`](model::limits::REBALANCE_TIMEOUT_MAX).
    pub rebalance_timeout: Duration,
    pub subscription: MemberSubscription,
    /// If true, a new dynamic member first gets only its id, through
    /// [`Error::MemberIdRequired`](crate::Error::MemberIdRequired). A lost response then leaves no dead member behind
    /// (KIP-394).
    pub member_id_required: bool,
}

impl JoinRequest {
    /// Returns the member's approximate size in the stored membership record.
    pub(crate) fn size(&self) -> usize {
        self.client.len() + self.host.len() + self.subscription.size()
    }
}

/// A member's topics, and whether a client or the coordinator assigns partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberSubscription {
    /// The group leader assigns partitions, with a protocol that all clients support.
    ByClient {
        /// The protocol family, such as `consumer` or `connect`.
        protocol_type: Arc<str>,
        /// Protocol names in order of preference, each with opaque metadata for the leader. Not empty.
        protocols: Vec<(Arc<str>, Bytes)>,
        /// The topics in the metadata that the member may read. Used if the coordinator computes the assignment.
        topics: SortedSet<TopicName>,
    },
    /// The coordinator assigns partitions.
    ByServer {
        /// The subscribed topics, which need not exist yet.
        topics: SortedSet<TopicName>,
    },
}

impl MemberSubscription {
    /// The protocol type of `ByServer` members.
    pub const CONSUMER: &'static str = "consumer";

    pub const fn topics(&self) -> &SortedSet<TopicName> {
        match self {
            Self::ByClient { topics, .. } | Self::ByServer { topics } => topics,
        }
    }

    pub(crate) const fn is_by_server(&self) -> bool {
        matches!(self, Self::ByServer { .. })
    }

    pub(crate) fn protocol_type(&self) -> &str {
        match self {
            Self::ByClient { protocol_type, .. } => protocol_type,
            Self::ByServer { .. } => Self::CONSUMER,
        }
    }

    pub(crate) fn protocols(&self) -> &[(Arc<str>, Bytes)] {
        match self {
            Self::ByClient { protocols, .. } => protocols,
            Self::ByServer { .. } => &[],
        }
    }

    /// Removes duplicate protocols, which would count twice in the vote.
    pub(crate) fn deduplicated(mut self) -> Self {
        if let Self::ByClient { protocols, .. } = &mut self {
            let mut seen = SortedSet::new();
            protocols.retain(|(name, _)| seen.insert(name.clone()));
        }
        self
    }

    pub(crate) fn metadata(&self, protocol: &str) -> Bytes {
        let found = self
            .protocols()
            .iter()
            .find(|(name, _)| **name == *protocol);
        found.map(|(_, bytes)| bytes.clone()).unwrap_or_default()
    }

    pub(crate) fn size(&self) -> usize {
        let topics: usize = self
            .topics()
            .iter()
            .map(|topic| topic.as_str().len() + 4)
            .sum();
        let of = |(name, bytes): &(Arc<str>, Bytes)| name.len() + bytes.len() + 8;
        let protocols: usize = self.protocols().iter().map(of).sum();
        self.protocol_type().len() + topics + protocols
    }

    /// Returns the memory that topics and protocols take in addition to [`Self::size`]. The topic list is held three
    /// times: in the member, in the member's stored form, and in the host. One protocol is already included in the
    /// fixed cost of a member.
    pub(crate) fn entry_memory(&self) -> usize {
        const TOPIC_BYTES: usize = 160;
        const PROTOCOL_BYTES: usize = 256;
        let names = self.topics().iter().map(|it| it.as_str().len());
        let topics: usize = names.map(|bytes| TOPIC_BYTES + 2 * bytes).sum();
        topics + self.protocols().len().saturating_sub(1) * PROTOCOL_BYTES
    }

    pub(crate) fn is_within_limits(&self) -> bool {
        match self {
            // A client may subscribe by pattern, so the number of its topics is not limited, only the size of their
            // names.
            Self::ByClient { protocols, .. } => protocols.len() <= GROUP_PROTOCOLS_PER_MEMBER_MAX,
            Self::ByServer { topics } => topics.len() <= GROUP_TOPICS_PER_MEMBER_MAX,
        }
    }
}

/// A request's sender and generation, which the coordinator checks to reject stale members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberFence {
    pub member: MemberId,
    /// Set by static members, so that a replaced process gets `FencedInstance`.
    pub instance: Option<InstanceId>,
    /// The last generation that the member joined. For a reconciling member, its member epoch.
    pub generation: u32,
}

/// A request for the member's assignment after a join (Kafka's `SyncGroup`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncRequest {
    pub group: GroupName,
    pub fence: MemberFence,
    /// The protocol type and name that the member expects, if it sent them.
    pub protocol: Option<(Arc<str>, Arc<str>)>,
    /// Every member's assignment. Ignored unless the sender is the leader.
    pub assignments: Vec<(MemberId, Bytes)>,
}

/// A request to remove members (Kafka's `LeaveGroup`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaveRequest {
    pub group: GroupName,
    /// The response has one result per member, in this order.
    pub members: Vec<LeavingMember>,
}

/// A leaving member, identified by member id, instance id, or both.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeavingMember {
    pub member: Option<MemberId>,
    pub instance: Option<InstanceId>,
}

/// A request to commit offsets (Kafka's `OffsetCommit`).
#[derive(Debug, Clone)]
pub struct CommitRequest {
    /// The group is created if a non-member commits.
    pub group: GroupName,
    /// The committing member, or `None` for a non-member. [`Request::Commit`] accepts a non-member only while the group
    /// is empty.
    pub fence: Option<MemberFence>,
    pub offsets: Vec<(PartitionId, Commit)>,
}

#[derive(Debug, Clone)]
pub struct EndTransactionRequest {
    pub group: GroupName,
    pub transaction: Transaction,
    pub outcome: Outcome,
    /// Additional changes to the group's commits, which take effect together with the staged offsets if the transaction
    /// commits.
    pub implied: Vec<(PartitionId, Option<Commit>)>,
}

/// A request for committed offsets (Kafka's `OffsetFetch`).
#[derive(Debug, Clone)]
pub struct FetchCommitsRequest {
    /// An unknown group is treated as having no commits.
    pub group: GroupName,
    /// `None` means all partitions that have a commit.
    pub partitions: Option<Vec<PartitionId>>,
}

impl Request {
    /// Returns the group whose memory the request may increase.
    pub(crate) fn grown_group(&self) -> Option<&GroupName> {
        match self {
            Self::Join(join) => Some(&join.group),
            Self::Sync(sync) => Some(&sync.group),
            Self::Reconcile { heartbeat, .. } => Some(&heartbeat.group),
            Self::Rematch(update) => Some(&update.group),
            Self::Commit(it) | Self::Begin(it) | Self::LateCommit(it) | Self::Stage(_, it) => {
                Some(&it.group)
            }
            Self::SetTimings(group, _) | Self::Amend { group, .. } => Some(group),
            _ => None,
        }
    }
}
