//! Fault injection, with concurrent client and operator commands.

use std::time::Duration;

use catalog::Command;
use model::{NodeId, Rng};
use simcluster::Machine;

use super::super::commands::{forget_disk, node_state};
use super::super::membership::Process;
use super::super::timer::RandomTimer;
use super::process::Disk;
use super::world::{World, storage};
use crate::Violation;

/// The fault kinds that a seed enables (swarm testing), and the timers that trigger them.
struct FaultSchedule {
    network_fault: bool,
    kills: bool,
    pauses: bool,
    disks: bool,
    copies: bool,
    operator: bool,
    next_network_fault: RandomTimer,
    next_fault: RandomTimer,
    next_command: RandomTimer,
    rng: Rng,
}

impl FaultSchedule {
    fn draw(world: &mut World) -> Self {
        let mut rng = Rng::new(world.rng.next());
        Self {
            network_fault: rng.chance(75),
            kills: rng.chance(75),
            pauses: rng.chance(50),
            disks: rng.chance(50),
            copies: rng.chance(50),
            operator: rng.chance(60),
            next_network_fault: RandomTimer::now(world.now),
            next_fault: RandomTimer::now(world.now),
            next_command: RandomTimer::now(world.now),
            rng,
        }
    }
}

impl World {
    pub(super) fn storm(&mut self, time: Duration) -> Result<(), Violation> {
        let mut storm = FaultSchedule::draw(self);
        self.run(time, |world| world.storm_once(&mut storm))
    }

    fn storm_once(&mut self, storm: &mut FaultSchedule) -> Result<(), Violation> {
        let now = self.now;
        if storm.next_network_fault.is_due(now, 8_000, &mut storm.rng) && storm.network_fault {
            let one = self.any_machine(&mut storm.rng);
            let network_fault = self.links.inject_network_fault(one, &mut storm.rng);
            self.note(format_args!("network: {network_fault:?}"));
        }
        if storm.next_fault.is_due(now, 1_500, &mut storm.rng) {
            self.fault(storm)?;
        }
        if storm.next_command.is_due(now, 300, &mut storm.rng) {
            self.one_command()?;
        }
        Ok(())
    }

    pub(super) fn one_command(&mut self) -> Result<(), Violation> {
        let ids: Vec<_> = self.processes.keys().copied().collect();
        let Some(id) = self.rng.pick(&ids).copied() else {
            return Ok(());
        };
        let Some(process) = self.processes.get(&id).filter(|it| it.serves.is_some()) else {
            return Ok(());
        };
        let command = self.generator.command(&process.catalog);
        self.propose(id, &command).map(drop)
    }

    fn fault(&mut self, storm: &mut FaultSchedule) -> Result<(), Violation> {
        let machine = self.any_machine(&mut storm.rng);
        match storm.rng.below(11) {
            0 | 1 if storm.kills => self.kill_on(machine),
            2 | 3 => self.revive(machine),
            4 if storm.pauses => self.pause_or_resume(machine),
            5 if storm.disks => self.lose_disk(machine),
            6 if storm.copies => self.copy_disk(machine, &mut storm.rng),
            7 if storm.copies => self.back_up_or_restore(machine, &mut storm.rng),
            8 if storm.operator => return self.operate(machine, &mut storm.rng),
            9 => self.join_as_new(machine),
            10 if storm.copies && storm.pauses => self.replace_paused(machine, &mut storm.rng),
            _ => {}
        }
        Ok(())
    }

    fn any_machine(&self, rng: &mut Rng) -> Machine {
        rng.below(self.machines.len() as u64) as Machine
    }

    fn kill_on(&mut self, machine: Machine) {
        if let Some(id) = self.process_on(machine) {
            self.kill(id);
        }
    }

    fn revive(&mut self, machine: Machine) {
        if self.process_on(machine).is_none() && !self.machines[machine].retired {
            self.start(machine);
        }
    }

    fn pause_or_resume(&mut self, machine: Machine) {
        let Some(id) = self.process_on(machine) else {
            return;
        };
        let paused = self.processes.get_mut(&id).map(|process| {
            process.paused = !process.paused;
            process.paused
        });
        if paused == Some(true) {
            self.gossips.pause(id);
        } else {
            self.gossips.resume(self.now, id, &mut self.links);
        }
        self.note(format_args!("process {id} paused: {paused:?}"));
    }

    /// Replaces a machine's disk with an empty one, unless that would destroy the quorum.
    fn lose_disk(&mut self, machine: Machine) {
        let member = self.machines[machine].disk.member;
        if member.is_some_and(|raft_id| !self.can_do_without(raft_id)) {
            return;
        }
        self.kill_on(machine);
        let wanted = member.map(catalog::RaftId::node);
        self.machines[machine].wanted = wanted.or(self.machines[machine].wanted);
        self.machines[machine].disk = self.new_disk();
        self.note(format_args!("the disk of machine {machine} is lost"));
    }

