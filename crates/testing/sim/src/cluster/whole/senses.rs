//! Implements `control`'s `Clock`, `Entropy` and `Liveness` traits for a simulated process.

use control::{Clock, Entropy, Liveliness, Liveness};
use model::{Instant, NodeId, Rng, Timestamp};
use parking_lot::Mutex;
use peer::membership::Liveness as Seen;

use super::super::clocks::Clocks;
use super::super::gossips::Process;
use super::world::World;

#[derive(Debug)]
pub(super) struct Senses {
    pub(super) world: World,
    pub(super) process: Process,
    pub(super) rng: Mutex<Rng>,
}

impl Clock for Senses {
    fn now(&self) -> Instant {
        self.clocks().shows(self.world.now())
    }

    fn wall(&self) -> Timestamp {
        self.clocks().civil(self.world.now())
    }
}

impl Senses {
    fn clocks(&self) -> Clocks {
        self.world.lock().clocks_of(self.process)
    }
}

impl Entropy for Senses {
    fn fill(&self, bytes: &mut [u8]) {
        self.rng.lock().fill(bytes);
    }
}

impl Liveness for Senses {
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
