//! Fault injection for the broker scenarios.

use std::time::Duration;

use model::{Instant, Mode, Rng};
use simcluster::Machine;
use simdisk::CrashMode;

use super::super::timer::RandomTimer;
use super::Scenario;
use super::world::World;
use crate::Violation;

/// The fault kinds that a seed enables (swarm testing), and the timers that trigger them.
pub(super) struct FaultSchedule {
    network_fault: bool,
    kills: bool,
    power: bool,
    pauses: bool,
    slow_disks: bool,
    zombies: bool,
    operator: bool,
    next_network_fault: RandomTimer,
    next_fault: RandomTimer,
    next_uplink_change: RandomTimer,
    rng: Rng,
}

impl FaultSchedule {
    fn draw(world: &World) -> Self {
        let now = world.now();
        let mut state = world.lock();
        let has_operator = state.mode == Mode::Leader && state.scenario != Scenario::Access;
        let mut rng = state.rng.fork();
        if rng.chance(25) {
            let machine = rng.below(state.machines.len() as u64) as Machine;
            let bytes_per_second = *rng.pick(&[8_000, 125_000]).unwrap_or(&8_000);
            state.note(format_args!(
                "the link of node {machine} carries {bytes_per_second} B/s"
            ));
            state.cluster.throttle(machine, bytes_per_second);
        }
        Self {
            network_fault: rng.chance(70),
            kills: rng.chance(75),
            power: rng.chance(50),
            pauses: rng.chance(50),
            slow_disks: rng.chance(30),
            zombies: rng.chance(50),
            operator: rng.chance(60) && has_operator,
            next_network_fault: RandomTimer::now(now),
            next_fault: RandomTimer::now(now),
            next_uplink_change: RandomTimer::now(now),
            rng,
        }
    }
}

impl World {
    pub(super) async fn storm(&self, time: Duration) -> Result<(), Violation> {
        let mut storm = FaultSchedule::draw(self);
        let until = self.now().after(time);
        while self.now() < until {
            self.pass(Duration::from_millis(100)).await?;
            let now = self.now();
            if storm.next_network_fault.is_due(now, 6_000, &mut storm.rng) && storm.network_fault {
                let mut state = self.lock();
                let one = storm.rng.below(state.machines.len() as u64) as Machine;
                let network_fault = state
                    .cluster
                    .links
                    .inject_network_fault(one, &mut storm.rng);
                state.note(format_args!("{network_fault:?}"));
            }
            if storm.next_fault.is_due(now, 1_200, &mut storm.rng) {
                self.fault(&mut storm);
            }
            let has_edge = self.lock().edge().is_some();
            if has_edge && storm.next_uplink_change.is_due(now, 6_000, &mut storm.rng) {
                self.lock().toggle_edge_uplink();
            }
        }
        Ok(())
    }

    fn fault(&self, storm: &mut FaultSchedule) {
        let rng = &mut storm.rng;
        let machines = self.machine_count();
        let machine = rng.below(machines as u64) as Machine;
        match rng.below(24) {
            0..3 if storm.kills => self.lock().kill(machine, None),
            3 | 4 if storm.power => {
                let crash = draw_crash(rng);
                self.lock().kill(machine, Some(crash));
            }
            5 if storm.power => {
                for machine in 0..machines {
                    let crash = draw_crash(rng);
                    self.lock().kill(machine, Some(crash));
                    if rng.chance(80) {
                        self.start(machine);
                    }
                }
            }
            6..11 => self.start(machine),
            11..13 if storm.pauses => self.pause_a_while(machine, rng),
            13 if storm.slow_disks && rng.chance(40) => {
                let time = Duration::from_millis(2_000 + rng.below(10_000));
                self.note(format_args!(
                    "the disk of node {machine} hangs for {time:?}"
                ));
                self.lock().witness.origins.note_hung_disk();
                self.lock().machines[machine].disk_hangs_until = self.now().after(time);
            }
            13 if storm.slow_disks => {
                let us = *rng.pick(&[100, 500, 20_000, 400_000]).unwrap_or(&500);
                self.lock().machines[machine].sync_us = us;
            }
            14..19 if storm.operator => self.lock().hand_over(rng),
            19 if storm.operator => self.lock().remove(machine),
            20 | 21 if storm.operator => self.lock().replace_disk(machine),
            22 | 23 if storm.zombies => self.cut_off_some(machines, rng),
            _ => {}
        }
    }

    fn pause_a_while(&self, machine: Machine, rng: &mut Rng) {
        let process = self.lock().cluster.nodes[machine].process.clone();
        let Some(process) = process else { return };
        let most = *rng.pick(&[500, 10_000]).unwrap_or(&500);
        let time = Duration::from_millis(100 + rng.below(most));
        self.note(format_args!("node {machine} is paused for {time:?}"));
        // A paused node's timers keep running while its writes are held back, so it may conclude that its disk hangs.
        self.lock().witness.origins.note_hung_disk();
        process.life.pause(true);
        drop(tokio::spawn(async move {
            tokio::time::sleep(time).await;
            process.life.pause(false);
        }));
    }

    /// Cuts random nodes off from the controller for a while. They keep following the leaders in their stale catalogs.
    fn cut_off_some(&self, machines: usize, rng: &mut Rng) {
        for machine in (0..machines).filter(|_| rng.chance(50)).collect::<Vec<_>>() {
            let time = Duration::from_millis(500 + rng.below(9_000));
            self.note(format_args!(
                "node {machine} has no controller for {time:?}"
            ));
            self.lock().cluster.nodes[machine].is_cut_off = true;
            let world = self.clone();
            drop(tokio::spawn(async move {
                tokio::time::sleep(time).await;
                world.lock().cluster.nodes[machine].is_cut_off = false;
            }));
        }
    }

    /// Clears all faults and restarts all stopped nodes.
    pub(super) fn heal(&self) {
        let machines = {
            let mut state = self.lock();
            state.note(format_args!("calm"));
            state.cluster.links.heal();
            state.cluster.links.away = None;
            state.cluster.remove_throttles();
            for machine in &mut state.machines {
                machine.sync_us = 500;
                machine.disk_hangs_until = Instant::ZERO;
            }
            for node in &mut state.cluster.nodes {
                node.is_cut_off = false;
                if let Some(process) = &node.process {
                    process.life.pause(false);
                }
            }
            state.machines.len()
        };
        (0..machines).for_each(|machine| self.start(machine));
    }
}

fn draw_crash(rng: &mut Rng) -> CrashMode {
    *rng.pick(&CrashMode::ALL).unwrap_or(&CrashMode::LoseAll)
}