    /// Returns whether the other voters with intact disks form a majority.
    fn can_do_without(&self, raft_id: catalog::RaftId) -> bool {
        let voters = &self.agreement.voters;
        let there = |voter: &&catalog::RaftId| {
            let mut disks = self
                .machines
                .iter()
                .filter(|it| !it.retired)
                .map(|it| &it.disk);
            **voter != raft_id
                && disks.any(|disk| disk.member == Some(**voter) && self.counts(disk))
        };
        voters.iter().filter(there).count() * 2 > voters.len()
    }

    /// Returns whether `disk` is its node's current disk, has lost no entries and was not declared lost.
    fn counts(&self, disk: &Disk) -> bool {
        let node = self.ledger.catalog().node_of_storage(disk.storage);
        let is_its = node.is_some_and(|it| !it.awaits_disk && disk.ancestors.contains(&it.boot));
        is_its && !disk.lacks
    }

    fn new_disk(&mut self) -> Disk {
        Disk::empty(storage(1_000_000 + self.rng.below(1 << 40)))
    }

    /// Copies a data directory to an unused machine and starts a process on the copy.
    fn copy_disk(&mut self, from: Machine, rng: &mut Rng) {
        let to = self.any_machine(rng);
        let is_member = self.machines[from].disk.member.is_some();
        if from == to || !is_member || !self.is_unused(to) {
            return;
        }
        self.machines[to].disk = self.machines[from].disk.clone();
        self.machines[to].disk.lacks = true;
        self.machines[to].retired = false;
        self.note(format_args!(
            "machine {to} has a copy of the disk of {from}"
        ));
        self.start(to);
    }

    /// Pauses a process and starts its node elsewhere from a copy, as an operator might who believes it dead. The
    /// original process resumes later.
    fn replace_paused(&mut self, machine: Machine, rng: &mut Rng) {
        let serves = |id: &Process| self.processes.get(id).is_some_and(|it| it.serves.is_some());
        let Some(id) = self.process_on(machine).filter(serves) else {
            return;
        };
        if self.is_running(id) {
            self.pause_or_resume(machine);
        }
        self.copy_disk(machine, rng);
    }

    /// Returns whether a machine runs no process, and either never joined or will not be restarted.
    fn is_unused(&self, machine: Machine) -> bool {
        let place = &self.machines[machine];
        self.process_on(machine).is_none() && (place.disk.member.is_none() || place.retired)
    }

    fn back_up_or_restore(&mut self, machine: Machine, rng: &mut Rng) {
        let place = &mut self.machines[machine];
        let member = place.disk.member;
        let Some(mut backup) = place.backup.clone().filter(|_| rng.chance(50)) else {
            place.backup = Some(place.disk.clone());
            return;
        };
        if member.is_some_and(|raft_id| !self.can_do_without(raft_id)) {
            return;
        }
        self.kill_on(machine);
        backup.lacks = true;
        self.machines[machine].disk = backup;
        self.machines[machine].retired = false;
        self.note(format_args!("machine {machine} has its old disk again"));
        self.start(machine);
    }

    /// Gives an unused machine an empty disk and joins it. The requested node id may be absent or already taken.
    fn join_as_new(&mut self, machine: Machine) {
        if !self.is_unused(machine) {
            return;
        }
        let disk = self.new_disk();
        let id = self.rng.below(24);
        let place = &mut self.machines[machine];
        place.disk = disk;
        place.retired = false;
        place.wanted = (id < 8).then_some(NodeId(id as u16));
        self.start(machine);
    }

    /// Performs a random operator action: remove, drain or reactivate a node, or declare its disk lost.
    fn operate(&mut self, machine: Machine, rng: &mut Rng) -> Result<(), Violation> {
        let Some(raft_id) = self.machines[machine].disk.member else {
            return self.replace_disk(machine);
        };
        let id = raft_id.node();
        let state = node_state(rng);
        let lose_partitions = rng.chance(50);
        let command = match rng.below(4) {
            0 if self.can_do_without(raft_id) => Command::RemoveNode {
                id,
                lose_partitions,
            },
            1 => forget_disk(self.ledger.catalog(), id, lose_partitions),
            _ => Command::SetNodeState { id, state },
        };
        self.command_of_operator(&command)
    }

    fn replace_disk(&mut self, machine: Machine) -> Result<(), Violation> {
        let Some(id) = self.machines[machine].wanted else {
            return Ok(());
        };
        self.command_of_operator(&forget_disk(self.ledger.catalog(), id, true))
    }

    pub(super) fn command_of_operator(&mut self, command: &Command) -> Result<(), Violation> {
        match self.agreement.leader {
            Some(leader) => self.propose(leader, command).map(drop),
            None => Ok(()),
        }
    }
}
