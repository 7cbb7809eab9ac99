//! The controller's policy, as a pure function from cluster state to actions.
//!
//! - Every registered node is at least a Raft learner. Removed nodes and replaced disks leave the group.
//! - There are one, three or five voters, depending on the number of healthy nodes and on their racks. A voter that is
//!   removed, draining or down is replaced by a learner. Without a spare learner, a draining or down voter stays, and a
//!   removed one shrinks the voter set.
//! - A node that gossip reports as down is fenced after a delay, and unfenced when it is back.
//! - An edge node never votes. Unless it still has replicas, it is not fenced either, so its absence does not change
//!   the catalog.
//! - Leadership moves to the live voter with the highest id once that voter has been caught up for 30 s, at most once a
//!   minute. In a two-node cluster, the single vote moves in the same way.
//! - A leader without a quorum periodically stops sending, so that its followers can elect another leader.
//!
//! Voters change through joint consensus, one change at a time. A change requires a responsive majority of the old set.
//! The new set must keep a responsive majority even after one more failure. A joint configuration left by an earlier
//! leader is completed first.

mod evaluate;
mod voters;

use std::fmt;
use std::time::Duration;

use catalog::{NodeState, RaftId};
use model::{Incarnation, Instant, NodeId};
use sorted::{SortedMap, SortedSet};

use crate::decide::evaluate::ClusterEvaluation;
use crate::{MemberLiveness, Timings};

/// The number of entries by which a node may lag and still count as caught up.
pub(crate) const LAG_MAX: u64 = 512;

/// The input to [`decide`]: the cluster state as one node sees it.
#[derive(Debug, Clone, Default)]
pub struct ControllerInput {
    pub now: Instant,
    pub me: RaftId,
    /// `Some` only on the leader.
    pub leading: Option<LeaderProgress>,
    pub nodes: Vec<NodeFacts>,
    pub members: SortedMap<NodeId, MemberLiveness>,
    /// The voters. In a joint configuration, the union of the old and new sets.
    pub voters: SortedSet<RaftId>,
    pub learners: SortedSet<RaftId>,
    /// True if the Raft configuration is committed and not joint.
    pub stable: bool,
    /// True if a joint configuration is committed. The leader that started the change may be gone.
    pub half_done: bool,
    pub transfer_seen: Option<Instant>,
}

/// The replication state that only the leader has.
#[derive(Debug, Clone, Default)]
pub struct LeaderProgress {
    pub term: u64,
    /// The time since a quorum last acknowledged this leader; `None` if none has in this term.
    pub quorum_heard: Option<Duration>,
    pub last: u64,
    pub matched: SortedMap<RaftId, u64>,
    pub heard: SortedMap<RaftId, Duration>,
}

#[derive(Debug, Clone)]
pub struct NodeFacts {
    pub id: NodeId,
    pub raft_id: RaftId,
    /// The number of times that the node has registered, which it does once at each start.
    pub incarnation: Incarnation,
    pub rack: Option<String>,
    pub state: NodeState,
    /// True if the catalog marks the node as down.
    pub fenced: bool,
    /// True if the node's disk was declared lost and no replacement has registered yet.
    pub awaits_disk: bool,
    pub is_edge: bool,
    /// True if the node holds replicas of partitions. An edge node holds replicas only for a short time after it was
    /// converted from a hub.
    pub has_replicas: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Stop (`true`) or resume (`false`) sending Raft messages as the leader. This is always the first action in the
    /// list.
    Silence(bool),
    /// Mark a node as down (`fenced`) or up in the catalog.
    Fence {
        id: NodeId,
        /// The incarnation that the decision is based on. The catalog rejects the command if the node has restarted
        /// since.
        incarnation: Incarnation,
        fenced: bool,
    },
    Follow(SortedSet<RaftId>),
    Forget(SortedSet<RaftId>),
    Vote(SortedSet<RaftId>),
    /// Complete a change that stopped in the joint configuration.
    Finish,
    Transfer(RaftId),
}

/// The state that [`decide`] keeps between ticks.
#[derive(Debug, Default)]
pub struct ControllerState {
    /// The term in which this node leads, and the time at which it became leader.
    led: Option<(u64, Instant)>,
    transfer_started: Option<Instant>,
    /// The time of the last known leadership transfer by any node.
    last_transfer: Option<Instant>,
    /// Each node's incarnation, and the time at which this leader first saw it.
    seen: SortedMap<NodeId, (Incarnation, Instant)>,
    /// The time at which this leader first saw each fenced node as fenced.
    fenced: SortedMap<NodeId, Instant>,
    /// The time since which each node has been alive and caught up.
    steady: SortedMap<RaftId, Instant>,
}

