//! Disk faults: failure, loss and restore from backup. Data loss is limited so that a quorum always survives.

use std::time::Duration;

use catalog::{NodeState, RaftId};
use control::Control;
use model::{NodeId, Rng};
use simcluster::Machine;
use sorted::SortedSet;

use super::super::bytes::Payload;
use super::super::disk::ControlPlaneDisk;
use super::super::faults::Fault;
use super::super::world::{State, World};

impl World {
    /// Fails a disk's writes, then repairs the disk and restarts the machine three seconds later.
    pub(super) fn fail_disk(&self, machine: Machine) {
        let mut state = self.lock();
        state.machines[machine].disk.disk.fail("no answer");
        state.report.faults.note(Fault::FailedDisk);
        state.note(format_args!("the disk of machine {machine} fails"));
        drop(state);
        let world = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_secs(3)).await;
            world.lock().repair_disk(machine);
            world.revive(machine);
        });
    }

    /// Restores a data directory from a backup that every other node can recognise as stale. Such a backup is rare; if
    /// there is none, backs up the directory of `machine` instead.
    pub(super) fn back_up_or_restore(&self, machine: Machine) {
        let old = self.lock().old_backup();
        let Some((machine, backup)) = old else {
            self.lock().back_up(machine);
            return;
        };
        self.lock().restore(machine, &backup);
        self.start(machine, false);
    }

    /// Gives an unused machine an empty disk and joins it to the cluster.
    pub(super) fn join_as_new(&self, rng: &mut Rng) {
        let unused = self.lock().unused();
        let Some(machine) = rng.pick(&unused).copied() else {
            return;
        };
        self.lock().empty(machine, rng);
        self.start(machine, false);
    }
}

impl State {
    fn repair_disk(&mut self, machine: Machine) {
        self.kill_on(machine, false);
        self.machines[machine].disk = self.machines[machine].disk.copy(self.sync);
    }

    /// Replaces a machine's disk with an empty one, unless that would destroy the quorum.
    pub(super) fn lose_disk(&mut self, machine: Machine) {
        if self.machines[machine].disk.ancestors.is_empty() || !self.can_do_without(machine) {
            return;
        }
        let node = self.node_on(machine);
        self.kill_on(machine, false);
        let place = &mut self.machines[machine];
        place.wanted = node.map(RaftId::node).or(place.wanted);
        place.disk = ControlPlaneDisk::new(self.sync);
        self.report.faults.note(Fault::LostDisk);
        self.note(format_args!("the disk of machine {machine} is lost"));
    }

    /// Finds a backup that is recognisably stale and whose machine is not needed for the quorum.
    fn old_backup(&self) -> Option<(Machine, ControlPlaneDisk)> {
        let machines = self.machines.iter().enumerate();
        let mut backups = machines.filter_map(|(machine, it)| Some((machine, it.backup.as_ref()?)));
        let found = backups.find(|(machine, it)| {
            self.is_known_to_be_old(*machine, it) && self.can_do_without(*machine)
        });
        found.map(|(machine, backup)| (machine, backup.clone()))
    }

    pub(super) fn back_up_all(&mut self) {
        (0..self.machines.len()).for_each(|machine| self.back_up(machine));
    }

    fn back_up(&mut self, machine: Machine) {
        self.machines[machine].backup = Some(self.machines[machine].disk.copy(self.sync));
    }

    fn restore(&mut self, machine: Machine, backup: &ControlPlaneDisk) {
        self.kill_on(machine, false);
        self.machines[machine].disk = backup.copy(self.sync);
        self.report.faults.note(Fault::OldDisk);
        self.note(format_args!("machine {machine} has its old disk again"));
    }

    /// Returns the machines that run no process, and either never joined or will not be restarted.
    fn unused(&self) -> Vec<Machine> {
        let machines = self.machines.iter().enumerate();
        let unused = machines.filter(|(machine, place)| {
            let is_member = !place.disk.ancestors.is_empty() && !place.retired;
            self.process_on(*machine).is_none() && !is_member
        });
        unused.map(|(machine, _)| machine).collect()
    }

    /// Gives a machine an empty disk and a node id to request: none, a random id or a live node's id.
    fn empty(&mut self, machine: Machine, rng: &mut Rng) {
        let wanted = match rng.below(3) {
            0 => None,
            1 => Some(NodeId(rng.below(8) as u16)),
            _ => self.serving().next().map(|(_, id, _)| id),
        };
        self.machines[machine].disk = ControlPlaneDisk::new(self.sync);
        self.machines[machine].wanted = wanted;
        let is_taken = self.serving().any(|(_, id, _)| Some(id) == wanted);
        self.report.faults.note(Fault::Joined);
        if is_taken {
            self.report.faults.note(Fault::TakenId);
        }
    }

