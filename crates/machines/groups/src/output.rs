//! The coordinator's outputs.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use model::{PartitionId, TopicName};
use sorted::SortedSet;

use crate::{
    CallId, Commit, Error, GroupName, InstanceId, LeavingMember, MemberId, ReconcileReply,
    ReconciliationState, StateRecord,
};

/// The id of a write. Counts up from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct WriteId(pub u64);

#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    Reply {
        token: CallId,
        result: Result<GroupReply, Error>,
    },
    /// Append these records to the internal topic, after those of all earlier tickets, and report
    /// [`Input::Persisted`](crate::Input::Persisted) once they are on disk. Report each ticket once, in any order.
    Persist {
        ticket: WriteId,
        /// A long list may be split into several batches, provided that the records stay in order.
        records: Vec<StateRecord>,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub enum GroupReply {
    Joined(JoinReply),
    Synced(SyncReply),
    Alive(HeartbeatReply),
    Reconciled(ReconcileReply),
    Rematched {
        is_changed: bool,
    },
    Left(Vec<(LeavingMember, Result<(), Error>)>),
    /// One result per partition, in request order.
    Committed(Vec<(PartitionId, Result<(), Error>)>),
    /// The committed offsets, with `None` for a partition without a commit.
    Commits(Vec<(PartitionId, Option<Commit>)>),
    Description(Description),
    List(Vec<Summary>),
    Configured,
    Deleted,
}

#[derive(Debug, Clone, PartialEq)]
pub struct JoinReply {
    pub member: MemberId,
    pub generation: u32,
    pub protocol_type: Arc<str>,
    /// The selected assignment protocol. `None` if the group has no `ByClient` member.
    pub protocol: Option<Arc<str>>,
    /// The group leader. When the coordinator computes the assignment, the leader is never a
    /// [`ByClient`](crate::MemberSubscription::ByClient) member, so all `ByClient` members act as followers.
    pub leader: MemberId,
    /// All members, in the response to the leader. Empty for followers.
    pub members: Vec<CandidateMember>,
    /// True for a restarted static leader, which must keep the current assignment. If the client's version of
    /// `JoinGroup` lacks this flag, the response must name another member as the leader instead.
    pub skip_assignment: bool,
    /// The member's partitions, when the coordinator assigns.
    pub partitions: Option<Arc<[PartitionId]>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CandidateMember {
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    /// The member's metadata for the selected protocol.
    pub metadata: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncReply {
    pub protocol_type: Arc<str>,
    pub protocol: Option<Arc<str>>,
    pub assignment: Assignment,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Assignment {
    #[default]
    None,
    /// The bytes that a client leader sent.
    Opaque(Bytes),
    /// The coordinator's assignment, sorted. The host encodes it for a `ByClient` member.
    Partitions(Arc<[PartitionId]>),
}

impl Assignment {
    pub fn partitions(&self) -> Option<&Arc<[PartitionId]>> {
        match self {
            Self::Partitions(partitions) => Some(partitions),
            Self::None | Self::Opaque(_) => None,
        }
    }
}

/// The response to a heartbeat of a current member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatReply {
    pub generation: u32,
    /// The member's partitions, when the coordinator assigns.
    pub partitions: Option<Arc<[PartitionId]>>,
}

/// A group's state, named as in Kafka.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StateName {
    /// No members, but possibly commits.
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    Stable,
}

impl StateName {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    pub group: GroupName,
    pub state: StateName,
    /// Empty if the group never had members.
    pub protocol_type: Arc<str>,
    pub members: usize,
    /// Set for a group that has reconciling members, and for an empty group whose last members were reconciling
    /// members. Otherwise `None`.
    pub reconciliation: Option<ReconciliationState>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Description {
    pub group: GroupName,
    pub state: StateName,
    pub generation: u32,
    pub protocol_type: Arc<str>,
    pub protocol: Option<Arc<str>>,
    pub leader: Option<MemberId>,
    /// Ordered by member id.
    pub members: Vec<MemberDescription>,
    pub commits: usize,
}

#[derive(Debug, Clone, PartialEq)]
pub struct MemberDescription {
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub client: Arc<str>,
    pub host: Arc<str>,
    pub topics: SortedSet<TopicName>,
    /// The member's metadata for the selected protocol.
    pub metadata: Bytes,
    pub assignment: Assignment,
}
