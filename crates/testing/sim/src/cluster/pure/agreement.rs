//! A mock of Raft: one shared log. A leader needs the complete log and links to a majority of the voters.

use std::time::Duration;

use catalog::{Command, CommandOutcome, RaftId, Refusal};
use control::decide::{Action, ControllerInput, LeaderProgress, NodeFacts, decide};
use model::Instant;
use sorted::{SortedMap, SortedSet};

use super::super::check::{B1, B3};
use super::super::membership::Process;
use super::world::World;
use crate::Violation;
use crate::check::ensure;

/// Delay between losing a leader and electing the next.
const ELECTION: Duration = Duration::from_millis(1500);

#[derive(Debug, Default)]
pub(super) struct MockRaft {
    pub(super) log: Vec<Command>,
    pub(super) term: u64,
    pub(super) leader: Option<Process>,
    pub(super) voters: SortedSet<RaftId>,
    pub(super) learners: SortedSet<RaftId>,
    lost_at: Instant,
    handed_at: Option<Instant>,
    transfer_seen: Option<Instant>,
    /// Set while a leadership transfer is incomplete. The leader then rejects commands.
    transfer_pending: bool,
    heard: SortedMap<RaftId, FollowerProgress>,
}

#[derive(Debug, Clone, Copy)]
struct FollowerProgress {
    at: Instant,
    /// Length of the follower's log.
    holds: usize,
}

impl World {
    /// Proposes a command. Returns `None` if `from` cannot reach a working leader or the response is lost.
    pub(super) fn propose(
        &mut self,
        from: Process,
        command: &Command,
    ) -> Result<Option<Result<CommandOutcome, Refusal>>, Violation> {
        let Some(leader) = self.agreement.leader else {
            return Ok(None);
        };
        let takes = !self.agreement.transfer_pending && self.has_quorum(leader);
        if !takes || !self.are_connected(from, leader) {
            return Ok(None);
        }
        let answer = self.agree(command)?;
        self.replicate(leader);
        Ok((!self.rng.chance(10)).then_some(answer))
    }

    pub(super) fn agree(
        &mut self,
        command: &Command,
    ) -> Result<Result<CommandOutcome, Refusal>, Violation> {
        self.agreement.log.push(command.clone());
        self.report.commands += 1;
        let answer = self.ledger.apply(command)?;
        self.note(format_args!("{command:?}: {answer:?}"));
        Ok(answer)
    }

    /// Elects a leader if there is none, or replicates the log to all reachable followers.
    pub(super) fn step_agreement(&mut self) {
        let leader = self.agreement.leader;
        match leader.filter(|leader| self.has_quorum(*leader)) {
            None if leader.is_some() => self.lose_leader(),
            None => self.elect(),
            Some(leader) => self.replicate(leader),
        }
    }

    fn lose_leader(&mut self) {
        self.agreement.leader = None;
        self.agreement.lost_at = self.now;
    }

    fn elect(&mut self) {
        if self.now.since(self.agreement.lost_at) < ELECTION {
            return;
        }
        let complete = self.agreement.log.len();
        let candidates: Vec<Process> = self
            .processes
            .iter()
            .filter(|(_, process)| self.machines[process.machine].disk.holds == complete)
            .map(|(id, _)| *id)
            .filter(|id| self.votes(*id) && self.has_quorum(*id))
            .collect();
        if let Some(elected) = self.rng.pick(&candidates).copied() {
            self.lead(elected);
        }
    }

    fn lead(&mut self, leader: Process) {
        self.agreement.leader = Some(leader);
        self.agreement.transfer_pending = false;
        self.agreement.heard.clear();
        self.agreement.term += 1;
        self.report.terms += 1;
        let term = self.agreement.term;
        self.note(format_args!("process {leader} leads term {term}"));
    }

    fn replicate(&mut self, leader: Process) {
        let ids: Vec<Process> = self.processes.keys().copied().collect();
        for id in ids {
            let follows = |raft_id: &RaftId| {
                self.agreement.voters.contains(raft_id) || self.agreement.learners.contains(raft_id)
            };
            let Some(raft_id) = self.raft_id(id).filter(follows) else {
                continue;
            };
            if self.is_running(id) && self.are_connected(id, leader) && self.is_admitted(id) {
                self.catch_up(id);
                let heard = FollowerProgress {
                    at: self.now,
                    holds: self.agreement.log.len(),
                };
                self.agreement.heard.insert(raft_id, heard);
            }
        }
    }

