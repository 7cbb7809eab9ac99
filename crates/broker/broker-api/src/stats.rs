//! The counters of all nodes, their views of each other, their recent history and their connections.

use std::time::Duration;

use model::{NodeId, Timestamp, TopicName};

use super::{Counters, Traffic};
use crate::environment::Liveness;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterStats {
    /// The nodes that responded, sorted by id.
    pub nodes: Vec<NodeStats>,
    /// The hubs that did not respond, each with the reason. Edge nodes are not asked.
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
    pub links: Vec<PeerLinkStats>,
}

/// One node's view of another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerLinkStats {
    pub node: NodeId,
    pub liveness: Liveness,
    /// `None` until measured.
    pub round_trip: Option<Duration>,
    /// True if the direct link is cut, and a third node relays the calls.
    pub is_relayed: bool,
}

/// The interval of the samples in a history.
pub const HISTORY_STEP: Duration = Duration::from_secs(5);
/// The length of a history: 15 minutes.
pub const HISTORY_STEPS: usize = 180;

/// The cluster, topic or group for which a node keeps a history of metrics.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum MetricScope {
    Cluster,
    Topic(TopicName),
    Group(String),
}

/// The metrics of one sampling interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetricSample {
    /// The end of the sampling interval.
    pub time: Timestamp,
    pub figures: MetricValues,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricValues {
    /// The records published and delivered during the interval, and a node's disk usage in thousandths.
    Traffic {
        published: Traffic,
        delivered: Traffic,
        disk_used: Option<u16>,
    },
    /// A group's lag or a queue's backlog, and a queue's totals of acknowledged and failed messages.
    Progress {
        lag: Option<u64>,
        acked: u64,
        failed: u64,
    },
}

/// An open connection of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientConnection {
    pub client: String,
    /// Empty before the first request.
    pub protocol: String,
    /// The user and the client program that sent the latest request.
    pub user: Option<String>,
    pub agent: Option<String>,
    pub is_encrypted: bool,
    pub age: Duration,
    pub bytes_received: u64,
    pub bytes_sent: u64,
}

/// Provides the list of client connections, which only the doors have.
pub trait ClientConnections: Send + Sync + std::fmt::Debug {
    fn count(&self) -> u64;
    /// Returns up to `max` connections, those with the most bytes first.
    fn busiest(&self, max: usize) -> Vec<ClientConnection>;
    /// Closes the connections of deleted users, once their requests have ended.
    fn close_users(&self, users: &sorted::SortedSet<String>);
}
