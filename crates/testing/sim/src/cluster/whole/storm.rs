//! Fault injection and operator actions.

mod disks;
mod time;

use std::time::Duration;

use catalog::{Command, NodeState, RaftId};
use control::Control;
use model::Rng;
use simcluster::Machine;

use super::super::commands::{forget_disk, node_state};
use super::super::membership::Process;
use super::super::timer::RandomTimer;
use super::faults::Fault;
use super::world::{State, World};
use crate::Violation;

/// Time that a stopping process waits for its leadership transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The fault kinds that a seed enables (swarm testing), and the timers that trigger them.
pub(super) struct FaultSchedule {
    network_fault: bool,
    kills: bool,
    slow_disks: bool,
    lost_disks: bool,
    copies: bool,
    operator: bool,
    clocks: bool,
    pauses: bool,
    next_network_fault: RandomTimer,
    next_fault: RandomTimer,
    rng: Rng,
}

impl FaultSchedule {
    pub(super) fn draw(world: &World) -> Self {
        let now = world.now();
        let mut rng = Rng::new(world.lock().rng.next());
        Self {
            network_fault: rng.chance(75),
            kills: rng.chance(75),
            slow_disks: rng.chance(40),
            lost_disks: rng.chance(50),
            copies: rng.chance(50),
            operator: rng.chance(60),
            clocks: rng.chance(30),
            pauses: rng.chance(60),
            next_network_fault: RandomTimer::now(now),
            next_fault: RandomTimer::now(now),
            rng,
        }
    }
}

impl World {
    pub(super) async fn storm(&self, time: Duration) -> Result<(), Violation> {
        let mut storm = FaultSchedule::draw(self);
        if storm.copies {
            self.lock().back_up_all();
        }
        let until = self.now().after(time);
        while self.now() < until {
            self.pass(Duration::from_millis(100)).await?;
            let now = self.now();
            if storm.next_network_fault.is_due(now, 8_000, &mut storm.rng) && storm.network_fault {
                self.lock().inject_network_fault(&mut storm.rng);
            }
            if storm.next_fault.is_due(now, 1_500, &mut storm.rng) {
                self.fault(&mut storm);
            }
        }
        Ok(())
    }

    fn fault(&self, storm: &mut FaultSchedule) {
        let machine = self.lock().victim(&mut storm.rng);
        let rng = &mut storm.rng;
        match rng.below(20) {
            0 | 1 if storm.kills => self.lock().kill_on(machine, rng.chance(50)),
            2 if storm.kills => self.power_cut(rng),
            3..6 => self.revive(machine),
            6 if storm.slow_disks => self.lock().slow_down(machine, rng),
            7 if storm.slow_disks => self.fail_disk(machine),
            8 if storm.lost_disks => self.lock().lose_disk(machine),
            9 | 10 if storm.copies => self.back_up_or_restore(machine),
            11 | 12 if storm.operator => self.operate(machine, rng),
            13 | 14 if storm.operator => self.join_as_new(rng),
            15 if storm.kills => self.stop(machine),
            16..19 if storm.pauses => self.pause_a_while(machine, rng),
            19 if storm.clocks => self.jump(machine, rng),
            _ => {}
        }
    }

    /// Crashes all machines and restarts those that were running.
    fn power_cut(&self, rng: &mut Rng) {
        let machines = self.lock().machines.len();
        self.lock().report.faults.note(Fault::PowerCut);
        self.lock().note(format_args!("power cut"));
        for machine in 0..machines {
            let was_there = self.lock().process_on(machine).is_some();
            self.lock().kill_on(machine, rng.chance(50));
            if was_there {
                self.start(machine, false);
            }
        }
    }

    /// Restarts a process gracefully, as in a rolling upgrade.
    fn stop(&self, machine: Machine) {
        let Some((process, control)) = self.lock().begin_stop(machine) else {
            return;
        };
        let pause = self.lock().pause_of(process);
        let world = self.clone();
        let stopping = async move {
            control.hand_over(TRANSFER_TIMEOUT).await;
            world.lock().leave(process);
            world.notify();
            control.close().await;
            world.lock().kill(process, true);
            world.revive(machine);
        };
        drop(tokio::spawn(pause.hold(stopping)));
    }

    pub(super) fn revive(&self, machine: Machine) {
        let is_retired = self.lock().machines[machine].retired;
        if !is_retired && self.lock().process_on(machine).is_none() {
            self.start(machine, false);
        }
    }

