//! An edge node: the last machine, with an uplink that is often cut, and one connection to each hub.

use std::time::Duration;

use catalog::{Command, VERSION_OF_EDGES};
use model::Instant;
use tokio::time::sleep;

use super::super::links::Machine;
use super::world::{State, World};

/// Shorter than any network fault, so that no message is lost on a connection that stays open.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The time until both ends notice that a connection is broken. Shorter than in production, to fit a run.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct EdgeNode {
    machine: Machine,
    /// Indexed by the hub's machine.
    connections: Vec<HubConnection>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct HubConnection {
    pub(super) is_open: bool,
    /// The number of times that it was opened.
    pub(super) count: u64,
    /// Identifies the two processes. `None` once the connection is broken.
    ends: Option<[usize; 2]>,
    closes_at: Option<Instant>,
}

impl EdgeNode {
    pub(super) fn new(hubs: usize) -> Self {
        Self {
            machine: hubs,
            connections: vec![HubConnection::default(); hubs],
        }
    }

    /// Returns `None` unless one machine is the edge node and the other a hub.
    pub(super) fn connection(&self, one: Machine, other: Machine) -> Option<HubConnection> {
        let connection = self.connections.get(one.min(other)).copied();
        connection.filter(|_| one.max(other) == self.machine)
    }
}

impl World {
    /// Starts the edge node for the first time, and then opens and closes its connections.
    pub(super) async fn run_edge(self, machine: Machine) {
        while self.lock().agreement.newest.hubs().next().is_none() {
            sleep(CHECK_INTERVAL).await;
        }
        self.admit_edge(machine);
        self.maintain_edge_connections().await;
    }

    pub(super) fn admit_edge(&self, machine: Machine) {
        let version = VERSION_OF_EDGES;
        // Cannot be refused.
        let _ = self.lock().apply(&Command::RaiseVersion { version });
        self.start(machine);
    }

    pub(super) async fn maintain_edge_connections(self) {
        loop {
            let now = self.now();
            self.lock().update_edge_connections(now);
            sleep(CHECK_INTERVAL).await;
        }
    }
}

impl State {
    pub(super) fn is_edge(&self, machine: Machine) -> bool {
        self.edge.as_ref().is_some_and(|it| it.machine == machine)
    }

    /// Cuts the edge node's uplink, or restores it.
    pub(super) fn toggle_edge_uplink(&mut self) {
        let away = self.edge.as_ref().map(|it| it.machine).xor(self.links.away);
        self.links.away = away;
        self.note(format_args!("away: {away:?}"));
    }

    pub(super) fn count_acknowledged(&mut self, by: Machine) {
        self.history.acknowledged += 1;
        self.report.acknowledged_away += u64::from(self.links.away == Some(by));
    }

    fn update_edge_connections(&mut self, now: Instant) {
        let Some(edge) = &mut self.edge else { return };
        for (hub, connection) in edge.connections.iter_mut().enumerate() {
            let machines = [edge.machine, hub].map(|it| &self.machines[it]);
            let is_usable = self.links.are_connected(edge.machine, hub)
                && machines.iter().all(|it| it.process.is_some());
            let ends = is_usable.then(|| machines.map(|it| it.starts));
            if is_usable {
                connection.count += u64::from(connection.ends != ends);
                connection.closes_at = Some(now.after(SILENCE_TIMEOUT));
            }
            connection.ends = ends;
            connection.is_open = connection.closes_at.is_some_and(|at| now < at);
        }
    }
}
