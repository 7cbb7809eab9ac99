//! The counters of all nodes, and their views of each other.

use std::time::Duration;

use model::NodeId;

use super::Counters;
use crate::environment::Liveness;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterStats {
    /// The nodes that responded, sorted by id.
    pub nodes: Vec<NodeStats>,
    /// The other nodes, each with the reason.
    pub unavailable: Vec<(NodeId, String)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeStats {
    pub id: NodeId,
    pub uptime: Duration,
    /// The open client connections; `None` until the node accepts clients.
    pub connections: Option<u64>,
    pub partitions_led: usize,
    pub counters: Counters,
    pub links: Vec<Link>,
}

/// One node's view of another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link {
    pub node: NodeId,
    pub liveness: Liveness,
    /// `None` until measured.
    pub round_trip: Option<Duration>,
    /// True if the direct link is cut, and a third node relays the calls.
    pub is_relayed: bool,
}
