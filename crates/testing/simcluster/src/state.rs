//! The state of a simulated cluster: its nodes, their links and the committed catalog.

use std::sync::Arc;
use std::time::Duration;

use broker::Broker;
use broker::environment::LinkSpeed;
use catalog::Catalog;
use model::{ClusterId, NodeId, Rng};

use crate::edge::EdgeConnections;
use crate::life::ProcessHandle;
use crate::links::{Links, Machine};
use crate::raft::MockRaft;
use crate::slow_link::SlowLink;
use crate::view::View;

#[derive(Debug)]
pub struct ClusterState {
    /// Indexed by machine.
    pub nodes: Vec<Node>,
    pub links: Links,
    /// The time by which the nodes' failure timeout exceeds its default.
    pub failure_grace: Duration,
    /// The number of linearizable reads of the catalog so far.
    pub catalog_reads: usize,
    /// True for a [scripted](Self::scripted) cluster, in which nothing takes time and only the test causes faults.
    pub(crate) is_scripted: bool,
    pub(crate) raft: MockRaft,
    pub(crate) slow_links: Vec<SlowLink>,
    pub(crate) edge_connections: EdgeConnections,
    pub(crate) rng: Rng,
}

/// A machine as the cluster sees it, with its faults.
#[derive(Debug, Default)]
pub struct Node {
    pub process: Option<Process>,
    pub is_edge: bool,
    /// True from the start of a process until the controller has registered it.
    pub is_unregistered: bool,
    /// The node gets no new catalog, and its requests to the controller fail. Calls between brokers are unaffected.
    pub is_cut_off: bool,
    /// The node gets no new catalog, and knows that it has no majority. Its requests to the controller never complete.
    pub is_in_minority: bool,
    /// The node gets a new catalog only when it reads the catalog or proposes a command.
    pub is_stale: bool,
    /// True for an edge node that does not enforce its own restrictions on clients, like a node whose program was
    /// tampered with.
    pub skips_edge_checks: bool,
    /// The speed that the node reports for its fast links, if it is not unlimited.
    pub link_speed: Option<LinkSpeed>,
    /// The number of processes that the machine has started.
    pub(crate) starts: usize,
}

#[derive(Debug, Clone)]
pub struct Process {
    pub life: ProcessHandle,
    pub view: View,
    /// The broker, or `None` while the process is still starting.
    pub broker: Option<Broker>,
}

impl ClusterState {
    /// Returns a cluster whose delays and elections follow from a seed. A cut link drops messages silently.
    pub fn seeded(seed: u64, machines: usize, id: ClusterId) -> Self {
        let mut rng = Rng::new(seed);
        Self {
            nodes: (0..machines).map(|_| Node::default()).collect(),
            links: Links::new(rng.next(), machines),
            failure_grace: Duration::ZERO,
            catalog_reads: 0,
            is_scripted: false,
            raft: MockRaft::new(id),
            slow_links: Vec::new(),
            edge_connections: EdgeConnections::default(),
            rng,
        }
    }

    /// Returns a cluster without delays, in which a call over a cut link fails at once. Commands commit without the
    /// controller, which is the first machine until the test appoints another.
    pub fn scripted(machines: usize, id: ClusterId) -> Self {
        let mut cluster = Self {
            links: Links::instant(machines),
            is_scripted: true,
            ..Self::seeded(0, machines, id)
        };
        cluster.set_controller(Some(0));
        cluster
    }

    /// Starts a process with the catalog that it finds on its disk.
    pub fn start(&mut self, machine: Machine, catalog: Arc<Catalog>) -> Process {
        let process = Process {
            life: ProcessHandle::default(),
            view: View::new(catalog),
            broker: None,
        };

        let node = &mut self.nodes[machine];
        node.process = Some(process.clone());
        node.starts += 1;
        process
    }

    /// Lets a machine's process receive calls.
    pub fn serve(&mut self, machine: Machine, broker: Broker) {
        if let Some(process) = &mut self.nodes[machine].process {
            process.broker = Some(broker);
        }
    }

    /// Ends a machine's process, and returns it.
    pub fn kill(&mut self, machine: Machine) -> Option<Process> {
        let process = self.nodes[machine].process.take()?;
        process.life.end();
        Some(process)
    }

    /// Returns a machine's process and broker, or `None` if the machine is down or still starting.
    pub fn broker_on(&self, machine: Machine) -> Option<(ProcessHandle, Broker)> {
        let process = self.nodes.get(machine)?.process.as_ref()?;
        Some((process.life.clone(), process.broker.clone()?))
    }

    /// Returns true if a machine has a process that is not paused.
    pub(crate) fn runs(&self, machine: Machine) -> bool {
        let process = self.nodes[machine].process.as_ref();
        process.is_some_and(|it| it.life.runs())
    }

    /// Returns true if a call would arrive at a broker, and its response would return.
    pub(crate) fn reaches(&self, from: Machine, to: Machine) -> bool {
        let are_edges = self.is_edge(from) && self.is_edge(to);
        self.links.are_connected(from, to) && !are_edges && self.broker_on(to).is_some()
    }

    pub fn is_edge(&self, machine: Machine) -> bool {
        self.nodes.get(machine).is_some_and(|it| it.is_edge)
    }
}

/// Returns the id of the node that runs on a machine. It has the machine's number.
pub fn node_id(machine: Machine) -> NodeId {
    NodeId(u16::try_from(machine).unwrap_or(u16::MAX))
}

pub fn machine_of(node: NodeId) -> Machine {
    Machine::from(node.0)
}
