//! Liveness checks after faults stop: a healthy majority must be available, and the full cluster must converge.

use std::time::Duration;

use catalog::RaftId;
use control::{Control, Role};
use model::{Instant, NodeId};
use simcluster::Machine;
use sorted::SortedSet;

use super::super::check::{B3, E6, M3, V1, V2, V3};
use super::super::membership::Process;
use super::super::voters::check_voters_and_leader;
use super::world::{State, World};
use crate::Violation;
use crate::check::ensure;

/// Time within which a proposal must succeed and all nodes must agree on the controller.
const AVAILABLE: Duration = Duration::from_secs(10);
/// Time for which a leader may still treat an unreachable node as responsive.
const ANSWERED: Duration = Duration::from_secs(2);
/// Time after healing from which every new leader must result from a transfer, not from an election timeout.
const SETTLE_DELAY: Duration = Duration::from_secs(15);
/// Time for failure detection, fencing and voter changes, plus two intervals between leadership transfers.
const SETTLE_TIME: Duration = Duration::from_secs(115);
/// Time within which the target of a successful transfer becomes leader.
const FOLLOWED: Duration = Duration::from_secs(2);
/// The final period, in which the leader must not change.
const QUIET: Duration = Duration::from_secs(30);

impl World {
    /// Heals a majority of the voters (the core), isolates all other machines, and checks availability.
    pub(super) async fn converge_core(&self) -> Result<(), Violation> {
        let core = self.lock().draw_core();
        self.heal(&core, &core);
        self.pass(ANSWERED).await?;
        let core = self.widen_core(core);
        self.check_available(&core).await
    }

    /// Heals more machines if needed. The leader may have just started a voter change, and joint consensus also needs a
    /// majority of the new voters.
    fn widen_core(&self, mut core: Vec<Machine>) -> Vec<Machine> {
        let added = self.lock().lacking(&core);
        if !added.is_empty() {
            core.extend(&added);
            self.heal(&core, &added);
        }
        core
    }

    /// Connects `core`, and resumes or restarts the processes on `added`.
    fn heal(&self, core: &[Machine], added: &[Machine]) {
        self.lock().heal_core(core);
        for machine in added {
            self.resume_on(*machine);
            self.revive(*machine);
        }
    }

    /// Heals all machines and checks that the cluster converges.
    pub(super) async fn converge_all(&self) -> Result<(), Violation> {
        let machines: Vec<Machine> = (0..self.lock().machines.len()).collect();
        self.heal(&machines, &machines);
        self.check_available(&machines).await?;
        self.pass(SETTLE_DELAY).await?;
        let (begins, _) = self.lock().leadership();
        let since = self.now();
        self.pass(SETTLE_TIME).await?;
        let before = self.lock().leadership();
        self.pass(QUIET).await?;
        let state = self.lock();
        state.check_end()?;
        let elections = state.watch.terms() - begins;
        // Also count a transfer that began just before the period and completed within it.
        let since = since.since(Instant::ZERO).saturating_sub(FOLLOWED);
        let transfers = state.watch.transfers_since(Instant::ZERO.after(since));
        ensure(elections <= transfers, V2, || {
            format!("{elections} new leaders, but only {transfers} transfers")
        })?;
        let after = state.leadership();
        ensure(before == after, V2, || {
            format!("the leader changed in the quiet period: {before:?}, {after:?}")
        })
    }

    /// Checks that a proposal succeeds (V1) and that `machines` agree on a controller (V2), within `AVAILABLE`.
    async fn check_available(&self, machines: &[Machine]) -> Result<(), Violation> {
        let until = self.now().after(AVAILABLE);
        let mut left = AVAILABLE;
        loop {
            self.pass(Duration::from_millis(100)).await?;
            if self.try_proposal(machines, left).await {
                break;
            }
            left = until.since(self.now());
            ensure(!left.is_zero(), V1, || "no proposal succeeds".to_owned())?;
        }
        // A transfer may be under way at the deadline, so agreement at any earlier moment is enough.
        loop {
            let known = self.lock().v2_one_controller(machines);
            if known.is_ok() || self.now() >= until {
                return known;
            }
            self.pass(Duration::from_millis(100)).await?;
        }
    }

    async fn try_proposal(&self, machines: &[Machine], time_limit: Duration) -> bool {
        let command = self.lock().generator.topic();
        let Some((process, control)) = self.lock().registered_on(machines).first().cloned() else {
            return false;
        };
        let asking = self.ask(process, &control, command);
        let mut asking = std::pin::pin!(asking);
        let until = self.now().after(time_limit);
        // Keep checking invariants while the proposal is pending.
        while self.now() < until {
            let moment = Duration::from_millis(20);
            if let Ok(done) = tokio::time::timeout(moment, &mut asking).await {
                return done;
            }
            if let Err(violation) = self.look() {
                self.lock().hold(Err(violation));
                return false;
            }
            // Stop waiting if the process has exited, for example because its node was removed.
            if self.lock().machine_of(process).is_none() {
                return false;
            }
        }
        false
    }
}

impl State {
    /// Picks random machines that form a majority of every voter set. Returns all machines if that is impossible
    /// without retired ones.
    fn draw_core(&mut self) -> Vec<Machine> {
        let voters = self.voter_sets();
        let is_whole = |machine: &Machine| !self.machines[*machine].retired;
        let votes = |machine: &Machine| self.is_voter(*machine, &voters);
        let all = 0..self.machines.len();
        let mut left: Vec<Machine> = all.clone().filter(is_whole).filter(votes).collect();
        let mut core = Vec::new();
        while !voters.iter().all(|set| self.is_majority(&core, set)) {
            if left.is_empty() {
                return all.collect();
            }
            let place = self.rng.below(left.len() as u64) as usize;
            core.push(left.swap_remove(place));
        }
        core.sort_unstable();
        self.note(format_args!("the core is {core:?} of {voters:?}"));
        core
    }