/// Returns the actions to perform now. Set `busy` while earlier actions are still running.
pub fn decide(
    memory: &mut ControllerState,
    timings: &Timings,
    facts: &ControllerInput,
    busy: bool,
) -> Vec<Action> {
    memory.note(timings, facts);
    let Some(leading) = &facts.leading else {
        return vec![Action::Silence(false)];
    };

    let evaluation = ClusterEvaluation {
        memory,
        timings,
        facts,
        leading,
    };
    let silent = evaluation.must_be_silent();
    let heard = leading
        .quorum_heard
        .is_some_and(|ago| ago < timings.election_max);

    let mut actions = vec![Action::Silence(silent)];
    let must_wait = silent || busy || !heard || memory.transfer_started.is_some();
    if must_wait {
        return actions;
    }

    actions.extend(evaluation.fences());
    if let Some(change) = evaluation.membership() {
        actions.push(change);
    } else if let Some(step) = evaluation.hand_over() {
        memory.last_transfer = Some(facts.now);
        // Record when the transfer started. openraft rejects proposals during a transfer, so if it takes too long,
        // `must_be_silent` stops this leader's heartbeats to force an election.
        memory.transfer_started = matches!(step, Action::Transfer(_)).then_some(facts.now);
        actions.push(step);
    }
    actions
}

/// Formats the action for log lines that start with "the controller".
impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |ids: &SortedSet<RaftId>| {
            let nodes: Vec<_> = ids.iter().map(|id| id.node().to_string()).collect();
            nodes.join(", ")
        };
        match self {
            Self::Silence(true) => f.write_str("pauses its heartbeats, so that others can elect"),
            Self::Silence(false) => f.write_str("resumes its heartbeats"),
            Self::Fence {
                id, fenced: true, ..
            } => write!(f, "fences node {id}, which is down"),
            Self::Fence { id, .. } => write!(f, "unfences node {id}, which answers again"),
            Self::Follow(ids) => write!(f, "adds learners: {}", list(ids)),
            Self::Forget(ids) => write!(f, "removes learners: {}", list(ids)),
            Self::Vote(ids) => write!(f, "changes the voters to: {}", list(ids)),
            Self::Finish => f.write_str("finishes a change of the voters"),
            Self::Transfer(to) => write!(f, "hands its role to node {}", to.node()),
        }
    }
}

impl ControllerState {
    fn note(&mut self, timings: &Timings, facts: &ControllerInput) {
        self.last_transfer = self.last_transfer.max(facts.transfer_seen);
        let term = facts.leading.as_ref().map(|leading| leading.term);
        if self.led.map(|(term, _)| term) != term {
            self.led = term.map(|term| (term, facts.now));
            self.transfer_started = None;
            self.seen.clear();
            self.fenced.clear();
            self.steady.clear();
        }
        let Some(leading) = &facts.leading else {
            return;
        };
        self.record_incarnations(facts);
        let evaluation = ClusterEvaluation {
            memory: self,
            timings,
            facts,
            leading,
        };
        let fit: SortedSet<RaftId> = evaluation.fit().map(|node| node.raft_id).collect();
        self.steady.retain(|voter, _| fit.contains(voter));
        for voter in fit {
            self.steady.entry(voter).or_insert(facts.now);
        }
    }

    fn record_incarnations(&mut self, facts: &ControllerInput) {
        let known: SortedSet<NodeId> = facts.nodes.iter().map(|node| node.id).collect();
        self.seen.retain(|id, _| known.contains(id));
        let is_fenced = |id: &NodeId| facts.nodes.iter().any(|node| node.id == *id && node.fenced);
        self.fenced.retain(|id, _| is_fenced(id));
        for node in &facts.nodes {
            if node.fenced {
                self.fenced.entry(node.id).or_insert(facts.now);
            }
            let fresh = (node.incarnation, facts.now);
            let seen = self.seen.entry(node.id).or_insert(fresh);
            if seen.0 != node.incarnation {
                *seen = fresh;
            }
        }
    }
}

#[cfg(test)]
mod tests;
