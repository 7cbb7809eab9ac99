//! A node's Raft status, derived from openraft's metrics.

use std::time::Duration;

use catalog::RaftId;
use openraft::async_runtime::WatchReceiver;
use openraft::{RaftMetrics, ServerState};
use sorted::{SortedMap, SortedSet};
use wire::codec::{Coded, DecodeError};

use crate::codec::{RaftFormat, Reader, Writer};
use crate::control::{Inner, RaftNode};
use crate::raft_types::TypeConfig;

pub(crate) type Metrics = RaftMetrics<TypeConfig>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The node's Raft id; `None` before it has joined.
    pub me: Option<RaftId>,
    pub role: Role,
    pub term: u64,
    /// The known leader. It is `None` on a leader that has had no quorum for longer than its lease, because that leader
    /// may have been replaced.
    pub controller: Option<RaftId>,
    pub voters: SortedSet<RaftId>,
    pub learners: SortedSet<RaftId>,
    /// True if the Raft configuration is committed and not joint.
    pub stable: bool,
    pub last: Option<u64>,
    pub committed: Option<u64>,
    pub applied: Option<u64>,
    /// The last index in the latest snapshot.
    pub snapshot: Option<u64>,
    pub purged: Option<u64>,
    /// The time since a quorum last acknowledged this node. Set only on the leader.
    pub quorum_heard: Option<Duration>,
    pub revision: u64,
    pub failure: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Outside,
    Learner,
    Follower,
    Candidate,
    Leader,
    /// Raft was shut down or has failed.
    Stopped,
}

impl Status {
    pub(crate) fn of(inner: &Inner) -> Self {
        let catalog = inner.views.catalog.borrow().clone();
        let outside = Self {
            me: None,
            role: Role::Outside,
            term: 0,
            controller: None,
            voters: SortedSet::new(),
            learners: SortedSet::new(),
            stable: false,
            last: None,
            committed: None,
            applied: *inner.views.applied.borrow(),
            snapshot: None,
            purged: None,
            quorum_heard: None,
            revision: catalog.revision(),
            failure: inner.store_failure().map(|error| error.to_string()),
        };
        match inner.engine.get() {
            None => outside,
            Some(running) => outside.with_engine(running, inner.timings().election_max),
        }
    }

    fn with_engine(mut self, running: &RaftNode, lease: Duration) -> Self {
        let metrics = running.raft.metrics().borrow_watched().clone();
        let membership = metrics.membership_config.membership();
        let heard = quorum_heard(running.me, &metrics);
        let unheard = metrics.state.is_leader() && heard.is_none_or(|heard| heard > lease);
        self.me = Some(running.me);
        self.role = role(&metrics);
        self.term = metrics.current_term;
        self.controller = metrics.current_leader.filter(|_| !unheard).map(RaftId);
        self.voters = membership.voter_ids().map(RaftId).collect();
        self.learners = membership.non_write_voter_ids().map(RaftId).collect();
        self.stable = is_stable(&metrics);
        self.last = metrics.last_log_index;
        self.committed = metrics.local_committed.map(|position| position.index);
        self.snapshot = metrics.snapshot.map(|position| position.index);
        self.purged = metrics.purged.map(|position| position.index);
        self.quorum_heard = heard;
        if let Err(fatal) = &metrics.running_state {
            self.failure.get_or_insert_with(|| fatal.to_string());
        }
        self
    }
}

/// Encoded as the fields in order, with an unused `u64` after `revision`. Earlier releases write a fingerprint of the
/// catalog there.
impl Coded<RaftFormat> for Status {
    fn write(&self, to: &mut Writer) {
        let millis = |heard: Duration| u64::try_from(heard.as_millis()).unwrap_or(u64::MAX);
        to.put(&self.me)
            .put(&self.role)
            .put(&self.term)
            .put(&self.controller)
            .put(&self.voters)
            .put(&self.learners)
            .put(&self.stable)
            .put(&self.last)
            .put(&self.committed)
            .put(&self.applied)
            .put(&self.snapshot)
            .put(&self.purged)
            .put(&self.quorum_heard.map(millis))
            .put(&(self.revision, 0_u64))
            .put(&self.failure);
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            me: from.get()?,
            role: from.get()?,
            term: from.get()?,
            controller: from.get()?,
            voters: from.get()?,
            learners: from.get()?,
            stable: from.get()?,
            last: from.get()?,
            committed: from.get()?,
            applied: from.get()?,
            snapshot: from.get()?,
            purged: from.get()?,
            quorum_heard: from.get::<Option<_>>()?.map(Duration::from_millis),
            revision: from.get::<(_, u64)>()?.0,
            failure: from.get()?,
        })
    }
}

/// Returns the time since a quorum last acknowledged this leader. Always zero for a sole voter.
pub(crate) fn quorum_heard(me: RaftId, metrics: &Metrics) -> Option<Duration> {
    if !metrics.state.is_leader() {
        return None;
    }
    let membership = metrics.membership_config.membership();
    if membership.voter_ids().all(|voter| voter == me.0) {
        return Some(Duration::ZERO);
    }
    metrics.last_quorum_acked.map(|heard| heard.age())
}

/// Returns the time since each node last responded to this leader.
pub(crate) fn heard(metrics: &Metrics) -> SortedMap<RaftId, Duration> {
    let heard = metrics.heartbeat.iter().flatten();
    heard
        .filter_map(|(node, at)| Some((RaftId(*node), at.as_ref()?.age())))
        .collect()
}

/// Returns the nodes that have responded to this leader within `lately`.
pub(crate) fn answering(metrics: &Metrics, lately: Duration) -> SortedSet<RaftId> {
    let heard = heard(metrics).into_iter();
    let answering = heard.filter(|(_, ago)| *ago < lately);
    answering.map(|(node, _)| node).collect()
}

pub(crate) fn is_stable(metrics: &Metrics) -> bool {
    !is_joint(metrics) && metrics.membership_config == metrics.committed_membership_config
}

pub(crate) fn is_half_done(metrics: &Metrics) -> bool {
    is_joint(metrics) && metrics.membership_config == metrics.committed_membership_config
}

fn is_joint(metrics: &Metrics) -> bool {
    metrics.membership_config.get_joint_config().len() > 1
}

fn role(metrics: &Metrics) -> Role {
    if metrics.running_state.is_err() {
        return Role::Stopped;
    }
    match metrics.state {
        ServerState::Learner => Role::Learner,
        ServerState::Follower => Role::Follower,
        ServerState::Candidate => Role::Candidate,
        ServerState::Leader => Role::Leader,
        ServerState::Shutdown => Role::Stopped,
    }
}

impl Role {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Outside => "outside",
            Self::Learner => "learner",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
            Self::Stopped => "stopped",
        }
    }
}

wire::coded! { RaftFormat:
    enum Role { 0 => Outside, 1 => Learner, 2 => Follower, 3 => Candidate, 4 => Leader, 5 => Stopped }
}
