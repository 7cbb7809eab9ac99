//! Collects the counters of this node and all hubs, and each one's view of the other nodes.

use broker_api::environment::{ClusterOverview, Liveness, NodeOverview};
use broker_api::{ClientConnection, ClusterStats, NodeStats, PeerLinkStats};
use broker_remote::unexpected;
use model::NodeId;
use sorted::Order as _;

use super::Admin;
use super::rpc::{Request, Response};

/// In a larger cluster, a node reports only on its hypercube neighbours and on nodes that are suspected or down.
/// Otherwise the response would grow with the square of the cluster's size.
const FULLY_LINKED_NODES_MAX: usize = 32;
const CONNECTIONS_PER_NODE_MAX: usize = 1_000;

impl Admin {
    pub(crate) async fn cluster_stats(&self) -> ClusterStats {
        let responses = self.ask_hubs(Request::Stats).await;
        let mut stats = ClusterStats::default();
        stats.nodes.push(self.local_stats());
        for (node, response) in responses {
            match response {
                Ok(Response::Stats(of_node)) if of_node.id == node => stats.nodes.push(*of_node),
                other => {
                    let why = unexpected(node, other).to_string();
                    stats.unavailable.push((node, why));
                }
            }
        }
        stats.nodes.order_by(|a, b| a.id.cmp(&b.id));
        stats
    }

    /// Returns the busiest connections of this node, and of each hub that responds.
    pub(crate) async fn cluster_connections(&self) -> Vec<(NodeId, Vec<ClientConnection>)> {
        let responses = self.ask_hubs(Request::Connections).await.into_iter();
        let others = responses.map(|(node, response)| match response {
            Ok(Response::Connections(connections)) => (node, connections),
            _ => (node, Vec::new()),
        });
        let own = (self.node.id(), self.local_connections());
        others.chain([own]).collect()
    }

    pub(crate) fn local_connections(&self) -> Vec<ClientConnection> {
        self.connections
            .get()
            .map(|it| it.busiest(CONNECTIONS_PER_NODE_MAX))
            .unwrap_or_default()
    }

    pub(crate) fn local_stats(&self) -> NodeStats {
        let (_, since) = self.started;
        let cluster = &self.node.cluster;
        NodeStats {
            id: self.node.id(),
            uptime: self.node.now().since(since),
            connections: self.connections.get().map(|it| it.count()),
            partitions_led: self.topics.all().iter().map(|it| it.led_count()).sum(),
            counters: self.node.counters(),
            links: links(&cluster.overview(), |node| cluster.is_relayed(node)),
        }
    }
}

fn links(overview: &ClusterOverview, is_relayed: impl Fn(NodeId) -> bool) -> Vec<PeerLinkStats> {
    let is_small = overview.nodes.len() <= FULLY_LINKED_NODES_MAX;
    let is_listed = |node: &&NodeOverview| {
        let is_neighbour = node.neighbours.contains(&overview.me);
        let is_faulty = matches!(node.liveness, Liveness::Suspect | Liveness::Down);
        node.id != overview.me
            && node.liveness != Liveness::Away
            && (is_small || is_neighbour || is_faulty)
    };
    let links = overview
        .nodes
        .iter()
        .filter(is_listed)
        .map(|node| PeerLinkStats {
            node: node.id,
            liveness: node.liveness,
            round_trip: node.round_trip,
            is_relayed: is_relayed(node.id),
        });
    links.collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use broker_api::environment::RaftRole;
    use model::{BootId, Incarnation, Slot, StorageId, Timestamp};

    use super::*;

    /// Returns node 0's view of a cluster in which node 7 is down.
    fn overview(count: u16) -> ClusterOverview {
        let registered = Arc::new(catalog::Node {
            id: NodeId(0),
            slot: Slot(0),
            storage: StorageId::from_bytes([0; 16]),
            disk: 0,
            awaits_disk: false,
            boot: BootId::from_bytes([0; 16]),
            incarnation: Incarnation(1),
            addresses: catalog::Addresses::default(),
            rack: None,
            state: catalog::NodeState::Active,
            fenced: false,
            joined: Timestamp::default(),
        });
        let nodes = (0..count).map(|id| NodeOverview {
            id: NodeId(id),
            registered: Arc::clone(&registered),
            liveness: match id {
                7 => Liveness::Down,
                _ => Liveness::Alive,
            },
            since: Timestamp::default(),
            round_trip: None,
            release: None,
            neighbours: (0..6).map(|bit| NodeId(id ^ (1 << bit))).collect(),
            role: RaftRole::Learner,
            is_controller: false,
        });
        ClusterOverview {
            cluster: None,
            me: NodeId(0),
            controller: None,
            term: 0,
            revision: 0,
            voters_changing: false,
            has_majority: true,
            silent_voters: Vec::new(),
            nodes: nodes.collect(),
        }
    }

    #[test]
    fn a_large_cluster_lists_only_neighbours_and_failed_nodes() {
        let listed = |count| {
            let links = links(&overview(count), |_| false);
            Vec::from_iter(links.iter().map(|link| link.node.0))
        };
        assert_eq!(listed(32), Vec::from_iter(1..32));
        assert_eq!(listed(33), [1, 2, 4, 7, 8, 16, 32]);
    }
}
