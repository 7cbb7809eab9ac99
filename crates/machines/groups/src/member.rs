//! One member of a group, of any kind.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::time::Duration;

use model::limits::REBALANCE_TIMEOUT_MAX;
use model::{Instant, PartitionId};
use sorted::SortedSet;

use crate::insert::InsertAll;
use crate::topics::Topics;
use crate::{
    Assignment, CallId, InstanceId, JoinRequest, MemberDescription, MemberId, MemberSubscription,
    ReconcilingMember, StoredMember, WriteId,
};

/// The memory of a member apart from its subscription and assignment: its ids, and its entries in maps.
pub(crate) const MEMBER_BYTES: usize = 1536;
/// The memory of one partition of a reconciling member. The partition appears in the member's target, in its live and
/// stored states, and in the holder counts of `MemberRecords`.
pub(crate) const HELD_BYTES: usize = 160;

#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) id: MemberId,
    pub(crate) instance: Option<InstanceId>,
    pub(crate) client: Arc<str>,
    pub(crate) host: Arc<str>,
    pub(crate) session_timeout: Duration,
    pub(crate) rebalance_timeout: Duration,
    pub(crate) subscription: MemberSubscription,
    pub(crate) assignment: Assignment,
    /// In a mixed group, the partitions that were revoked from a cooperative member. The member keeps reading them
    /// until it has seen its new assignment. Sorted.
    pub(crate) revoked: Arc<[PartitionId]>,
    pub(crate) waiting: PendingMemberRequest,
    /// The session deadline. It does not apply while the member waits for a reply.
    pub(crate) expires: Instant,
    /// Set for a reconciling member. Its subscription is `ByServer`, and it has no `assignment`.
    pub(crate) reconciliation: Option<Box<Reconciliation>>,
}

#[derive(Debug)]
pub(crate) struct Reconciliation {
    pub(crate) state: Arc<ReconcilingMember>,
    /// The revision of the host's topics and rights at which the member's pattern was last matched.
    pub(crate) matched_at: u64,
    /// The time by which the member must have given up its revoked partitions.
    pub(crate) revoke_by: Option<Instant>,
}

/// The event that a member's pending join or sync waits for. A waiting member cannot send heartbeats, so its session
/// does not expire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PendingMemberRequest {
    /// No request is pending, so the session timer runs.
    No,
    /// The end of the join phase.
    Join(CallId),
    /// The leader's assignment.
    Sync(CallId),
    /// The completion of this write. The reply is already queued.
    Write(WriteId),
}

impl PendingMemberRequest {
    /// Returns the token of a pending join or sync that has no reply queued yet.
    pub(crate) const fn token(self) -> Option<CallId> {
        match self {
            Self::Join(token) | Self::Sync(token) => Some(token),
            Self::No | Self::Write(_) => None,
        }
    }
}

impl Member {
    pub(crate) fn new(id: MemberId, join: JoinRequest) -> Self {
        Self {
            id,
            instance: join.instance,
            client: join.client,
            host: join.host,
            session_timeout: join.session_timeout,
            rebalance_timeout: join.rebalance_timeout.min(REBALANCE_TIMEOUT_MAX),
            subscription: join.subscription,
            assignment: Assignment::None,
            revoked: Arc::default(),
            waiting: PendingMemberRequest::No,
            expires: Instant::ZERO,
            reconciliation: None,
        }
    }

    pub(crate) fn restore(stored: &StoredMember, now: Instant) -> Self {
        Self {
            id: stored.member.clone(),
            instance: stored.instance.clone(),
            client: stored.client.clone(),
            host: stored.host.clone(),
            session_timeout: stored.session_timeout,
            rebalance_timeout: stored.rebalance_timeout,
            subscription: stored.subscription.clone(),
            assignment: stored.assignment.clone(),
            revoked: Arc::default(),
            waiting: PendingMemberRequest::No,
            expires: now.after(stored.session_timeout),
            reconciliation: None,
        }
    }

