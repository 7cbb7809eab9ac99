//! The connections of edge nodes, one to each hub.

use std::time::Duration;

use sorted::SortedMap;
use tokio::time::{Instant, sleep};

use crate::host::SimCluster;
use crate::links::Machine;
use crate::state::ClusterState;

/// The interval at which connections are updated. It is shorter than any network fault, so every fault that loses a
/// message also breaks the connection.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The time until both ends notice that a connection is broken. It is shorter than in production, so that it expires
/// within a simulated fault.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(2);

/// The connections by edge node and hub.
pub(crate) type EdgeConnections = SortedMap<(Machine, Machine), EdgeConnection>;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct EdgeConnection {
    pub(crate) is_open: bool,
    /// The number of times that the connection has been opened.
    pub(crate) count: u64,
    /// The `Node::starts` of the edge node and of the hub, which change if either restarts. `None` while the connection
    /// is broken.
    ends: Option<[usize; 2]>,
    closes_at: Option<Instant>,
}

impl SimCluster {
    /// Opens and closes the connections as links and processes come and go.
    pub async fn maintain_edge_connections(self) {
        loop {
            self.lock().update_edge_connections();
            sleep(CHECK_INTERVAL).await;
        }
    }
}

impl ClusterState {
    /// Opens the connections that are possible, and closes those that have been silent for too long. A scripted cluster
    /// closes them at once.
    pub fn update_edge_connections(&mut self) {
        let machines = 0..self.nodes.len();
        let (edges, hubs): (Vec<_>, Vec<_>) = machines.partition(|it| self.is_edge(*it));
        for edge in edges {
            for hub in &hubs {
                self.update_edge_connection(edge, *hub);
            }
        }
    }

    fn update_edge_connection(&mut self, edge: Machine, hub: Machine) {
        let now = Instant::now();
        let nodes = [edge, hub].map(|it| &self.nodes[it]);
        let both_run = nodes.iter().all(|it| it.process.is_some());
        let is_usable = both_run && self.links.are_connected(edge, hub);
        let ends = is_usable.then(|| nodes.map(|it| it.starts));

        let connection = self.edge_connections.entry((edge, hub)).or_default();
        if is_usable {
            connection.count += u64::from(connection.ends != ends);
            connection.closes_at = Some(now + SILENCE_TIMEOUT);
        }
        connection.ends = ends;

        let seems_open = !self.is_scripted && connection.closes_at.is_some_and(|at| now < at);
        connection.is_open = is_usable || seems_open;
    }

    /// Returns the connection between an edge node and another machine. Returns `None` for two hubs, and for a machine
    /// and itself. The connection between two edge nodes is always closed.
    pub(crate) fn edge_connection(&self, one: Machine, other: Machine) -> Option<EdgeConnection> {
        let key = match (self.is_edge(one), self.is_edge(other)) {
            _ if one == other => return None,
            (false, false) => return None,
            (true, _) => (one, other),
            (false, true) => (other, one),
        };
        Some(self.edge_connections.get(&key).copied().unwrap_or_default())
    }
}
