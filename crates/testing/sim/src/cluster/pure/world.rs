//! The simulation state and its main loop.

use std::fmt;
use std::time::Duration;

use catalog::{Command, RaftId};
use control::Timings;
use control::decide::ControllerState;
use model::{BootId, ClusterId, Instant, NodeId, Rng, StorageId};
use peer::membership::SwimTimings;
use simcluster::{Links, Machine};
use sorted::SortedMap;

use super::super::commands::CommandGenerator;
use super::super::ledger::Ledger;
use super::super::membership::{GossipNetwork, Process};
use super::PureReport;
use super::agreement::MockRaft;
use super::process::{Disk, PureMachine, PureProcess};
use crate::Violation;
use crate::check::ensure;
use crate::trace::Trace;

/// Tick interval for everything except gossip, which is event-driven.
const STEP: Duration = Duration::from_millis(50);
const FIRST: u64 = 3;
const MACHINES: u64 = 8;

pub(super) struct World {
    pub(super) now: Instant,
    pub(super) rng: Rng,
    pub(super) links: Links,
    pub(super) gossips: GossipNetwork,
    pub(super) machines: Vec<PureMachine>,
    pub(super) processes: SortedMap<Process, PureProcess>,
    pub(super) agreement: MockRaft,
    pub(super) ledger: Ledger,
    pub(super) generator: CommandGenerator,
    pub(super) timings: Timings,
    pub(super) report: PureReport,
    pub(super) trace: Trace,
    steps: u64,
}

impl World {
    pub(super) fn new(seed: u64, trace: Trace) -> Self {
        let mut rng = Rng::new(seed);
        let machines = FIRST + rng.below(MACHINES - FIRST + 1);
        let machine = |number: u64| PureMachine {
            disk: Disk::empty(storage(number)),
            backup: None,
            wanted: (number < FIRST).then_some(NodeId(number as u16)),
            retired: number >= FIRST,
        };
        Self {
            now: Instant::from_nanos(1_000_000_000),
            links: Links::new(rng.next(), machines as usize),
            gossips: GossipNetwork::new(rng.next(), SwimTimings::LAN),
            machines: (0..machines).map(machine).collect(),
            processes: SortedMap::new(),
            agreement: MockRaft::default(),
            ledger: Ledger::default(),
            generator: CommandGenerator::new(rng.next()),
            timings: Timings {
                steady: Duration::from_secs(10),
                between_transfers: Duration::from_secs(20),
                ..Timings::product()
            },
            report: PureReport::default(),
            trace,
            steps: 0,
            rng,
        }
    }

    /// Bootstraps a cluster on the first machine and joins the next ones.
    pub(super) fn form(&mut self) -> Result<(), Violation> {
        let cluster = ClusterId::from_bytes([7; 16]);
        let founder = self.start(0);
        self.machines[0].disk.member = Some(RaftId::new(NodeId(0), 0));
        self.agreement.voters.insert(RaftId::new(NodeId(0), 0));
        self.agreement.leader = Some(founder);
        let founded = self.agree(&Command::Found { cluster })?;
        ensure(founded.is_ok(), super::super::check::M3, || {
            format!("{founded:?}")
        })?;
        for machine in 1..FIRST as Machine {
            self.start(machine);
        }
        self.run(Duration::from_secs(10), |_| Ok(()))
    }

