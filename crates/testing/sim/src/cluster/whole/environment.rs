//! Implements `control`'s `Clock`, `Entropy` and `Liveness` traits for a simulated process.

use control::{Clock, Entropy, Liveness, MemberLiveness};
use model::{Instant, NodeId, Rng, Timestamp};
use parking_lot::Mutex;

use super::super::clocks::ClockErrors;
use super::super::membership::Process;
use super::world::World;

#[derive(Debug)]
pub(super) struct ProcessEnvironment {
    pub(super) world: World,
    pub(super) process: Process,
    pub(super) rng: Mutex<Rng>,
}

impl Clock for ProcessEnvironment {
    fn now(&self) -> Instant {
        self.clocks().shows(self.world.now())
    }

    fn wall(&self) -> Timestamp {
        self.clocks().wall(self.world.now())
    }
}

impl ProcessEnvironment {
    fn clocks(&self) -> ClockErrors {
        self.world.lock().clocks_of(self.process)
    }
}

impl Entropy for ProcessEnvironment {
    fn fill(&self, bytes: &mut [u8]) {
        self.rng.lock().fill(bytes);
    }
}

impl Liveness for ProcessEnvironment {
    fn members(&self) -> Vec<(NodeId, MemberLiveness)> {
        self.world.lock().gossips.liveliness(self.process).collect()
    }
}
