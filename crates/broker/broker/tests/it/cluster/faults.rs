//! The faults that tests inject into links and nodes.

use std::time::Duration;

use catalog::Command;
use model::NodeId;
use simcluster::{NetworkFault, Node, machine_of};

use super::{Hub, MACHINES};

impl Hub {
    /// Isolates a node from all others and from the controller, or connects it again.
    pub(crate) fn cut(&self, id: NodeId, is_cut: bool) {
        self.change_node(id, |node| node.is_cut_off = is_cut);
        self.rewire();
    }

    /// Partitions the network between `half` and all other nodes. An empty `half` heals it.
    pub(crate) fn part(&self, half: impl IntoIterator<Item = NodeId>) {
        *self.half.lock() = half.into_iter().map(machine_of).collect();
        self.rewire();
    }

    /// Cuts exactly the links of the isolated nodes and of the partition.
    fn rewire(&self) {
        let half = self.half.lock().clone();
        let sides = (0..MACHINES).map(|it| half.contains(&it)).collect();

        let mut cluster = self.cluster.lock();
        cluster.links.reconnect();
        cluster.links.set(&NetworkFault::Halves(sides));
        for machine in 0..MACHINES {
            if cluster.nodes[machine].is_cut_off {
                cluster.links.isolate(machine);
            }
        }
        cluster.update_edge_connections();
    }

    pub(crate) fn fence(&self, id: NodeId, fenced: bool) {
        let incarnation = self.catalog().node(id).unwrap().incarnation;
        let fence = Command::Fence {
            id,
            incarnation,
            fenced,
        };
        self.agree(&fence).unwrap();
    }

    /// Isolates and fences a node, or brings it back.
    pub(crate) fn set_down(&self, id: NodeId, is_down: bool) {
        self.cut(id, is_down);
        self.fence(id, is_down);
    }

    /// Stops a node's process for good, without closing its connections.
    pub(crate) fn pause(&self, id: NodeId) {
        self.change_node(id, |node| node.process.as_ref().unwrap().life.pause(true));
    }

    pub(crate) fn set_stale(&self, id: NodeId, is_stale: bool) {
        self.change_node(id, |node| node.is_stale = is_stale);
    }

    pub(crate) fn move_to_minority(&self, id: NodeId) {
        self.change_node(id, |node| node.is_in_minority = true);
    }

    pub(crate) fn return_to_majority(&self, id: NodeId) {
        self.change_node(id, |node| node.is_in_minority = false);
    }

    pub(crate) fn set_unregistered(&self, id: NodeId, is_unregistered: bool) {
        self.change_node(id, |node| node.is_unregistered = is_unregistered);
    }

    pub(crate) fn set_unchecked(&self, id: NodeId, is_unchecked: bool) {
        self.change_node(id, |node| node.skips_edge_checks = is_unchecked);
    }

    /// Changes a node. If that ends a fault, the node gets the catalog that it has missed.
    fn change_node(&self, id: NodeId, change: impl FnOnce(&mut Node)) {
        let mut cluster = self.cluster.lock();
        change(&mut cluster.nodes[machine_of(id)]);
        cluster.send_catalogs();
    }

    pub(crate) fn throttle(&self, id: NodeId, bytes_per_second: usize) {
        let mut cluster = self.cluster.lock();
        cluster.throttle(machine_of(id), bytes_per_second);
    }

    pub(crate) fn stall_bulk(&self) {
        self.cluster.lock().stall_bulk();
    }

    pub(crate) fn set_failure_grace(&self, grace: Duration) {
        self.cluster.lock().failure_grace = grace;
    }

    pub(crate) fn set_clock(&self, id: NodeId, ahead: Duration) {
        self.clocks.lock().insert(id, ahead);
    }
}
