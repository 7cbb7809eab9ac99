//! The requests, replies and stored state of *reconciling* members, which use Kafka's consumer group protocol
//! (KIP-848).
//!
//! Such a member reads partition *n* of a topic and of all its predecessors as one partition. All partitions here are
//! identified by the oldest topic of their chain, whose id stays the same when the mode or the partition count changes.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::limits::HEARTBEAT_INTERVAL_MAX;
use model::{PartitionId, TopicName};
use sorted::SortedSet;

use crate::insert::InsertAll;
use crate::{GroupName, InstanceId, MemberId};

/// A reconciling member's heartbeat, with which it also joins and leaves (Kafka's `ConsumerGroupHeartbeat`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReconcileRequest {
    /// The group is created if a member joins it.
    pub group: GroupName,
    /// `None` lets the coordinator choose the id of a joining member.
    pub member: Option<MemberId>,
    pub instance: Option<InstanceId>,
    pub epoch: MemberEpoch,
    pub client: Arc<str>,
    pub host: Arc<str>,
    /// The time within which the member must give up a revoked partition. In this field and the following ones, `None`
    /// means unchanged since the last heartbeat.
    pub rebalance_timeout: Option<Duration>,
    /// For display only.
    pub rack: Option<Arc<str>>,
    pub assignor: Option<Assignor>,
    pub names: Option<SortedSet<TopicName>>,
    /// The regular expression to subscribe to, with the topics that match it. An empty one removes the member's
    /// pattern.
    pub pattern: Option<PatternMatches>,
    /// The partitions that the member reads.
    pub owned: Option<SortedSet<PartitionId>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberEpoch {
    /// The member joins, and has no partitions.
    Joining,
    /// The epoch of the last reply that the member received.
    Current(u32),
    Leaving,
    /// A static member is shutting down. Its partitions stay reserved for its instance id until its session expires.
    Restarting,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Assignor {
    /// See [`assign`](crate::assign::assign).
    #[default]
    Uniform,
    /// See [`assign_ranges`](crate::assign::assign_ranges).
    Range,
}

/// A setting of a group, which applies to its reconciling members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TimingSetting {
    SessionTimeout,
    /// The heartbeat interval. The value sent to members is capped at a third of the session timeout.
    HeartbeatInterval,
}

/// A regular expression, and the topics that the host has matched against it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PatternMatches {
    pub pattern: Arc<str>,
    pub topics: SortedSet<TopicName>,
    /// The revision of the topics and rights against which the host matched the pattern.
    pub revision: u64,
}

/// New matches for the pattern of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PatternUpdate {
    pub group: GroupName,
    pub member: MemberId,
    pub matches: PatternMatches,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReconcileReply {
    pub member: MemberId,
    pub epoch: u32,
    /// The partitions that the member may read, sorted. It must give up all others.
    pub partitions: Arc<[PartitionId]>,
    /// True if `partitions` includes a partition that was not in the previous reply.
    pub has_gained: bool,
    /// True if the member holds exactly its target, and no new target is expected soon.
    pub is_settled: bool,
    /// The time until the member's next heartbeat.
    pub interval: Duration,
    /// The member's pattern, and the revision at which it was last matched. The revision is 0 after a restart of the
    /// coordinator.
    pub pattern: Option<(Arc<str>, u64)>,
}

/// The stored state of a reconciling member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReconcilingMember {
    pub instance: Option<InstanceId>,
    pub client: Arc<str>,
    pub host: Arc<str>,
    pub rack: Option<Arc<str>>,
    pub session_timeout: Duration,
    pub rebalance_timeout: Duration,
    pub selection: Arc<TopicSelection>,
    /// The member epoch: the latest generation in which the member had no partitions to give up.
    pub epoch: u32,
    /// The epoch that the client still has if it missed the reply that carried `epoch`.
    pub previous_epoch: u32,
    /// True if this static member has announced a restart with [`MemberEpoch::Restarting`], and has not rejoined yet.
    pub is_away: bool,
    /// The partitions that the member owns, including revoked ones that it has not given up yet. Sorted by partition.
    pub held: Vec<HeldPartition>,
    /// The partitions that the member should have, sorted. A change of the target alone is not stored.
    pub target: Arc<[PartitionId]>,
}

/// The part of a member's state on which the target assignment depends.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicSelection {
    pub names: SortedSet<TopicName>,
    /// A regular expression and its matches.
    pub pattern: Option<(Arc<str>, SortedSet<TopicName>)>,
    pub assignor: Option<Assignor>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeldPartition {
    pub partition: PartitionId,
    /// The epoch in which the member received the partition. Commits of earlier epochs are refused (KIP-1251).
    pub since: u32,
    /// True once the member has been asked to give up the partition.
    pub is_revoked: bool,
}

/// The state of a group with reconciling members, named as in Kafka.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReconciliationState {
    Empty,
    /// A rebalance is pending, so the new targets are not computed yet. Usually it waits for members that do not use
    /// KIP-848, such as classic members, to rejoin.
    Assigning,
    Reconciling,
    Stable,
}

/// The description of a group with reconciling members (Kafka's `ConsumerGroupDescribe`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupTargets {
    pub state: ReconciliationState,
    pub generation: u32,
    pub assignor: Assignor,
    /// All members of every kind, ordered by id.
    pub members: Vec<MemberTargets>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberTargets {
    pub member: MemberId,
    pub instance: Option<InstanceId>,
    pub rack: Option<Arc<str>>,
    pub client: Arc<str>,
    pub host: Arc<str>,
    pub is_reconciling: bool,
    /// `None` for a static member that is restarting.
    pub epoch: Option<u32>,
    pub names: Vec<TopicName>,
    pub pattern: Option<Arc<str>>,
    pub assigned: Arc<[PartitionId]>,
    pub target: Arc<[PartitionId]>,
}

impl TimingSetting {
    /// Returns the value for a group that has not set one. The default heartbeat interval is that of classic consumers.
    pub const fn default_value(self) -> Duration {
        match self {
            Self::SessionTimeout => Duration::from_secs(45),
            Self::HeartbeatInterval => HEARTBEAT_INTERVAL_MAX,
        }
    }
}

impl Assignor {
    pub const ALL: [Self; 2] = [Self::Uniform, Self::Range];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }
}

impl ReconciliationState {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
        }
    }
}

impl ReconcilingMember {
    /// Returns the partitions that the member may read.
    pub(crate) fn assigned(&self) -> impl Iterator<Item = PartitionId> {
        let kept = self.held.iter().filter(|it| !it.is_revoked);
        kept.map(|it| it.partition)
    }

    pub(crate) fn holding(&self, partition: PartitionId) -> Option<&HeldPartition> {
        let found = self
            .held
            .binary_search_by_key(&partition, |it| it.partition);
        self.held.get(found.ok()?)
    }

    /// Returns the part of the target that the member does not hold.
    pub(crate) fn pending(&self) -> impl Iterator<Item = PartitionId> {
        let target = self.target.iter().copied();
        target.filter(|it| self.holding(*it).is_none())
    }

    pub(crate) fn is_revoking(&self) -> bool {
        self.held.iter().any(|it| it.is_revoked)
    }

    pub(crate) fn has_target(&self) -> bool {
        !self.is_revoking() && self.assigned().eq(self.target.iter().copied())
    }
}

impl TopicSelection {
    pub(crate) fn topics(&self) -> SortedSet<TopicName> {
        let matches = self.pattern.iter().flat_map(|(_, matches)| matches);
        self.names.iter().chain(matches).cloned().insert_all()
    }
}
