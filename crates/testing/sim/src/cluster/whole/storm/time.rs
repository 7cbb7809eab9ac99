//! Time faults: process pauses and clock jumps.

use std::time::Duration;

use model::Rng;
use simcluster::Machine;

use super::super::super::membership::Process;
use super::super::faults::Fault;
use super::super::world::{State, World};

/// A pause at least this long forces a controller election.
const REPLACED: Duration = Duration::from_secs(3);

impl World {
    /// Pauses a process for 0.1 to 30 seconds, biased towards short pauses.
    pub(super) fn pause_a_while(&self, machine: Machine, rng: &mut Rng) {
        let most = *rng.pick(&[500, 2_000, 8_000, 30_000]).unwrap_or(&500);
        let time = Duration::from_millis(100 + rng.below(most - 100));
        let Some(process) = self.lock().pause(machine, time) else {
            return;
        };
        let world = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(time).await;
            world.resume(process);
        });
    }

    pub(in super::super) fn resume(&self, process: Process) {
        self.lock().resume(process);
        self.notify();
    }

    pub(in super::super) fn resume_on(&self, machine: Machine) {
        let process = self.lock().process_on(machine);
        if let Some(process) = process {
            self.resume(process);
        }
    }

    pub(super) fn jump(&self, machine: Machine, rng: &mut Rng) {
        if rng.chance(50) {
            self.lock().jump_wall_clock(machine, rng);
        } else {
            self.lock().leap(machine, rng);
            self.notify();
        }
    }
}

impl State {
    /// Pauses a machine's process until `resume` is called. `time` is only used for reporting.
    pub(in super::super) fn pause(&mut self, machine: Machine, time: Duration) -> Option<Process> {
        let leads = self.leading_machine() == Some(machine);
        let id = self.process_on(machine)?;
        let process = self.processes.get(&id)?;
        if process.pause.is_on() {
            return None;
        }
        process.pause();
        self.gossips.pause(id);
        self.report.faults.note(Fault::Paused);
        if leads && time >= REPLACED {
            self.report.faults.note(Fault::ControllerPaused);
        }
        self.note(format_args!("process {id} is paused for {time:?}"));
        Some(id)
    }

    fn resume(&mut self, id: Process) {
        let process = self.processes.get(&id);
        let Some(process) = process.filter(|process| process.pause.is_on()) else {
            return;
        };
        process.resume();
        let now = self.now();
        self.gossips.resume(now, id, &mut self.links);
        self.watch.note_resumed(id);
        self.note(format_args!("process {id} resumes"));
    }

    fn jump_wall_clock(&mut self, machine: Machine, rng: &mut Rng) {
        let hours = rng.below(5).cast_signed() - 2;
        let clocks = &mut self.machines[machine].clocks;
        clocks.set_wall_offset(hours * 3_600_000);
        self.report.faults.note(Fault::WallClockJump);
        self.note(format_args!(
            "the wall clock of machine {machine} is {hours} hours off"
        ));
    }

    fn leap(&mut self, machine: Machine, rng: &mut Rng) {
        let ahead = Duration::from_millis(100 + rng.below(20_000));
        self.machines[machine].clocks.leap(ahead);
        let clocks = self.machines[machine].clocks;
        let now = self.now();
        let Some(id) = self.process_on(machine) else {
            return;
        };
        self.gossips.set_clocks(now, id, clocks);
        self.report.faults.note(Fault::Leap);
        self.note(format_args!("the clock of process {id} leaps {ahead:?}"));
    }
}
