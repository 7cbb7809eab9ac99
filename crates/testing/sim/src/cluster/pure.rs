//! Simulates the production sans-I/O state machines: catalog, membership, controller rules and placement. Raft is
//! replaced by one shared log whose leader needs a connected quorum, so a seed takes only milliseconds.
//!
//! Each seed injects network and process faults while clients and an operator send commands. Then the faults stop, and
//! the cluster must converge.

mod agreement;
mod chaos;
mod converge;
mod process;
mod register;
mod world;

use std::time::Duration;

use model::Instant;

use crate::Violation;
use crate::trace::Trace;
use world::World;

const FAULT_PHASE: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PureReport {
    pub commands: u64,
    pub starts: u64,
    /// Elections and leadership transfers.
    pub terms: u64,
    /// Processes that the cluster rejected.
    pub refused: u64,
}

pub fn run(seed: u64) -> Result<PureReport, Violation> {
    live(&mut World::new(seed, Trace::OFF))
}

pub fn trace(seed: u64) -> String {
    let mut world = World::new(seed, Trace::ON);
    let result = live(&mut world);
    world.trace.finish(&result)
}

fn live(world: &mut World) -> Result<PureReport, Violation> {
    let lived = world.form().and_then(|()| world.storm(FAULT_PHASE));
    let lived = lived.and_then(|()| world.converge());
    let at = format!("at {:?}", world.now.since(Instant::ZERO));
    lived.map(|()| world.report).map_err(|it| it.at(at))
}