    /// Returns whether a process started on `backup` would certainly be rejected.
    ///
    /// That requires that every other node is up and knows of a later start of this node, and that the leader is
    /// reachable. Until then, a restored backup is indistinguishable from a node that was switched off.
    fn is_known_to_be_old(&self, machine: Machine, backup: &ControlPlaneDisk) -> bool {
        let is_other = |control: &Control| {
            let catalog = control.view();
            let mut nodes = catalog.nodes();
            let known = nodes.any(|node| backup.ancestors.contains(&node.boot));
            !known
        };
        let others = self.machines.iter().enumerate().filter(|(other, place)| {
            *other != machine && !place.disk.ancestors.is_empty() && !place.retired
        });
        let others: Vec<Machine> = others.map(|(other, _)| other).collect();
        let serving = self.serving_on(&others);
        let all_know = serving.len() == others.len() && serving.iter().all(|(_, it)| is_other(it));
        let leader = self.leading_machine();
        let is_told = leader.is_some_and(|leader| self.links.are_connected(leader, machine));
        !backup.ancestors.is_empty() && all_know && is_told && !self.agrees_alone(backup)
    }

    /// Returns whether the disk's last voter set has a single voter, which can commit without contacting any peer.
    fn agrees_alone(&self, disk: &ControlPlaneDisk) -> bool {
        let record = disk.record.lock();
        let held = record.log.values().rev().map(|(_, payload)| payload);
        let covered = record.covered.map_or(0, |covered| covered as usize + 1);
        let before = self.watch.agreed.iter().take(covered).rev();
        let mut payloads = held.chain(before.map(|agreed| &agreed.payload));
        let last = payloads.find_map(|payload| match payload {
            Payload::Voters(sets) => Some(sets),
            Payload::Blank | Payload::Command { .. } => None,
        });
        last.is_none_or(|sets| sets.iter().any(|set| set.len() == 1))
    }

    /// Returns the Raft id that the catalog associates with a machine's disk.
    pub(in super::super) fn node_on(&self, machine: Machine) -> Option<RaftId> {
        let boots = &self.machines[machine].disk.ancestors;
        let catalog = self.watch.ledger.catalog();
        let mut nodes = catalog.nodes().filter(|node| !node.awaits_disk);
        Some(nodes.find(|node| boots.contains(&node.boot))?.raft_id())
    }

    /// Returns whether the other machines hold a majority of every current and pending voter set.
    pub(in super::super) fn can_do_without(&self, machine: Machine) -> bool {
        let machines = (0..self.machines.len()).filter(|other| *other != machine);
        let there: SortedSet<RaftId> = machines
            .filter(|other| !self.machines[*other].retired)
            .filter_map(|other| self.node_on(other))
            .filter(|node| !self.given_up.contains(node))
            .collect();
        let mut sets = self.voter_sets().into_iter();
        sets.all(|voters| {
            let is_majority = voters.intersection(&there).count() * 2 > voters.len();
            is_majority && !self.is_given_away(&voters)
        })
    }

    /// Returns whether `voters` is a single draining node. Its vote can move to any other node at any time, so losing
    /// any disk could lose the only voter.
    fn is_given_away(&self, voters: &SortedSet<RaftId>) -> bool {
        let catalog = self.watch.ledger.catalog();
        let is_drained = |voter: &RaftId| {
            let node = catalog.node(voter.node());
            node.is_some_and(|node| node.state == NodeState::Draining)
        };
        voters.len() == 1 && voters.iter().all(is_drained)
    }

    /// Returns the committed voter sets and all uncommitted ones on any disk. A Raft membership change takes effect
    /// when it is appended, not when it is committed.
    pub(in super::super) fn voter_sets(&self) -> SortedSet<SortedSet<RaftId>> {
        let mut sets: SortedSet<SortedSet<RaftId>> = self.watch.voters.iter().cloned().collect();
        let agreed = self.watch.agreed.len() as u64;
        for machine in &self.machines {
            let record = machine.disk.record.lock();
            for (_, (_, payload)) in record.log.range(agreed..) {
                if let Payload::Voters(voters) = payload {
                    let set = |set: &Vec<u64>| set.iter().copied().map(RaftId).collect();
                    sets.extend(voters.iter().map(set));
                }
            }
        }
        sets
    }
}