    pub(crate) fn reconciling(id: MemberId, state: Arc<ReconcilingMember>, now: Instant) -> Self {
        let topics = state.selection.topics();
        Self {
            id,
            instance: state.instance.clone(),
            client: state.client.clone(),
            host: state.host.clone(),
            session_timeout: state.session_timeout,
            rebalance_timeout: state.rebalance_timeout,
            subscription: MemberSubscription::ByServer { topics },
            assignment: Assignment::None,
            revoked: Arc::default(),
            waiting: PendingMemberRequest::No,
            expires: now.after(state.session_timeout),
            reconciliation: Some(Box::new(Reconciliation {
                matched_at: 0,
                revoke_by: state
                    .is_revoking()
                    .then(|| now.after(state.rebalance_timeout)),
                state,
            })),
        }
    }

    /// Returns the state of a reconciling member.
    pub(crate) fn state(&self) -> Option<&Arc<ReconcilingMember>> {
        Some(&self.reconciliation.as_ref()?.state)
    }

    pub(crate) const fn reads_through_coordinator(&self) -> bool {
        self.subscription.is_by_server() && self.reconciliation.is_none()
    }

    /// Returns the member's entry in the stored membership. Returns `None` for a reconciling member, which is stored in
    /// its own record.
    pub(crate) fn store(&self) -> Option<StoredMember> {
        self.reconciliation.is_none().then(|| StoredMember {
            member: self.id.clone(),
            instance: self.instance.clone(),
            client: self.client.clone(),
            host: self.host.clone(),
            session_timeout: self.session_timeout,
            rebalance_timeout: self.rebalance_timeout,
            subscription: self.subscription.clone(),
            assignment: self.assignment.clone(),
        })
    }

    pub(crate) fn describe(&self, protocol: Option<&str>, topics: &Topics) -> MemberDescription {
        let links = self.state().map(|state| {
            let links: SortedSet<_> = state
                .assigned()
                .flat_map(|it| topics.links(it))
                .insert_all();
            Assignment::Partitions(links.into_iter().collect())
        });
        MemberDescription {
            member: self.id.clone(),
            instance: self.instance.clone(),
            client: self.client.clone(),
            host: self.host.clone(),
            topics: self.subscription.topics().clone(),
            metadata: protocol
                .map(|name| self.subscription.metadata(name))
                .unwrap_or_default(),
            assignment: links.unwrap_or_else(|| self.assignment.clone()),
        }
    }

    pub(crate) fn is_assigned_any(&self, mut wanted: impl Iterator<Item = PartitionId>) -> bool {
        let assigned = self.assignment.partitions();
        assigned.is_some_and(|assigned| wanted.any(|it| assigned.binary_search(&it).is_ok()))
    }

    pub(crate) const fn is_joining(&self) -> bool {
        matches!(self.waiting, PendingMemberRequest::Join(_))
    }

    pub(crate) fn is_expired(&self, now: Instant) -> bool {
        self.waiting == PendingMemberRequest::No && self.deadline() <= now
    }

    /// Returns the time at which the member is removed: when its session expires, or when its deadline for giving up
    /// revoked partitions passes.
    pub(crate) fn deadline(&self) -> Instant {
        let revoke_by = self.reconciliation.as_ref().and_then(|it| it.revoke_by);
        revoke_by.map_or(self.expires, |it| it.min(self.expires))
    }

    /// Returns the approximate stored size, like [`JoinRequest::size`].
    pub(crate) fn size(&self) -> usize {
        let texts = self.state().map_or(0, |it| {
            let pattern = it.selection.pattern.as_ref();
            it.rack.as_ref().map_or(0, |it| it.len()) + pattern.map_or(0, |(it, _)| it.len())
        });
        self.client.len() + self.host.len() + self.subscription.size() + texts
    }

    pub(crate) fn memory(&self) -> usize {
        let assigned = match &self.assignment {
            Assignment::None => 0,
            Assignment::Opaque(bytes) => bytes.len(),
            Assignment::Partitions(partitions) => size_of_val(&**partitions),
        };
        let held = self
            .state()
            .map_or(0, |it| HELD_BYTES * it.held.len().max(it.target.len()));
        MEMBER_BYTES + self.size() + self.subscription.entry_memory() + assigned + held
    }
}
