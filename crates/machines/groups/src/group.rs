//! The state of one group, and its read-only queries. The submodules handle joins, rebalances, sessions, commits,
//! transactions and storage.

mod commit;
mod expired;
mod join;
mod mixed;
mod partitions;
mod rebalance;
mod reconcile;
mod session;
mod staged;
mod storage;
mod sync;
mod timings;
mod users;

use alloc::sync::Arc;

use model::{Instant, TopicId, TopicName};
use quota::{Budget, Quota, QuotaHolding, Tenant};
use sorted::{SortedMap, SortedSet};

use self::expired::ExpiredMembers;
use self::staged::StagedOffsets;
use self::timings::Timings;
use crate::commits::{Commits, Slot};
use crate::insert::InsertAll;
use crate::member::{MEMBER_BYTES, Member};
use crate::member_records::MemberRecords;
use crate::members::Members;
use crate::name::MemberIds;
use crate::outbox::Outbox;
use crate::record::{AssignmentSource, Membership};
use crate::topics::Topics;
use crate::{
    Description, Error, FetchCommitsRequest, GroupName, GroupReply, GrowthAllowance,
    HeartbeatReply, MemberFence, MemberId, Options, ReadRights, StateName, Summary, WriteId,
};

/// The fixed memory cost of a group, including its first commits and its entries in the coordinator's maps.
const GROUP_BYTES: usize = 1280;

/// The coordinator's state that a group needs to handle one input.
pub(crate) struct Context<'a> {
    pub(crate) now: Instant,
    pub(crate) options: &'a Options,
    pub(crate) topics: &'a Topics,
    pub(crate) ids: &'a mut MemberIds,
    pub(crate) out: &'a mut Outbox,
    pub(crate) room: &'a mut GrowthAllowance,
    /// The node's memory budget. It limits growth that no request causes, such as partitions of new topics.
    pub(crate) memory: Budget,
    /// The sender of the request.
    pub(crate) user: Option<&'a Arc<str>>,
}

#[derive(Debug)]
pub(crate) struct Group {
    name: GroupName,
    state: State,
    generation: u32,
    assigner: AssignmentSource,
    protocol_type: Arc<str>,
    protocol: Option<Arc<str>>,
    leader: Option<MemberId>,
    members: Members,
    records: MemberRecords,
    expired: ExpiredMembers,
    /// Member ids that were issued but not yet used, with their expiry times.
    reserved: SortedMap<MemberId, Instant>,
    /// The user of each member's latest join or heartbeat, and of each reserved id.
    pub(crate) users: SortedMap<MemberId, Arc<str>>,
    pub(crate) commits: Commits,
    pub(crate) staged: StagedOffsets,
    pub(crate) timings: Timings,
    stored: Slot<Arc<Membership>>,
    /// The memory of the members at the time when the membership was last stored. The stored copy keeps that memory in
    /// use, even after members leave, until the next rebalance replaces it.
    stored_memory: usize,
    /// The memory that is reserved for assigned partitions. It stays reserved while they move between members.
    partition_memory: usize,
    /// The latest membership write, while it is in flight. The new generation must not be sent to any member until this
    /// write completes.
    unwritten: Option<WriteId>,
    /// The time to call [`Group::on_timer`]. May be early, but never late.
    wake: Option<Instant>,
    /// The time under which this group is currently listed in the coordinator's timer set.
    pub(crate) armed: Option<Instant>,
    /// The memory that this group counts against the coordinator's total and against its creator's quota.
    pub(crate) holding: QuotaHolding,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// The group has no members. It is deleted once it has been in this state for the retention time.
    Empty { since: Instant },
    /// Waiting for members to join. Ends when all have joined and `earliest` has passed, or at the deadline.
    Preparing {
        earliest: Instant,
        deadline: Instant,
        initial: bool,
    },
    /// Waiting until the deadline for the leader's assignment.
    Completing { deadline: Instant },
    /// Every member has an assignment.
    Stable,
}

impl Group {
    pub(crate) fn new(name: GroupName, now: Instant) -> Self {
        Self {
            name,
            state: State::Empty { since: now },
            generation: 0,
            assigner: AssignmentSource::None,
            protocol_type: Arc::from(""),
            protocol: None,
            leader: None,
            members: Members::default(),
            records: MemberRecords::default(),
            expired: ExpiredMembers::default(),
            reserved: SortedMap::new(),
            users: SortedMap::new(),
            commits: Commits::default(),
            staged: StagedOffsets::default(),
            timings: Timings::default(),
            stored: Slot::new(None),
            stored_memory: 0,
            partition_memory: 0,
            unwritten: None,
            wake: None,
            armed: None,
            holding: QuotaHolding::new(Tenant::default(), Quota::Groups),
        }
    }

