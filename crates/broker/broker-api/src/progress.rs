//! The progress of a topic's replication, and of its latest change of mode or partition count.

use model::{Mode, NodeId, PartitionIndex, Timestamp};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicProgress {
    pub mode: Mode,
    pub time: Timestamp,
    /// Sorted by partition.
    pub logs: Vec<LogProgress>,
    /// The nodes that should hold at least part of the topic, sorted by id.
    pub nodes: Vec<NodeProgress>,
    /// `None` unless the topic has a predecessor.
    pub switch: Option<SwitchProgress>,
}

/// A partition or an origin log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogProgress {
    pub partition: PartitionIndex,
    /// The leader or the origin node.
    pub writer: Option<NodeId>,
    /// The number of records in the most complete replica known.
    pub records: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeProgress {
    pub node: NodeId,
    pub role: ReplicaRole,
    pub is_reachable: bool,
    /// The time at which `behind` was last confirmed; `None` if nothing is known of the node's replicas.
    pub heard: Option<Timestamp>,
    /// The logs that the node should hold, each with the number of records that it lacks, if known.
    pub behind: Vec<(PartitionIndex, Option<u64>)>,
}

/// The reason why a node stores a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaRole {
    Assigned,
    Subscribed,
    /// The node has accepted records of a gossip topic, and stores only its own origin log.
    Writer,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SwitchProgress {
    pub from: Mode,
    pub from_partitions: u32,
    pub time: Timestamp,
    /// True once the predecessor is closed, and all groups are known to have committed its records.
    pub is_done: bool,
    pub nodes: Vec<(NodeId, SwitchState)>,
    /// The groups that have yet to commit records from before the change, each with the number of those records if
    /// known. Only the first groups in name order are listed.
    pub groups: Vec<(String, Option<u64>)>,
    /// The number of groups that have yet to commit such records, including those that `groups` omits.
    pub groups_total: usize,
    /// False if a coordinator did not respond in time, so that groups may be missing.
    pub has_all_groups: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SwitchState {
    Switched,
    /// The node has not closed its part of the predecessor yet.
    Pending,
    /// Like `Pending`, and the node does not respond.
    Unreachable,
}

impl TopicProgress {
    /// Returns true if every node responded, and has all records of its logs.
    pub fn is_converged(&self) -> bool {
        let is_complete = |node: &NodeProgress| node.behind.iter().all(|(_, it)| *it == Some(0));
        self.nodes
            .iter()
            .all(|node| node.is_reachable && is_complete(node))
    }
}