    /// Advances simulated time by `time`, calling `each` after every step.
    pub(super) fn run(
        &mut self,
        time: Duration,
        mut each: impl FnMut(&mut Self) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        let until = self.now.after(time);
        while self.now < until {
            self.step()?;
            each(self)?;
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), Violation> {
        let until = self.now.after(STEP);
        while let Some(at) = self.gossips.next().filter(|at| *at <= until) {
            self.now = at.max(self.now);
            // Skip the admission check for gossip: `greet` finds the processes that the cluster rejects.
            self.gossips.run(self.now, &mut self.links, |_, _| true);
        }
        self.now = until;
        self.steps += 1;
        self.step_agreement();
        for process in self.processes.keys().copied().collect::<Vec<_>>() {
            self.step_process(process)?;
        }
        if self.steps.is_multiple_of(5) {
            self.decide()?;
        }
        Ok(())
    }

    /// Periodically retries a process's registration or, once it is registered, its handshake with the leader.
    fn step_process(&mut self, id: Process) -> Result<(), Violation> {
        let Some(process) = self.processes.get(&id).filter(|it| !it.paused) else {
            return Ok(());
        };
        let waits = process.serves.is_none();
        if waits && self.steps.is_multiple_of(10) {
            self.register(id)?;
        } else if self.steps.is_multiple_of(20) {
            self.greet(id);
        }
        Ok(())
    }

    /// Simulates a handshake with the leader. A rejected process is killed and never restarted.
    fn greet(&mut self, id: Process) {
        let leader = self.agreement.leader;
        let Some(leader) = leader.filter(|it| self.are_connected(id, *it)) else {
            return;
        };
        let process = &self.processes[&id];
        let leader = &self.processes[&leader];
        let disk = &self.machines[process.machine].disk;
        let claim = disk.claim(leader.catalog.cluster(), process.boot);
        if let Err(refusal) = leader.catalog.admit(&claim) {
            self.retire(id, refusal);
        }
    }

    /// Returns whether the committed catalog admits a process, as checked in every peer handshake. A superseded process
    /// cannot vote, lead or replicate, even before it learns that it was replaced.
    pub(super) fn is_admitted(&self, id: Process) -> bool {
        let Some(process) = self.processes.get(&id) else {
            return false;
        };
        let catalog = self.ledger.catalog();
        let disk = &self.machines[process.machine].disk;
        let claim = disk.claim(catalog.cluster(), process.boot);
        catalog.admit(&claim).is_ok()
    }

    pub(super) fn start(&mut self, on: Machine) -> Process {
        self.report.starts += 1;
        let id = self.report.starts;
        let boot = BootId::from_bytes(u128::from(id).to_be_bytes());
        let disk = &mut self.machines[on].disk;
        self.ledger.note_start(boot, &mut disk.ancestors);
        let mut process = PureProcess {
            machine: on,
            boot,
            started: self.now,
            serves: None,
            paused: false,
            catalog: catalog::Catalog::default(),
            applied: disk.holds,
            memory: ControllerState::default(),
        };
        for command in &self.agreement.log[..disk.holds] {
            let _ = process.catalog.apply(command);
        }
        self.processes.insert(id, process);
        self.note(format_args!("process {id} starts on machine {on}"));
        id
    }

    pub(super) fn kill(&mut self, id: Process) {
        self.gossips.stop(id);
        self.processes.remove(&id);
        self.note(format_args!("process {id} ends"));
    }

    /// Kills a rejected process and prevents its machine from restarting it.
    pub(super) fn retire(&mut self, id: Process, why: impl fmt::Display) {
        self.note(format_args!("process {id} must end: {why}"));
        self.report.refused += 1;
        self.machines[self.processes[&id].machine].retired = true;
        self.kill(id);
    }

    pub(super) fn update_members(&mut self, id: Process) {
        let catalog = &self.processes[&id].catalog;
        let links = &mut self.links;
        self.gossips.set_members(self.now, id, catalog, links);
    }

    pub(super) fn raft_id(&self, id: Process) -> Option<RaftId> {
        let process = self.processes.get(&id)?;
        self.machines[process.machine].disk.member
    }

    pub(super) fn is_running(&self, id: Process) -> bool {
        self.processes
            .get(&id)
            .is_some_and(|process| !process.paused)
    }

    pub(super) fn are_connected(&self, a: Process, b: Process) -> bool {
        match (self.processes.get(&a), self.processes.get(&b)) {
            (Some(a), Some(b)) => self.links.are_connected(a.machine, b.machine),
            _ => false,
        }
    }

    pub(super) fn process_on(&self, machine: Machine) -> Option<Process> {
        let mut processes = self.processes.iter();
        let found = processes.find(|(_, process)| process.machine == machine);
        found.map(|(id, _)| *id)
    }

    pub(super) fn note(&mut self, what: fmt::Arguments<'_>) {
        let at = self.now.since(Instant::ZERO).as_micros();
        self.trace.note(format_args!("{at} {what}"));
    }
}

/// Returns a distinct storage id for each `number`.
pub(super) fn storage(number: u64) -> StorageId {
    StorageId::from_bytes((u128::from(number) + 1).to_be_bytes())
}