    /// Returns the machines to add to `core` for a majority of every voter set, or all other machines if none suffice.
    fn lacking(&self, core: &[Machine]) -> Vec<Machine> {
        let voters = self.voter_sets();
        let mut others: Vec<Machine> = (0..self.machines.len())
            .filter(|machine| !core.contains(machine))
            .collect();
        let votes = |machine: &Machine| self.is_voter(*machine, &voters);
        others.sort_by_key(|machine| !votes(machine));
        let is_enough = |added: &[Machine]| {
            let all = [core, added].concat();
            voters.iter().all(|set| self.is_majority(&all, set))
        };
        let enough = (0..=others.len()).find(|count| is_enough(&others[..*count]));
        others.truncate(enough.unwrap_or(others.len()));
        others
    }

    fn is_voter(&self, machine: Machine, sets: &SortedSet<SortedSet<RaftId>>) -> bool {
        let id = self.node_on(machine);
        id.is_some_and(|id| sets.iter().any(|set| set.contains(&id)))
    }

    fn is_majority(&self, machines: &[Machine], of: &SortedSet<RaftId>) -> bool {
        let named = machines.iter().filter_map(|machine| self.node_on(*machine));
        named.filter(|id| of.contains(id)).count() * 2 > of.len()
    }

    /// Heals the links and disks of `core` and isolates all other machines.
    fn heal_core(&mut self, core: &[Machine]) {
        self.links.heal();
        let others = (0..self.machines.len()).filter(|machine| !core.contains(machine));
        others.for_each(|machine| self.links.isolate(machine));
        for machine in core {
            self.machines[*machine].disk.disk.set_sync_time(self.sync);
        }
        self.note(format_args!("healed: {core:?}"));
    }

    pub(super) fn serving_on(&self, machines: &[Machine]) -> Vec<(Process, Control)> {
        let on = |id: &Process| {
            self.machine_of(*id)
                .is_some_and(|it| machines.contains(&it))
        };
        let serving = self.serving().filter(|(id, _, _)| on(id));
        serving
            .map(|(id, _, control)| (id, control.clone()))
            .collect()
    }

    /// Checks V2: all registered processes agree on the controller.
    fn v2_one_controller(&self, machines: &[Machine]) -> Result<(), Violation> {
        let serving = self.registered_on(machines);
        let known: SortedSet<Option<RaftId>> = serving
            .iter()
            .map(|(_, control)| control.status().controller)
            .collect();
        ensure(known.len() == 1 && !known.contains(&None), V2, || {
            format!("nodes disagree on the controller: {known:?}")
        })
    }

    /// Returns the number of leaders so far and the current leader.
    fn leadership(&self) -> (usize, Option<RaftId>) {
        let leaders = self.serving().map(|(_, _, control)| control.status());
        let leader = leaders
            .filter(|status| status.role == Role::Leader)
            .find_map(|status| status.me);
        (self.watch.terms(), leader)
    }

    fn check_end(&self) -> Result<(), Violation> {
        let serving = self.m3_one_process_serves_a_node()?;
        self.v3_all_nodes_catch_up()?;
        let sets = &self.watch.voters;
        ensure(sets.len() == 1, B3, || {
            format!("still in joint consensus: {sets:?}")
        })?;
        let (_, leader) = self.leadership();
        check_voters_and_leader(self.watch.ledger.catalog(), &serving, &sets[0], leader)
    }

    /// Checks M3: at most one process serves each node. Returns the nodes that are served.
    fn m3_one_process_serves_a_node(&self) -> Result<SortedSet<NodeId>, Violation> {
        let waiting = self.processes.iter().find(|(_, it)| it.serves.is_none());
        ensure(waiting.is_none(), V3, || {
            format!(
                "process {:?} still waits to serve",
                waiting.map(|(id, _)| id)
            )
        })?;
        let mut nodes = SortedSet::new();
        for (id, node, control) in self.serving() {
            ensure(nodes.insert(node), M3, || {
                format!("two processes serve node {node}, one is {id}")
            })?;
            let catalog = self.watch.ledger.catalog();
            let is_it = catalog
                .node(node)
                .is_some_and(|node| node.boot == control.boot());
            ensure(is_it, M3, || {
                format!("process {id} serves node {node} and is not registered")
            })?;
        }
        for node in self.watch.ledger.catalog().nodes() {
            let is_up = nodes.contains(&node.id);
            ensure(node.fenced != is_up, V3, || {
                format!("up: {is_up}, and {node:?}")
            })?;
        }
        Ok(nodes)
    }

    /// Checks that every node has caught up (V3), and that the checker has seen every entry that any node holds (E6).
    fn v3_all_nodes_catch_up(&self) -> Result<(), Violation> {
        for (id, _, control) in self.serving() {
            let status = control.status();
            let last = self.watch.last();
            ensure(status.applied == last, V3, || {
                format!("process {id} is not at {last:?}: {status:?}")
            })?;
            let fed = status.last <= last;
            ensure(fed, E6, || {
                format!("process {id} has entries that the checker never saw committed: {status:?}")
            })?;
        }
        Ok(())
    }
}