    fn catch_up(&mut self, id: Process) {
        let Some(process) = self.processes.get_mut(&id) else {
            return;
        };
        let news = process.applied < self.agreement.log.len();
        for command in &self.agreement.log[process.applied..] {
            // Ignore refusals: the proposer received them when the command was committed.
            let _ = process.catalog.apply(command);
        }
        process.applied = self.agreement.log.len();
        let disk = &mut self.machines[process.machine].disk;
        disk.holds = process.applied;
        let node = self.ledger.catalog().node_of_storage(disk.storage);
        disk.lacks &= node.is_some_and(|node| node.boot != process.boot);
        if news {
            self.update_members(id);
        }
    }

    /// Returns whether a process is running and counts as a voter.
    ///
    /// A process on a copied or restored data directory votes only after it has registered and caught up. The process
    /// that it replaces then stops voting, because Raft cannot tolerate two logs for one voter.
    fn votes(&self, id: Process) -> bool {
        let Some(process) = self.processes.get(&id) else {
            return false;
        };
        let disk = &self.machines[process.machine].disk;
        let is_named = disk
            .member
            .is_some_and(|it| self.agreement.voters.contains(&it));
        is_named && !disk.lacks && self.is_running(id) && self.is_admitted(id)
    }

    pub(super) fn has_quorum(&self, leader: Process) -> bool {
        self.is_running(leader) && self.is_admitted(leader) && self.reaches_majority(leader)
    }

    fn reaches_majority(&self, from: Process) -> bool {
        let ids = || self.processes.keys().copied();
        let is_reached = |voter: &&RaftId| {
            ids().any(|id| {
                self.raft_id(id) == Some(**voter) && self.are_connected(id, from) && self.votes(id)
            })
        };
        let voters = &self.agreement.voters;
        voters.iter().filter(is_reached).count() * 2 > voters.len()
    }

    /// Runs the controller's rules on the leader and performs the resulting actions.
    pub(super) fn decide(&mut self) -> Result<(), Violation> {
        let Some(leader) = self.agreement.leader else {
            return Ok(());
        };
        let Some(facts) = self.facts(leader) else {
            return Ok(());
        };
        let Some(process) = self.processes.get_mut(&leader) else {
            return Ok(());
        };
        for action in decide(&mut process.memory, &self.timings, &facts, false) {
            self.perform(leader, action)?;
        }
        Ok(())
    }

    fn facts(&self, leader: Process) -> Option<ControllerInput> {
        let process = self.processes.get(&leader)?;
        let last = self.agreement.log.len();
        let heard = self.agreement.heard.iter();
        let matched = heard.clone().map(|(id, it)| (*id, it.holds as u64));
        let heard = heard.map(|(id, it)| (*id, self.now.since(it.at)));
        let node = |node: &catalog::Node| NodeFacts {
            id: node.id,
            raft_id: node.raft_id(),
            incarnation: node.incarnation,
            rack: node.rack.clone(),
            state: node.state,
            fenced: node.fenced,
            awaits_disk: node.awaits_disk,
            is_edge: false,
            has_replicas: true,
        };
        Some(ControllerInput {
            now: self.now,
            me: self.raft_id(leader)?,
            leading: Some(LeaderProgress {
                term: self.agreement.term,
                quorum_heard: self.reaches_majority(leader).then_some(Duration::ZERO),
                last: last as u64,
                matched: matched.collect(),
                heard: heard.collect(),
            }),
            nodes: process.catalog.nodes().map(|it| node(it)).collect(),
            members: self.gossips.liveliness(leader).collect(),
            voters: self.agreement.voters.clone(),
            learners: self.agreement.learners.clone(),
            stable: true,
            // Voter changes are atomic here: there is no joint consensus.
            half_done: false,
            transfer_seen: self.agreement.transfer_seen,
        })
    }

    fn perform(&mut self, leader: Process, action: Action) -> Result<(), Violation> {
        if !matches!(action, Action::Silence(_)) {
            self.note(format_args!("process {leader} does {action:?}"));
        }
        match action {
            Action::Silence(true) => self.lose_leader(),
            Action::Silence(false) | Action::Finish => {}
            Action::Fence {
                id,
                incarnation,
                fenced,
            } => {
                let fence = Command::Fence {
                    id,
                    incarnation,
                    fenced,
                };
                self.propose(leader, &fence)?;
            }
            Action::Follow(nodes) => self.agreement.learners.extend(nodes),
            Action::Forget(nodes) => self.agreement.learners.retain(|id| !nodes.contains(id)),
            Action::Vote(voters) => self.change_voters(leader, voters)?,
            Action::Transfer(to) => self.transfer(leader, to)?,
        }
        Ok(())
    }

