//! The nodes of a cluster.

use alloc::string::String;

use model::{BootId, Incarnation, NodeId, Slot, StorageId, Timestamp};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub id: NodeId,
    /// A dense index, assigned in order of registration and never reused.
    pub slot: Slot,
    pub storage: StorageId,
    /// The number of earlier data directories of this node id. Raft treats each directory as a different voter.
    pub disk: u32,
    /// True after the data directory was declared lost, until a new directory registers under this id.
    pub awaits_disk: bool,
    pub boot: BootId,
    /// The number of times the node has registered.
    pub incarnation: Incarnation,
    pub addresses: Addresses,
    /// The failure domain. A partition's replicas are spread over different racks.
    pub rack: Option<String>,
    pub state: NodeState,
    /// True while the controller considers the node down. A fenced node gets no new partitions.
    pub fenced: bool,
    /// The time of the first registration.
    pub joined: Timestamp,
}

impl Node {
    /// Returns the node's Raft id, which changes when its disk is replaced.
    pub const fn raft_id(&self) -> RaftId {
        RaftId::new(self.id, self.disk)
    }
}

/// A node's advertised addresses, as `host:port`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Addresses {
    /// The address for other nodes: TCP for RPCs, UDP for gossip.
    pub peer: String,
    pub http: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum NodeState {
    #[default]
    Active,
    /// The node is about to leave, and gets no new replicas.
    Draining,
}

impl NodeState {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Draining => "draining",
        }
    }
}

/// A node's identity in Raft: its node id and the number of its earlier data directories. A voter that has lost its log
/// must never vote again under the same Raft id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct RaftId(pub u64);

impl RaftId {
    pub const fn new(id: NodeId, disk: u32) -> Self {
        Self((disk as u64) << 16 | id.0 as u64)
    }

    pub const fn node(self) -> NodeId {
        NodeId((self.0 & 0xFFFF) as u16)
    }
}