    /// Returns true if the group has no state worth keeping.
    pub(crate) fn is_vacant(&self) -> bool {
        let has_no_members = self.members.is_empty() && self.reserved.is_empty();
        has_no_members
            && self.commits.is_vacant()
            && self.staged.0.is_empty()
            && self.stored.is_vacant()
            && self.records.is_empty()
            && self.timings.is_vacant()
    }

    /// Returns the approximate memory of the group. The stored membership shares most of its bytes with the members.
    pub(crate) fn bytes(&self) -> usize {
        let kept = self.stored_memory.max(self.partition_memory);
        let members = self.members.memory().max(kept)
            + self.expired.memory()
            + self.reserved.len() * MEMBER_BYTES;
        GROUP_BYTES
            + self.name.as_str().len()
            + self.protocol_type.len()
            + self.commits.bytes()
            + self.staged.bytes()
            + members
    }

    pub(crate) const fn wake(&self) -> Option<Instant> {
        self.wake
    }

    pub(crate) fn summary(&self) -> Summary {
        Summary {
            group: self.name.clone(),
            state: self.state_name(),
            protocol_type: self.protocol_type.clone(),
            members: self.members.len(),
            reconciliation: self.reconciliation_state(),
        }
    }

    pub(crate) fn describe(&self, topics: &Topics) -> Description {
        let protocol = self.protocol.as_deref();
        Description {
            group: self.name.clone(),
            state: self.state_name(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            members: self
                .members
                .iter()
                .map(|member| member.describe(protocol, topics))
                .collect(),
            commits: self.commits.iter().count(),
        }
    }

    /// Returns the topics among `wanted` that the group reads: it has a commit in the topic, a member that subscribes
    /// to it, or a durable subscription to it.
    pub(crate) fn reads(
        &self,
        topics: &Topics,
        wanted: &SortedMap<TopicId, TopicName>,
        may_read: ReadRights<'_>,
    ) -> SortedSet<TopicId> {
        let names = self.members.iter().flat_map(|it| it.subscription.topics());
        let subscribed = names.filter_map(|it| Some(topics.get(it)?.0));
        let known = self.commits.topics().into_iter().chain(subscribed);
        let known = known.map(|it| topics.newest(it));
        let mut read: SortedSet<_> = known.filter(|it| wanted.contains_key(it)).insert_all();
        for subscription in self.commits.subscriptions() {
            let reader = subscription.reader.as_deref();
            for (id, name) in wanted {
                if subscription.matches(name) && reader.is_none_or(|it| may_read(it, name)) {
                    read.insert(*id);
                }
            }
        }
        read
    }

    pub(crate) fn fetch(&self, request: FetchCommitsRequest) -> GroupReply {
        GroupReply::Commits(match request.partitions {
            Some(partitions) => {
                let row = |partition| (partition, self.commits.get(partition).cloned());
                partitions.into_iter().map(row).collect()
            }
            None => self
                .commits
                .iter()
                .map(|(id, commit)| (id, Some(commit.clone())))
                .collect(),
        })
    }

    const fn state_name(&self) -> StateName {
        match self.state {
            State::Empty { .. } => StateName::Empty,
            State::Preparing { .. } => StateName::PreparingRebalance,
            State::Completing { .. } => StateName::CompletingRebalance,
            State::Stable => StateName::Stable,
        }
    }

    /// Checks that the sender is a non-reconciling member of the current generation.
    fn check(&self, fence: &MemberFence) -> Result<(), Error> {
        self.members
            .check_rejoining(&fence.member, fence.instance.as_ref())?;
        if fence.generation == self.generation {
            Ok(())
        } else {
            Err(Error::IllegalGeneration)
        }
    }

    fn is_assigned_by_server(&self) -> bool {
        matches!(
            self.assigner,
            AssignmentSource::Coordinator | AssignmentSource::Reconciler
        )
    }

    fn is_leading_client(&self, id: &MemberId) -> bool {
        !self.is_assigned_by_server() && self.leader.as_ref() == Some(id)
    }

    fn alive(&self, member: &Member) -> GroupReply {
        GroupReply::Alive(HeartbeatReply {
            generation: self.generation,
            partitions: member.assignment.partitions().cloned(),
        })
    }

    fn wake_at(&mut self, at: Instant) {
        self.wake = Some(self.wake.map_or(at, |wake| wake.min(at)));
    }
}
