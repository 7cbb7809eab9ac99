//! Fills the disks of random nodes for seconds at a time. A full node may refuse batches, but must lose none that it has
//! acknowledged, and must catch up once it has space.

use std::time::Duration;

use model::Instant;
use seglog::{Health, Store as _};
use simcluster::Machine;
use tokio::time::sleep;

use super::super::world::World;

/// The interval at which the log's flush thread looks for free space.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const FULL_MS_MAX: u64 = 10_000;

impl World {
    /// Fills one random disk after another. Stops before `until`, and leaves space on all disks.
    pub(super) async fn fill_disks(self, until: Instant) {
        loop {
            self.think(3_000).await;
            let time = Duration::from_millis(500 + self.below(FULL_MS_MAX));
            if self.now().after(time) >= until {
                return;
            }
            let machine = self.below(self.machine_count() as u64) as Machine;
            self.fill_disk(machine, time).await;
        }
    }

    async fn fill_disk(&self, machine: Machine, time: Duration) {
        let until = self.now().after(time);
        let free_bytes = self.below(16 * 1024);
        let capacity = self.lock().machines[machine].disk.used() + free_bytes;
        self.note(format_args!(
            "the disk of node {machine} has {free_bytes} B free for {time:?}"
        ));
        self.lock().machines[machine].disk_is_full_until = until;

        // Keep setting the limit, because a simulated power cut replaces the disk with an unlimited one.
        while self.now() < until {
            self.lock().machines[machine]
                .disk
                .set_capacity(Some(capacity));
            self.poll_for_space(machine).await;
        }
        self.lock().machines[machine].disk.set_capacity(None);
        let mut was_full = false;
        while self.poll_for_space(machine).await {
            was_full = true;
        }
        self.lock().report.full_disks += u64::from(was_full);
    }

    /// Makes a full log look for free space, as its flush thread would in production. Returns false if the log is not
    /// full.
    async fn poll_for_space(&self, machine: Machine) -> bool {
        let store = self.lock().machines[machine].store.clone();
        let full = store.filter(|it| it.health() == Health::Full);
        if let Some(store) = &full {
            store.work.notify_one();
        }
        sleep(POLL_INTERVAL).await;
        full.is_some()
    }
}
