//! The controller of a seeded cluster: its election, and the fencing of unreachable hubs. A hub is any node that is not
//! an edge node.

use std::time::Duration;

use catalog::Command;
use tokio::time::{Instant, sleep};

use crate::host::SimCluster;
use crate::links::Machine;
use crate::state::{ClusterState, machine_of};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The time after which the controller fences a hub that it cannot reach.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(3);

struct FailureDetector {
    /// The last time that the controller had a majority.
    majority_at: Instant,
    /// The last time that the controller saw each machine.
    seen_at: Vec<Instant>,
}

impl SimCluster {
    /// Elects controllers, fences and unfences hubs, and sends the catalog to nodes that have missed it.
    pub async fn run_controller(self) {
        let mut detector = FailureDetector {
            majority_at: Instant::now(),
            seen_at: vec![Instant::now(); self.lock().nodes.len()],
        };
        loop {
            sleep(CHECK_INTERVAL).await;

            let before = self.lock().controller();
            let controller = detector.elect(&mut self.lock());
            if controller != before {
                self.host.note(format_args!("controller {controller:?}"));
            }

            if let Some(controller) = controller {
                let fences = detector.fences(&self.lock(), controller);
                for fence in fences {
                    // A refusal only means that the node's state has changed.
                    let _ = self.host.commit(controller, &fence);
                }
            }
            self.lock().send_catalogs();
        }
    }
}

impl FailureDetector {
    /// Replaces a controller that has been without a majority for a random time. Returns the controller.
    fn elect(&mut self, cluster: &mut ClusterState) -> Option<Machine> {
        let now = Instant::now();
        let controller = cluster.controller();
        if controller.is_some_and(|it| cluster.can_lead(it)) {
            self.majority_at = now;
            return controller;
        }

        let election_timeout = Duration::from_millis(500 + cluster.rng.below(1500));
        if controller.is_some() && now - self.majority_at < election_timeout {
            return controller;
        }

        let next = (0..cluster.nodes.len()).rfind(|it| cluster.can_lead(*it));
        if next != controller {
            cluster.set_controller(next);
            self.seen_at.fill(now);
        }
        next
    }

    /// Returns the commands that fence the hubs that have been silent, and unfence those that have returned.
    fn fences(&mut self, cluster: &ClusterState, controller: Machine) -> Vec<Command> {
        if !cluster.can_lead(controller) {
            return Vec::new();
        }

        let mut fences = Vec::new();
        for hub in cluster.catalog().hubs() {
            let machine = machine_of(hub.id);
            let is_seen = cluster.runs(machine)
                && !cluster.nodes[machine].is_cut_off
                && cluster.links.are_connected(controller, machine);
            if is_seen {
                self.seen_at[machine] = Instant::now();
            }

            let is_down = self.seen_at[machine].elapsed() > FAILURE_TIMEOUT;
            if hub.fenced != is_down && (is_seen || is_down) {
                fences.push(Command::Fence {
                    id: hub.id,
                    incarnation: hub.incarnation,
                    fenced: is_down,
                });
            }
        }
        fences
    }
}
