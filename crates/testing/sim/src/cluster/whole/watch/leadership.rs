//! Checks B1: leadership transfers are rare and go to a suitable node.

use std::sync::Arc;
use std::time::Duration;

use catalog::{Node, NodeState, RaftId};
use control::Control;
use model::Instant;
use sorted::SortedSet;

use super::super::super::check::B1;
use super::super::super::membership::Process;
use super::super::bytes::{Origin, Vote};
use super::super::world::State;
use super::{ConsensusObserver, FollowerProgress, Transfer};
use crate::Violation;
use crate::check::ensure;

/// Number of entries that may be appended between deciding on a transfer and sending it.
const LAG_MAX: u64 = 8;

/// A follower that acknowledged a request this recent counts as responsive, even with clock drift.
const ANSWERED: Duration = Duration::from_millis(600);

impl State {
    /// Records and checks a leadership transfer when the leader first announces it.
    pub(in super::super) fn on_transfer(&mut self, from: Process, vote: Vote, to: RaftId) {
        let leader = (vote.0, vote.1);
        if self.watch.transfers.contains_key(&leader) {
            return;
        }
        let stops = self
            .processes
            .get(&from)
            .is_none_or(|process| process.stops);
        let leaves = stops || self.leaves(from, RaftId(vote.1));
        // A leader that was deposed while paused can no longer transfer anything.
        let is_replaced = self.watch.leaders.keys().any(|other| *other > leader);
        let checked = match (is_replaced, stops, leaves) {
            (true, _, _) => Ok(()),
            (false, true, _) => self.b1_target_is_best_responsive_voter(from, leader, to),
            (false, false, true) => self.b1_target_is_caught_up(to),
            (false, false, false) => self
                .b1_target_is_caught_up(to)
                .and_then(|()| self.b1_rate_limited_and_target_stable(from, to)),
        };
        let transfer = Transfer {
            at: self.now(),
            leaves,
            known_to: SortedSet::from([from]),
        };
        self.watch.transfers.insert(leader, transfer);
        self.note(format_args!("{leader:?} hands over to {to:?}"));
        self.hold(checked);
    }

    /// Returns whether a leader must transfer immediately, because its node is draining, removed or no longer a voter.
    /// Reads the leader's own catalog and log, which may be ahead of the checker's.
    fn leaves(&self, process: Process, leader: RaftId) -> bool {
        let control = self.control_of(process);
        let catalog = control.map(Control::view);
        let node = catalog.as_ref().and_then(|it| it.node(leader.node()));
        let has_vote = control.is_none_or(|it| it.status().voters.contains(&leader));
        let is_to_go =
            |node: &Arc<Node>| node.state == NodeState::Draining || node.raft_id() != leader;
        !has_vote || node.is_none_or(is_to_go)
    }

    fn b1_target_is_caught_up(&self, to: RaftId) -> Result<(), Violation> {
        // The target may have just exited.
        let Some((_, control)) = self.process_of(to) else {
            return Ok(());
        };
        let held = control.status().last.unwrap_or_default();
        let lacks = self.watch.last().unwrap_or_default().saturating_sub(held);
        ensure(lacks <= LAG_MAX, B1, || {
            format!("leadership moved to {to:?}, which lacks {lacks} entries")
        })
    }

    /// Checks that a leader that is shutting down picks its most up-to-date responsive voter.
    fn b1_target_is_best_responsive_voter(
        &self,
        from: Process,
        leader: Origin,
        to: RaftId,
    ) -> Result<(), Violation> {
        let Some(control) = self.control_of(from) else {
            return Ok(());
        };
        let Some((_, heir)) = self.process_of(to) else {
            return Ok(());
        };
        let now = self.now();
        let voters = control.status().voters;
        let taken = self.watch.taken.iter().filter(|((process, voter), taken)| {
            let answers = now.since(taken.asked) < ANSWERED;
            *process == from && voters.contains(voter) && taken.leader == leader && answers
        });
        let best = taken.filter_map(|(_, taken)| taken.upto).max();
        let held = heir.status().last;
        let lacks = best.map_or(0, |best| best.saturating_sub(held.unwrap_or_default()));
        ensure(lacks <= LAG_MAX, B1, || {
            format!("leadership moved to {to:?} at {held:?}, but a responsive voter is at {best:?}")
        })
    }

    /// Checks, on the leader's clock, the target's uptime and the rate of the voluntary transfers that it knows of.
    fn b1_rate_limited_and_target_stable(
        &self,
        leader: Process,
        to: RaftId,
    ) -> Result<(), Violation> {
        let now = self.now();
        let clocks = self.clocks_of(leader);
        let transfers = self.watch.transfers.values();
        let known = transfers.filter(|it| !it.leaves && it.known_to.contains(&leader));
        let last = known.map(|it| it.at).max();
        let is_early = last
            .is_some_and(|last| clocks.most_between(now, last) < self.timings.between_transfers);
        ensure(!is_early, B1, || {
            format!("leadership moved to {to:?} within the rate limit")
        })?;
        let started = self
            .process_of(to)
            .and_then(|(id, _)| self.processes.get(&id));
        let is_steady =
            started.is_none_or(|it| clocks.most_between(now, it.started) >= self.timings.steady);
        ensure(is_steady, B1, || {
            format!("leadership moved to {to:?}, which started too recently")
        })
    }

    fn process_of(&self, raft_id: RaftId) -> Option<(Process, &Control)> {
        let mut serving = self.serving();
        let found = serving.find(|(_, _, control)| is_named(control, raft_id));
        found.map(|(id, _, control)| (id, control))
    }
}

impl ConsensusObserver {
    /// Records that a follower acknowledged entries up to `upto`, for a request sent at `asked`.
    pub(in super::super) fn note_taken(
        &mut self,
        from: Process,
        to: RaftId,
        vote: Vote,
        upto: Option<u64>,
        asked: Instant,
    ) {
        let leader = (vote.0, vote.1);
        let known = self.taken.get(&(from, to)).filter(|it| it.leader == leader);
        let upto = known.map_or(upto, |known| known.upto.max(upto));
        let asked = known.map_or(asked, |known| known.asked.max(asked));
        let taken = FollowerProgress {
            leader,
            upto,
            asked,
        };
        self.taken.insert((from, to), taken);
    }

    /// Records that process `by` received a transfer request.
    pub(in super::super) fn note_transfer_heard(&mut self, vote: Vote, by: Process) {
        if let Some(transfer) = self.transfers.get_mut(&(vote.0, vote.1)) {
            transfer.known_to.insert(by);
        }
    }
}

fn is_named(control: &Control, raft_id: RaftId) -> bool {
    control
        .identity()
        .member
        .is_some_and(|member| member.raft_id == raft_id)
}
