//! The simulation state: machines, processes, network and checkers.

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use catalog::RaftId;
use control::testing::PauseSwitch;
use control::{Control, Timings};
use model::{Instant, NodeId, Rng};
use parking_lot::{Mutex, MutexGuard};
use peer::membership::SwimTimings;
use simcluster::{Links, Machine};
use sorted::{SortedMap, SortedSet};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::super::clocks::ClockErrors;
use super::super::commands::CommandGenerator;
use super::super::membership::{GossipNetwork, Process};
use super::ControlPlaneReport;
use super::history::History;
use super::process::{ControlPlaneMachine, ControlPlaneProcess, End};
use super::watch::ConsensusObserver;
use crate::Violation;
use crate::trace::Trace;

const MACHINES: u64 = 7;

/// A shared handle to the simulation state. Never hold its lock across an await.
#[derive(Debug, Clone)]
pub(super) struct World(Arc<WorldInner>);

#[derive(Debug)]
struct WorldInner {
    state: Mutex<State>,
    origin: tokio::time::Instant,
    gossip: Notify,
}

#[derive(Debug)]
pub(super) struct State {
    origin: tokio::time::Instant,
    pub(super) rng: Rng,
    pub(super) links: Links,
    pub(super) gossips: GossipNetwork,
    pub(super) machines: Vec<ControlPlaneMachine>,
    pub(super) processes: SortedMap<Process, ControlPlaneProcess>,
    pub(super) generator: CommandGenerator,
    pub(super) watch: ConsensusObserver,
    pub(super) history: History,
    /// Members whose removal the operator has requested, whether or not it is committed yet.
    pub(super) given_up: SortedSet<RaftId>,
    pub(super) timings: Timings,
    pub(super) snapshot_after: u64,
    /// Sync latency of a healthy disk.
    pub(super) sync: Duration,
    pub(super) are_clocks_off: bool,
    pub(super) report: ControlPlaneReport,
    pub(super) trace: Trace,
    violation: Option<Violation>,
}

impl World {
    /// Creates at least `least` stopped machines.
    pub(super) fn new(seed: u64, least: usize, trace: Trace) -> Self {
        let mut rng = Rng::new(seed);
        let machines = least.max(3 + rng.below(MACHINES - 2) as usize);
        let origin = tokio::time::Instant::now();
        let sync = Duration::from_millis(1 + rng.below(8));
        let state = State {
            origin,
            links: Links::new(rng.next(), machines),
            gossips: GossipNetwork::new(rng.next(), SwimTimings::LAN),
            machines: (0..machines)
                .map(|number| ControlPlaneMachine::new(number, sync))
                .collect(),
            processes: SortedMap::new(),
            generator: CommandGenerator::new(rng.next()),
            watch: ConsensusObserver::default(),
            history: History::default(),
            given_up: SortedSet::new(),
            timings: Timings::product(),
            snapshot_after: *rng.pick(&[20, 60, 200]).unwrap_or(&60),
            sync,
            are_clocks_off: rng.chance(50),
            report: ControlPlaneReport::default(),
            trace,
            violation: None,
            rng,
        };
        Self(Arc::new(WorldInner {
            state: Mutex::new(state),
            origin,
            gossip: Notify::new(),
        }))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }

    pub(super) fn now(&self) -> Instant {
        instant(self.0.origin)
    }

    /// Spawns a task that is paused and killed together with `process`.
    pub(super) fn spawn<T: Send + 'static>(
        &self,
        process: Process,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let pause = self.lock().pause_of(process);
        let handle = tokio::spawn(pause.hold(task));
        match self.lock().processes.get_mut(&process) {
            Some(process) => process.remember(handle.abort_handle()),
            None => handle.abort(),
        }
        handle
    }

    pub(super) async fn run_gossip(self) {
        loop {
            let next = {
                let mut state = self.lock();
                state.run_gossip();
                state.gossips.next()
            };
            let wait = next.map_or(Duration::from_secs(1), |next| next.since(self.now()));
            let notified = self.0.gossip.notified();
            // `Notify` stores a permit, so an earlier notification is not lost.
            let _ = tokio::time::timeout(wait, notified).await;
        }
    }

    pub(super) fn notify(&self) {
        self.0.gossip.notify_one();
    }

    /// Advances simulated time, checking the invariants every 20 ms.
    pub(super) async fn pass(&self, time: Duration) -> Result<(), Violation> {
        let until = self.now().after(time);
        while self.now() < until {
            tokio::time::sleep(Duration::from_millis(20)).await;
            self.look()?;
        }
        Ok(())
    }

    /// Reaps exiting processes and checks the safety invariants.
    pub(super) fn look(&self) -> Result<(), Violation> {
        let mut state = self.lock();
        state.reap();
        state.look()?;
        state.violation.take().map_or(Ok(()), Err)
    }
}

impl State {
    pub(super) fn now(&self) -> Instant {
        instant(self.origin)
    }

