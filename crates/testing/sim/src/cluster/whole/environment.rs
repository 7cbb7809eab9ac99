//! Implements `control`'s `Clock`, `Entropy` and `Liveness` traits for a simulated process.

use control::{Clock, Entropy, Liveliness, Liveness};
use model::{Instant, NodeId, Rng, Timestamp};
use parking_lot::Mutex;
use peer::membership::Liveness as Seen;

use super::super::clocks::Clocks;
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
    fn clocks(&self) -> Clocks {
        self.world.lock().clocks_of(self.process)
    }
}

impl Entropy for ProcessEnvironment {
    fn fill(&self, bytes: &mut [u8]) {
        self.rng.lock().fill(bytes);
    }
}

impl Liveness for ProcessEnvironment {
    /// Converts the membership view as a real node does.
    fn members(&self) -> Vec<(NodeId, Liveliness)> {
        let rows = self.world.lock().gossips.rows(self.process);
        let heard = rows
            .into_iter()
            .filter(|row| row.liveness != Seen::NeverSeen);
        let liveliness = heard.map(|row| {
            let liveliness = Liveliness {
                alive: row.liveness.is_up(),
                since: row.since,
            };
            (row.id, liveliness)
        });
        liveliness.collect()
    }
}
