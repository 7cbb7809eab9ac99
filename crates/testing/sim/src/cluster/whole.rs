//! Runs the production control plane on one thread in simulated time: Raft, the control loop, membership and the
//! catalog. The network, disks and clocks are simulated, and a crash loses unsynced writes.
//!
//! Each seed injects faults while clients and an operator send commands, and checks the invariants every 20 ms. Half of
//! the seeds then heal only a majority, which must become available. Finally all nodes heal and must converge.

mod bytes;
mod converge;
mod disk;
mod environment;
mod faults;
mod history;
mod life;
mod process;
mod scripts;
mod storm;
mod watch;
mod wire;
mod world;

use std::time::Duration;

use model::Instant;

pub use faults::{Fault, FaultCounts};
pub use scripts::{SCRIPTS, Script};

use super::in_simulated_time;
use crate::Violation;
use crate::trace::Trace;
use world::World;

const FAULT_PHASE: Duration = Duration::from_secs(45);
const FORM: Duration = Duration::from_secs(6);
const CLIENTS: u64 = 3;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ControlPlaneReport {
    pub starts: u64,
    /// Processes that the cluster rejected.
    pub refused: u64,
    pub messages: u64,
    /// Committed Raft entries.
    pub agreed: u64,
    pub acknowledged: u64,
    /// Distinct leaders, by term and node.
    pub leaders: u64,
    pub transfers: u64,
    pub faults: FaultCounts,
}

pub fn run(seed: u64) -> Result<ControlPlaneReport, Violation> {
    simulate(seed, 3, Trace::OFF, live).0
}

pub fn play(script: &Script, seed: u64) -> Result<ControlPlaneReport, Violation> {
    let (played, _) = simulate(seed, script.nodes, Trace::OFF, async |it| {
        script.play(it).await
    });
    played.map_err(|violation| violation.at(script.name))
}

pub fn trace(seed: u64) -> String {
    let (result, trace) = simulate(seed, 3, Trace::ON, live);
    trace.finish(&result)
}

fn simulate(
    seed: u64,
    machines: usize,
    trace: Trace,
    life: impl AsyncFnOnce(&World) -> Result<(), Violation>,
) -> (Result<ControlPlaneReport, Violation>, Trace) {
    in_simulated_time(async {
        let world = World::new(seed, machines, trace);
        drop(tokio::spawn(world.clone().run_gossip()));
        let lived = life(&world).await;
        let lived = crate::panics::check().and(lived);
        let mut state = world.lock();
        if lived.is_err() {
            state.note_statuses();
        }
        let at = state.now().since(Instant::ZERO);
        let result = lived.map(|()| state.summary());
        let result = result.map_err(|it| it.at(format!("at {at:?}")));
        (result, std::mem::take(&mut state.trace))
    })
}

async fn live(world: &World) -> Result<(), Violation> {
    world.form().await?;
    let clients: Vec<_> = (0..CLIENTS)
        .map(|number| tokio::spawn(world.clone().run_client(number)))
        .collect();
    world.storm(FAULT_PHASE).await?;
    if world.lock().rng.chance(50) {
        world.converge_core().await?;
    }
    clients.iter().for_each(tokio::task::JoinHandle::abort);
    world.converge_all().await
}

impl World {
    /// Bootstraps a cluster on the first machine and joins the next ones.
    async fn form(&self) -> Result<(), Violation> {
        let first = 1 + self.lock().rng.below(5) as usize;
        let machines = self.lock().machines.len().min(first);
        for machine in 0..machines {
            self.start(machine, machine == 0);
            self.pass(Duration::from_millis(500)).await?;
        }
        self.pass(FORM).await
    }
}

impl world::State {
    fn note_statuses(&mut self) {
        let serving = self
            .serving()
            .map(|(id, _, control)| (id, control.status()));
        for (id, status) in serving.collect::<Vec<_>>() {
            self.note(format_args!("process {id}: {status:?}"));
        }
    }

    fn summary(&self) -> ControlPlaneReport {
        ControlPlaneReport {
            agreed: self.watch.agreed.len() as u64,
            acknowledged: self.history.acknowledged(),
            leaders: self.watch.terms() as u64,
            transfers: self.watch.transfers_since(Instant::ZERO) as u64,
            ..self.report.clone()
        }
    }
}