    /// Processes due gossip events. Gossip calls use the same handshake as Raft calls, so a rejected caller must exit.
    fn run_gossip(&mut self) {
        let now = self.now();
        let processes = &self.processes;
        let mut refused = Vec::new();
        let control = |process| processes.get(&process).and_then(|it| it.control.as_ref());
        self.gossips.run(now, &mut self.links, |caller, process| {
            let Some(here) = control(caller) else {
                return false;
            };
            let Some(there) = control(process) else {
                return false;
            };
            if let Err(refusal) = there.view().admit(&here.claim()) {
                refused.push((caller, refusal.to_string()));
                return false;
            }
            here.view().admit(&there.claim()).is_ok()
        });
        for (process, why) in refused {
            self.end_soon(process, End::Refused(why));
        }
    }

    /// Stores the first violation for the next check to report.
    pub(super) fn hold(&mut self, checked: Result<(), Violation>) {
        if let Err(violation) = checked {
            self.violation.get_or_insert(violation);
        }
    }

    pub(super) fn end_soon(&mut self, process: Process, end: End) {
        if let Some(process) = self.processes.get_mut(&process) {
            process.ends.get_or_insert(end);
        }
    }

    /// Kills the processes that are scheduled to exit and are not paused.
    fn reap(&mut self) {
        let ending = self.processes.iter().filter_map(|(id, process)| {
            let end = process.ends.clone().filter(|_| !process.pause.is_on())?;
            Some((*id, process.machine, end))
        });
        for (id, machine, end) in ending.collect::<Vec<_>>() {
            let (End::Failed(why) | End::Refused(why)) = &end;
            self.note(format_args!("process {id} must end: {why}"));
            self.kill(id, true);
            if matches!(end, End::Refused(_)) {
                self.machines[machine].retired = true;
                self.report.refused += 1;
            }
        }
    }

    /// Kills a process. `keep_pending` decides whether its in-flight disk transaction survives.
    pub(super) fn kill(&mut self, id: Process, keep_pending: bool) {
        self.gossips.stop(id);
        let Some(process) = self.processes.remove(&id) else {
            return;
        };
        process.end();
        self.machines[process.machine].disk.crash(keep_pending);
        self.note(format_args!("process {id} ends"));
    }

    pub(super) fn machine_of(&self, process: Process) -> Option<Machine> {
        Some(self.processes.get(&process)?.machine)
    }

    pub(super) fn control_of(&self, process: Process) -> Option<&Control> {
        self.processes.get(&process)?.control.as_ref()
    }

    /// Returns a process's pause switch, or an inert one if the process has exited.
    pub(super) fn pause_of(&self, process: Process) -> PauseSwitch {
        let process = self.processes.get(&process);
        process
            .map(|process| process.pause.clone())
            .unwrap_or_default()
    }

    pub(super) fn clocks_of(&self, process: Process) -> ClockErrors {
        let machine = self.machine_of(process);
        machine.map_or_else(ClockErrors::default, |it| self.machines[it].clocks)
    }

    pub(super) fn process_on(&self, machine: Machine) -> Option<Process> {
        let mut processes = self.processes.iter();
        let found = processes.find(|(_, process)| process.machine == machine);
        found.map(|(id, _)| *id)
    }

    /// Returns the processes that have completed registration.
    pub(super) fn serving(&self) -> impl Iterator<Item = (Process, NodeId, &Control)> {
        self.processes
            .iter()
            .filter_map(|(id, process)| Some((*id, process.serves?.0, process.control.as_ref()?)))
    }

    /// Returns the processes on `machines` whose boot is current in the committed catalog. This excludes processes that
    /// do not know yet that they were removed or replaced.
    pub(super) fn registered_on(&self, machines: &[Machine]) -> Vec<(Process, Control)> {
        let catalog = self.watch.ledger.catalog();
        let mut serving = self.serving_on(machines);
        serving.retain(|(_, control)| {
            let node = control.identity().node().and_then(|id| catalog.node(id));
            node.is_some_and(|node| node.boot == control.boot())
        });
        serving
    }

    pub(super) fn note(&mut self, what: fmt::Arguments<'_>) {
        let at = self.now().since(Instant::ZERO).as_micros();
        self.trace.note(format_args!("{at} {what}"));
    }

    /// Counts a message, and traces its kind, length and hash.
    pub(super) fn note_message(&mut self, from: Process, to: Process, bytes: &[u8]) {
        self.report.messages += 1;
        if self.trace.is_on() {
            let hash = bytes.iter().fold(0xCBF2_9CE4_8422_2325, |hash: u64, byte| {
                (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01B3)
            });
            let kind = bytes.first().copied().unwrap_or_default();
            let length = bytes.len();
            self.note(format_args!("{from}>{to} {kind} {length} {hash:x}"));
        }
    }
}

fn instant(origin: tokio::time::Instant) -> Instant {
    Instant::from_nanos(1_000_000_000).after(origin.elapsed())
}
