//! The status and the counters of a node.

use std::time::Duration;

use model::{ClusterId, Mode, NodeId, Timestamp, TopicName};

use crate::StoreCondition;

#[derive(Debug, Clone)]
pub struct NodeStatus {
    pub node: NodeId,
    /// `None` until the node belongs to a cluster.
    pub cluster: Option<ClusterId>,
    pub store: StoreStatus,
    pub started: Timestamp,
    pub uptime: Duration,
    pub topics: usize,
    pub partitions: PartitionCounts,
    pub groups: usize,
    /// The step that the node's registration with the cluster after its start is waiting for, as text that completes
    /// "waiting for …". `None` once registered.
    pub waits_for: Option<String>,
    /// The reason why an edge node has messages that it cannot send, after its cluster was restored.
    pub stranded: Option<String>,
    /// The topics that the node subscribes to, sorted by name.
    pub subscriptions: Vec<TopicName>,
    /// The entries of `subscriptions` that are listed only because a client has read them here recently.
    pub recent_reads: Vec<TopicName>,
    /// The gossip messages that this node has accepted, and that no other node has yet.
    pub unsent_messages: u64,
    /// The number of unsent messages that were deleted since the node started.
    pub discarded_messages: u64,
    /// Nodes with wrong clocks, and their skew in milliseconds: positive if ahead of the other nodes.
    pub clocks_off: Vec<(NodeId, i64)>,
}

/// A client that has recently published to a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publisher {
    /// The client's IP address.
    pub client: String,
    pub agent: Option<String>,
    pub producer: Option<u64>,
    /// The time since the client's last message.
    pub silent: Duration,
    /// The number of messages received from the client since the receiving nodes started.
    pub records: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSubscribers {
    pub topic: TopicName,
    /// `None` if the topic does not exist yet.
    pub mode: Option<Mode>,
    /// The nodes that subscribe, explicitly or because a client reads the topic there.
    pub nodes: Vec<NodeId>,
    /// The entries of `nodes` that are listed only because a client has read the topic there recently.
    pub readers: Vec<NodeId>,
    /// The assigned replicas, which store the topic even without a subscription.
    pub homes: Vec<NodeId>,
}

#[derive(Debug, Clone)]
pub struct StoreStatus {
    /// The id of the data directory, as 32 hexadecimal digits.
    pub id: String,
    /// `log` or `sqlite`.
    pub engine: &'static str,
    pub health: seglog::Health,
    pub condition: StoreCondition,
}

/// Counts of the partitions of user topics in the whole cluster.
#[derive(Debug, Clone, Copy)]
pub struct PartitionCounts {
    pub all: usize,
    /// Partitions that this node leads.
    pub led: usize,
    pub lacking: usize,
    /// Partitions that cannot be read or written, because their leader is down.
    pub unavailable: usize,
}

/// Counters since the broker started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Acknowledged records.
    pub published: Traffic,
    /// Appends refused or failed.
    pub publishes_failed: u64,
    pub delivered: Traffic,
    /// A gauge of reads that are waiting for records.
    pub polls_waiting: u64,
    /// A gauge of bytes that are accepted but not yet acknowledged.
    pub bytes_in_flight: u64,
    pub commits: u64,
    pub logins_failed: u64,
    pub calls: RpcCounters,
    /// Bytes of gossip batches received from other nodes.
    pub bytes_copied: u64,
    /// Bytes of received gossip batches that this node already had.
    pub bytes_copied_again: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    pub records: u64,
    pub bytes: u64,
}

/// Counts of calls between this broker and other brokers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RpcCounters {
    pub sent: u64,
    /// Sent calls that got no response.
    pub failed: u64,
    pub answered: u64,
}
