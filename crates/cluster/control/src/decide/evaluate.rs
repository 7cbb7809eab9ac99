//! The leader's rules for fencing, learners and leadership transfer.

use std::time::Duration;

use catalog::{NodeState, RaftId};
use model::Instant;
use sorted::SortedSet;

use super::{Action, ControllerInput, ControllerState, LAG_MAX, LeaderProgress, NodeFacts};
use crate::Timings;

pub(super) struct ClusterEvaluation<'a> {
    pub(super) memory: &'a ControllerState,
    pub(super) timings: &'a Timings,
    pub(super) facts: &'a ControllerInput,
    pub(super) leading: &'a LeaderProgress,
}

/// The leader's judgement of a node's liveness, and how long the node has been in that state.
enum NodeHealth {
    Alive(Duration),
    Down(Duration),
    Unknown,
}

impl ClusterEvaluation<'_> {
    /// Returns whether this leader should stop sending, so that the followers can elect another leader.
    ///
    /// It should if it has had no quorum for too long, or if a leadership transfer is stuck, which blocks proposals. It
    /// then alternates three election timeouts of silence with one of sending, in case the followers were only
    /// temporarily unavailable.
    pub(super) fn must_be_silent(&self) -> bool {
        let led = self.memory.led.map(|(_, since)| self.since(since));
        let unheard = self.leading.quorum_heard.or(led).unwrap_or_default();
        let unheard = unheard.saturating_sub(self.timings.failure_grace);
        let quorum_overdue = unheard.checked_sub(self.timings.quorum_timeout);
        let transferring_for = self.memory.transfer_started.map(|at| self.since(at));
        let transfer_overdue =
            transferring_for.and_then(|ago| ago.checked_sub(self.timings.quorum_timeout));
        let quiet = self.timings.election_max * 3;
        let cycle = self.timings.election_max * 4;
        let in_quiet = |elapsed: Duration| {
            elapsed.as_nanos().checked_rem(cycle.as_nanos()) < Some(quiet.as_nanos())
        };
        [quorum_overdue, transfer_overdue]
            .into_iter()
            .flatten()
            .any(in_quiet)
    }

    pub(super) fn fences(&self) -> impl Iterator<Item = Action> {
        self.facts.nodes.iter().filter_map(|node| {
            let fenced = match self.health(node) {
                NodeHealth::Alive(_) if node.fenced && self.is_surely_back(node) => false,
                NodeHealth::Down(_) if node.is_edge && !node.has_replicas => return None,
                NodeHealth::Down(ago) if !node.fenced && ago >= self.timings.fence_after => true,
                _ => return None,
            };
            Some(Action::Fence {
                id: node.id,
                incarnation: node.incarnation,
                fenced,
            })
        })
    }

    /// Returns whether a fenced node has responded since it was fenced. Gossip alone is not enough, because it may not
    /// have detected the failure yet.
    fn is_surely_back(&self, node: &NodeFacts) -> bool {
        let heard = self.leading.heard.get(&node.raft_id);
        let fenced = self.memory.fenced.get(&node.id);
        let has_answered = heard
            .zip(fenced)
            .is_some_and(|(ago, at)| *ago <= self.since(*at));
        !node.awaits_disk && (node.raft_id == self.facts.me || has_answered)
    }

    /// Returns the next change of learners or voters, if one is due.
    pub(super) fn membership(&self) -> Option<Action> {
        if self.facts.half_done {
            return Some(Action::Finish);
        }
        if !self.facts.stable {
            return None;
        }
        let registered: SortedSet<RaftId> = self.facts.nodes.iter().map(|n| n.raft_id).collect();
        let present = &self.facts.voters | &self.facts.learners;
        let missing = &registered - &present;
        if !missing.is_empty() {
            return Some(Action::Follow(missing));
        }
        let gone = &self.facts.learners - &registered;
        if !gone.is_empty() {
            return Some(Action::Forget(gone));
        }
        self.next_voters().map(Action::Vote)
    }

    /// Returns the action that moves leadership, if one is due. If this node is the sole voter, the first such action
    /// makes the successor the sole voter, and a later one transfers leadership.
    pub(super) fn hand_over(&self) -> Option<Action> {
        let me = self.facts.me;
        let voters = &self.facts.voters;
        let votes_alone = voters.iter().eq([&me]);
        let candidates = if votes_alone {
            &self.facts.learners
        } else {
            voters
        };

        let is_leaving = self.leaves(me) || !voters.contains(&me);
        let target = if is_leaving {
            self.successor(candidates)
        } else {
            self.highest_fit(candidates)
        }?;

        let cooldown = if is_leaving {
            self.timings.quorum_timeout
        } else {
            self.timings.between_transfers
        };
        let last = self.memory.last_transfer;
        // A new sole voter does not campaign while this node is still the leader. So once the successor has become the
        // sole voter, transfer leadership without waiting for the cooldown.
        let has_moved_vote = voters.iter().eq([&target]);
        let is_early = !has_moved_vote && last.is_some_and(|at| self.since(at) < cooldown);
        if !self.facts.stable || is_early || !self.can_take_over(target) {
            return None;
        }

        let is_preferred = target.node() > me.node() && self.is_steady(target);
        (is_leaving || is_preferred).then(|| {
            if votes_alone {
                Action::Vote(SortedSet::from([target]))
            } else {
                Action::Transfer(target)
            }
        })
    }

    /// Picks the caught-up, healthy candidate with the highest id to succeed a departing leader. A leader that is no
    /// longer a voter cannot change the voters, so it accepts even a draining successor.
    fn successor(&self, candidates: &SortedSet<RaftId>) -> Option<RaftId> {
        let ready = candidates
            .iter()
            .copied()
            .filter(|it| self.can_take_over(*it));
        let ready: SortedSet<RaftId> = ready.collect();
        let has_vote = self.facts.voters.contains(&self.facts.me);
        let any = || ready.iter().copied().max_by_key(|it| it.node());
        self.highest_fit(&ready)
            .or_else(|| if has_vote { None } else { any() })
    }

    fn highest_fit(&self, of: &SortedSet<RaftId>) -> Option<RaftId> {
        let fit = self.fit().map(|node| node.raft_id);
        let others = fit.filter(|node| of.contains(node) && *node != self.facts.me);
        others.max_by_key(|node| node.node())
    }

    /// Returns whether a node is responsive and has the whole log.
    fn can_take_over(&self, node: RaftId) -> bool {
        node != self.facts.me && self.answers(node) && self.lag(node) == Some(0)
    }

    /// Returns whether `node` has been healthy for at least `Timings::steady`, and this node has been the leader for at
    /// least as long.
    fn is_steady(&self, node: RaftId) -> bool {
        let fit_since = self.memory.steady.get(&node).copied();
        let alive_for = self.node(node).map(|node| match self.health(node) {
            NodeHealth::Alive(ago) => ago,
            NodeHealth::Down(_) | NodeHealth::Unknown => Duration::ZERO,
        });
        let led_since = self.memory.led.map(|(_, since)| since);
        let times = [fit_since, led_since].map(|at| at.map(|at| self.since(at)));
        times
            .into_iter()
            .chain([alive_for])
            .all(|time| time.is_some_and(|time| time >= self.timings.steady))
    }

    /// Returns the nodes that are eligible to vote and lead: hubs that are active, unfenced, alive and caught up.
    pub(super) fn fit(&self) -> impl Iterator<Item = &NodeFacts> {
        self.facts.nodes.iter().filter(|node| {
            node.state == NodeState::Active
                && !node.fenced
                && !node.is_edge
                && matches!(self.health(node), NodeHealth::Alive(_))
                && self.lag(node.raft_id).is_some_and(|lag| lag <= LAG_MAX)
        })
    }

    /// Returns whether a voter is draining, has become an edge node, or is no longer registered.
    pub(super) fn leaves(&self, voter: RaftId) -> bool {
        let node = self.node(voter);
        node.is_none_or(|node| node.state == NodeState::Draining || node.is_edge)
    }

    pub(super) fn lives(&self, voter: RaftId) -> bool {
        let node = self.node(voter);
        node.is_some_and(|node| matches!(self.health(node), NodeHealth::Alive(_)))
    }

    pub(super) fn is_down(&self, voter: RaftId) -> bool {
        let is_down =
            |node: &NodeFacts| node.fenced && matches!(self.health(node), NodeHealth::Down(_));
        self.node(voter).is_some_and(is_down)
    }

    fn health(&self, node: &NodeFacts) -> NodeHealth {
        let seen = self.memory.seen.get(&node.id);
        let seen_for = seen.map_or(Duration::ZERO, |(_, at)| self.since(*at));
        if node.raft_id == self.facts.me {
            return NodeHealth::Alive(seen_for);
        }
        match self.facts.members.get(&node.id) {
            // Capped at `seen_for`, so that time before the node's last restart does not count.
            Some(is) if is.alive => NodeHealth::Alive(self.since(is.since).min(seen_for)),
            // A Raft response overrides gossip, because gossip reports every node as down if this node's UDP traffic is
            // lost.
            _ if self.answers(node.raft_id) => NodeHealth::Alive(Duration::ZERO),
            Some(is) => NodeHealth::Down(self.since(is.since).min(seen_for)),
            None => match seen_for.checked_sub(self.timings.unknown_after) {
                Some(over) => NodeHealth::Down(over.saturating_add(self.timings.fence_after)),
                None => NodeHealth::Unknown,
            },
        }
    }

    /// Returns whether a node has recently responded to Raft messages. A membership change that needs an unresponsive
    /// node would block the log.
    pub(super) fn answers(&self, node: RaftId) -> bool {
        let heard = self.leading.heard.get(&node);
        node == self.facts.me || heard.is_some_and(|ago| *ago < self.timings.election_max)
    }

    fn lag(&self, node: RaftId) -> Option<u64> {
        if node == self.facts.me {
            return Some(0);
        }
        let matched = self.leading.matched.get(&node)?;
        Some(self.leading.last.saturating_sub(*matched))
    }

    pub(super) fn node(&self, raft_id: RaftId) -> Option<&NodeFacts> {
        self.facts.nodes.iter().find(|node| node.raft_id == raft_id)
    }

    fn since(&self, at: Instant) -> Duration {
        self.facts.now.since(at)
    }
}