    /// Changes the voter set, and checks that a majority of the new voters responded recently (B3).
    ///
    /// Real Raft cannot abort a change, and would be stuck without that majority. If the majority has failed since it
    /// last responded, the mock drops the change.
    fn change_voters(
        &mut self,
        leader: Process,
        voters: SortedSet<RaftId>,
    ) -> Result<(), Violation> {
        let before = self.agreement.voters.clone();
        let changed = before.symmetric_difference(&voters).count();
        ensure(
            changed <= 2 && voters.len() <= model::limits::VOTERS_MAX,
            B3,
            || format!("voters {before:?} are followed by {voters:?}"),
        )?;
        let known = &before | &self.agreement.learners;
        let unknown = voters.difference(&known).next();
        ensure(unknown.is_none(), B3, || {
            format!("{unknown:?} became a voter without being a learner")
        })?;
        let answer = voters.iter().filter(|voter| self.answers(leader, **voter));
        ensure(answer.count() * 2 > voters.len(), B3, || {
            format!(
                "voters {before:?} are followed by {voters:?}, which lack a responsive majority"
            )
        })?;
        let gives = |raft_id: &RaftId| before.contains(raft_id) && !voters.contains(raft_id);
        if self.raft_id(leader).filter(gives).is_some() {
            let heirs = voters.difference(&before);
            heirs
                .copied()
                .try_for_each(|to| self.b1_rate_limited_and_target_stable(leader, to))?;
        }
        self.agreement.voters.clone_from(&voters);
        if !self.has_quorum(leader) {
            self.agreement.voters = before;
            return Ok(());
        }
        self.agreement.learners = known.difference(&voters).copied().collect();
        Ok(())
    }

    /// Returns whether `node` is the leader or responded within the election timeout.
    fn answers(&self, leader: Process, node: RaftId) -> bool {
        let heard = self.agreement.heard.get(&node);
        let answers = heard.is_some_and(|it| self.now.since(it.at) < self.timings.election_max);
        answers || self.raft_id(leader) == Some(node)
    }

    /// Checks B1: leadership transfers are rate-limited and go to a node with enough uptime. Replacing the leader in
    /// the voter set counts as a transfer.
    ///
    /// A leader that is draining, removed or no longer a voter is exempt. So is a target whose restart is not
    /// registered yet, because the leader cannot know about it.
    fn b1_rate_limited_and_target_stable(
        &self,
        leader: Process,
        to: RaftId,
    ) -> Result<(), Violation> {
        let has_vote = |raft_id: RaftId| self.agreement.voters.contains(&raft_id);
        if !self.is_active(leader) || !self.raft_id(leader).is_some_and(has_vote) {
            return Ok(());
        }
        let handed_at = self.agreement.handed_at;
        let early = handed_at.filter(|at| self.now.since(*at) < self.timings.between_transfers);
        ensure(early.is_none(), B1, || {
            "two leadership transfers within the rate limit".to_owned()
        })?;
        let target = self.process_as(to).and_then(|id| self.processes.get(&id));
        let steady = target.is_none_or(|process| {
            process.serves.is_none() || self.now.since(process.started) >= self.timings.steady
        });
        ensure(steady, B1, || {
            format!("leadership moved to {to:?}, which started too recently")
        })
    }

    fn process_as(&self, raft_id: RaftId) -> Option<Process> {
        let mut ids = self.processes.keys().copied();
        ids.find(|id| self.raft_id(*id) == Some(raft_id) && self.is_admitted(*id))
    }

    fn transfer(&mut self, leader: Process, to: RaftId) -> Result<(), Violation> {
        self.b1_rate_limited_and_target_stable(leader, to)?;
        ensure(self.agreement.voters.contains(&to), B1, || {
            format!("leadership moved to {to:?}, which is not a voter")
        })?;
        let target = self.process_as(to);
        self.agreement.handed_at = Some(self.now);
        self.agreement.transfer_seen = Some(self.now);
        self.agreement.transfer_pending = true;
        if let Some(target) =
            target.filter(|id| self.has_quorum(*id) && self.are_connected(leader, *id))
        {
            self.catch_up(target);
            self.lead(target);
        }
        Ok(())
    }

    fn is_active(&self, id: Process) -> bool {
        let node = self
            .raft_id(id)
            .and_then(|raft_id| self.ledger.catalog().node(raft_id.node()));
        node.is_some_and(|node| node.state == catalog::NodeState::Active)
    }
}
