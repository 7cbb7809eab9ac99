//! The simulation state: the cluster, the disks of its machines, and what the checks have seen.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use broker::Broker;
use broker::environment::{LinkSpeed, ProposeError};
use catalog::{Catalog, Command, CommandOutcome};
use model::{ClusterId, Instant, Mode, Rng, Timestamp};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use simcluster::{ClusterState, Host, Machine, ProcessHandle, SimCluster};
use tokio::time::sleep;

use super::contents::BatchChecker;
use super::history::History;
use super::machine::SimMachine;
use super::{Report, Scenario, histories, in_sync};
use crate::Violation;
use crate::trace::Trace;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The wall-clock time at which a simulation starts: a day in 2027. It must be after the start of 2026, because a log
/// whose end is uncertain continues at an offset derived from the time since then.
const EPOCH_MS: i64 = 1_800_000_000_000;
/// The response size limit of one machine. It is so low that even the simulator's small batches are sometimes
/// replicated by bulk calls.
const SMALL_RESPONSE_BYTES: usize = 512;

/// A shared handle to the simulation state. Never hold its lock across an await.
#[derive(Debug, Clone)]
pub(super) struct World(Arc<WorldInner>);

#[derive(Debug)]
struct WorldInner {
    state: Mutex<State>,
    origin: tokio::time::Instant,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) rng: Rng,
    pub(super) cluster: ClusterState,
    pub(super) machines: Vec<SimMachine>,
    pub(super) witness: BatchChecker,
    pub(super) scenario: Scenario,
    /// The mode of the topics under test.
    pub(super) mode: Mode,
    pub(super) history: History,
    pub(super) report: Report,
    pub(super) trace: Trace,
    pub(super) violation: Option<Violation>,
    origin: tokio::time::Instant,
}

impl World {
    pub(super) fn new(seed: u64, trace: Trace, files: &Path, scenario: Scenario) -> Self {
        let mut rng = Rng::new(seed);
        let hubs = match scenario {
            Scenario::Histories => histories::HUBS,
            _ => *rng.pick(&[3, 3, 3, 4, 5, 7]).unwrap_or(&3),
        };
        let has_edge = scenario.has_edge(seed);
        let machines = hubs + usize::from(has_edge);

        let mut cluster =
            ClusterState::seeded(rng.next(), machines, ClusterId::from_bytes([1; 16]));
        if has_edge {
            cluster.nodes[hubs].is_edge = true;
        }
        if scenario.mode(seed) == Mode::Leader {
            cluster.nodes[1].link_speed = Some(LinkSpeed {
                receive_bytes: SMALL_RESPONSE_BYTES,
                ..LinkSpeed::UNLIMITED
            });
        }

        let origin = tokio::time::Instant::now();
        let state = State {
            cluster,
            machines: (0..machines)
                .map(|number| SimMachine::new(number, rng.next(), files))
                .collect(),
            witness: BatchChecker::default(),
            scenario,
            mode: scenario.mode(seed),
            history: History::default(),
            report: Report::default(),
            trace,
            violation: None,
            origin,
            rng,
        };
        Self(Arc::new(WorldInner {
            state: Mutex::new(state),
            origin,
        }))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }

    pub(super) fn sim_cluster(&self) -> SimCluster {
        SimCluster::new(Arc::new(self.clone()))
    }

    /// Returns the committed catalog.
    pub(super) fn catalog(&self) -> Arc<Catalog> {
        self.lock().cluster.catalog()
    }

    pub(super) fn machine_count(&self) -> usize {
        self.lock().machines.len()
    }

    /// Returns a machine's process and broker, or `None` if the machine is down or still starting.
    pub(super) fn broker_on(&self, machine: Machine) -> Option<(ProcessHandle, Broker)> {
        self.lock().cluster.broker_on(machine)
    }

    pub(super) fn below(&self, bound: u64) -> u64 {
        self.lock().rng.below(bound)
    }

    pub(super) fn chance(&self, percent: u64) -> bool {
        self.lock().rng.chance(percent)
    }

    pub(super) fn next_batch(&self) -> u64 {
        self.lock().history.next_batch()
    }

    pub(super) fn now(&self) -> Instant {
        Instant::ZERO.after(self.0.origin.elapsed())
    }

    pub(super) fn wall(&self) -> Timestamp {
        let elapsed = i64::try_from(self.0.origin.elapsed().as_millis()).unwrap_or(0);
        Timestamp::from_millis(EPOCH_MS + elapsed).unwrap_or_default()
    }

    /// Advances simulated time, checking the invariants periodically.
    pub(super) async fn pass(&self, time: Duration) -> Result<(), Violation> {
        let until = self.now().after(time);
        while self.now() < until {
            sleep(CHECK_INTERVAL.min(until.since(self.now()))).await;
            self.lock().check()?;
        }
        Ok(())
    }

    /// Returns the value, or stores the violation for the next check to report.
    pub(super) fn record_violation<T>(&self, judged: Result<T, Violation>) -> Option<T> {
        match judged {
            Ok(value) => Some(value),
            Err(violation) => {
                self.lock().violation.get_or_insert(violation);
                None
            }
        }
    }

    pub(super) fn note(&self, event: fmt::Arguments<'_>) {
        self.lock().note(event);
    }
}

impl Host for World {
    fn cluster(&self) -> MappedMutexGuard<'_, ClusterState> {
        MutexGuard::map(self.lock(), |state| &mut state.cluster)
    }

    fn commit(&self, _: Machine, command: &Command) -> Result<CommandOutcome, ProposeError> {
        Ok(self.lock().apply(command)?)
    }

    fn note(&self, event: fmt::Arguments<'_>) {
        self.lock().note(event);
    }
}

impl State {
    pub(super) fn note(&mut self, event: fmt::Arguments<'_>) {
        if self.trace.is_on() {
            let at = self.origin.elapsed();
            self.trace.note(format_args!("{at:?} {event}"));
        }
    }

    /// Checks the in-sync replicas immediately. Called after each client response and ISR change, because a lagging
    /// replica could catch up before the next periodic check.
    pub(super) fn check_replicas(&mut self) {
        if let Err(violation) = in_sync::l1_in_sync_replicas_have_what_was_committed(self) {
            self.violation.get_or_insert(violation);
        }
    }

    fn check(&mut self) -> Result<(), Violation> {
        if let Some(violation) = self.violation.take() {
            return Err(violation);
        }
        for machine in &self.machines {
            let violation = machine.contents.lock().violation.take();
            if let Some(violation) = violation {
                return Err(violation.at(format!("node {}", machine.id)));
            }
        }
        self.witness.origins.check(&self.cluster.catalog())?;
        in_sync::l1_in_sync_replicas_have_what_was_committed(self)
    }
}