    /// Performs a random operator action: remove, drain or reactivate a node, or declare its disk lost.
    fn operate(&self, machine: Machine, rng: &mut Rng) {
        let command = self.lock().order(machine, rng);
        let who = self
            .lock()
            .serving()
            .next()
            .map(|(id, _, control)| (id, control.clone()));
        if let (Some(command), Some((process, control))) = (command, who) {
            self.lock().note_order(&command);
            let world = self.clone();
            let asked = async move { world.ask(process, &control, command).await };
            drop(self.spawn(process, asked));
        }
    }
}

impl State {
    /// Picks a machine, biased towards the leader and towards machines in use.
    fn victim(&self, rng: &mut Rng) -> Machine {
        let leader = self.leading_machine();
        let used: Vec<Machine> = self.processes.values().map(|it| it.machine).collect();
        let any = rng.below(self.machines.len() as u64) as Machine;
        let used = rng.pick(&used).copied().filter(|_| rng.chance(50));
        leader.filter(|_| rng.chance(25)).or(used).unwrap_or(any)
    }

    fn inject_network_fault(&mut self, rng: &mut Rng) {
        let one = self.victim(rng);
        let network_fault = self.links.inject_network_fault(one, rng);
        if let Some(fault) = Fault::of_network_fault(&network_fault, self.leading_machine()) {
            self.report.faults.note(fault);
        }
        self.note(format_args!("network: {network_fault:?}"));
    }

    fn begin_stop(&mut self, machine: Machine) -> Option<(Process, Control)> {
        let id = self.process_on(machine)?;
        let process = self.processes.get_mut(&id)?;
        process.stops = true;
        let control = process.control.clone()?;
        self.report.faults.note(Fault::Stopped);
        self.note(format_args!("process {id} is stopped"));
        Some((id, control))
    }

    fn leave(&mut self, process: Process) {
        let now = self.now();
        self.gossips.leave(now, process, &mut self.links);
    }

    pub(super) fn kill_on(&mut self, machine: Machine, keep_pending: bool) {
        if let Some(id) = self.process_on(machine) {
            self.report.faults.note(Fault::Killed);
            self.kill(id, keep_pending);
        }
    }

    fn slow_down(&mut self, machine: Machine, rng: &mut Rng) {
        let millis = *rng.pick(&[1, 5, 50, 400, 3_000]).unwrap_or(&1);
        let disk = &self.machines[machine].disk.disk;
        disk.set_sync_time(Duration::from_millis(millis));
        self.report.faults.note(Fault::SlowDisk);
        self.note(format_args!(
            "a sync on machine {machine} takes {millis} ms"
        ));
    }

    fn order(&self, machine: Machine, rng: &mut Rng) -> Option<Command> {
        let catalog = self.watch.ledger.catalog();
        let lose_partitions = rng.chance(70);
        let Some(raft_id) = self.node_on(machine) else {
            let id = self.machines[machine].wanted?;
            return Some(forget_disk(catalog, id, lose_partitions));
        };
        let id = raft_id.node();
        let state = node_state(rng);
        Some(match rng.below(4) {
            0 if self.can_do_without(machine) => Command::RemoveNode {
                id,
                lose_partitions,
            },
            1 if self.can_do_without(machine) => forget_disk(catalog, id, lose_partitions),
            _ => Command::SetNodeState { id, state },
        })
    }

    fn note_order(&mut self, order: &Command) {
        let fault = match order {
            Command::RemoveNode { .. } => Fault::Removed,
            Command::ForgetDisk { .. } => Fault::ForgottenDisk,
            Command::SetNodeState {
                state: NodeState::Draining,
                ..
            } => Fault::Drained,
            _ => return,
        };
        self.report.faults.note(fault);
        self.given_up.extend(self.given_up_by(order));
    }

    /// Records that a removal was refused, so the node counts towards the quorum again.
    pub(super) fn note_refused(&mut self, order: &Command) {
        if let Some(node) = self.given_up_by(order) {
            self.given_up.remove(&node);
        }
    }

    /// Returns the Raft member that `order` would remove.
    fn given_up_by(&self, order: &Command) -> Option<RaftId> {
        let (Command::RemoveNode { id, .. } | Command::ForgetDisk { id, .. }) = order else {
            return None;
        };
        let node = self.watch.ledger.catalog().node(*id);
        node.map(|node| node.raft_id())
    }
}
