//! The edge node: the last machine, with an uplink that is often cut.

use std::time::Duration;

use catalog::{Command, VERSION_OF_EDGES};
use simcluster::Machine;
use tokio::time::sleep;

use super::world::{State, World};

const CHECK_INTERVAL: Duration = Duration::from_millis(50);

impl World {
    /// Starts the edge node for the first time, and then opens and closes its connections.
    pub(super) async fn run_edge(self, machine: Machine) {
        while self.catalog().hubs().next().is_none() {
            sleep(CHECK_INTERVAL).await;
        }
        self.admit_edge(machine);
        self.sim_cluster().maintain_edge_connections().await;
    }

    pub(super) fn admit_edge(&self, machine: Machine) {
        let version = VERSION_OF_EDGES;
        // Edge nodes need this cluster version. The catalog cannot refuse the command here.
        let _ = self.lock().apply(&Command::RaiseVersion { version });
        self.start(machine);
    }
}

impl State {
    pub(super) fn edge(&self) -> Option<Machine> {
        self.cluster.nodes.iter().position(|it| it.is_edge)
    }

    /// Cuts the edge node's uplink, or restores it.
    pub(super) fn toggle_edge_uplink(&mut self) {
        let away = self.edge().xor(self.cluster.links.away);
        self.cluster.links.away = away;
        self.note(format_args!("away: {away:?}"));
    }

    pub(super) fn count_acknowledged(&mut self, by: Machine) {
        self.history.acknowledged += 1;
        self.report.acknowledged_away += u64::from(self.cluster.links.away == Some(by));
    }
}
