//! Replica placement.
//!
//! Each partition has a **preferred leader** and zero or more followers.
//!
//! - The leader is chosen by rendezvous hashing with bounded load. A node's *affinity* to a partition is a hash of
//!   both, and the leader is the node with the highest affinity that is not full. A node is full when it leads its
//!   share of partitions, rounded up, either overall or within the topic. If all nodes are full, the least loaded wins.
//! - Every node has a *share* of the replicas, per topic and overall. Shares are equal unless racks prevent it. A
//!   partition's replicas span as many racks as possible.
//! - Followers are the nodes nearest to the leader that are below their share and in a rack without a replica. Affinity
//!   breaks ties. If there is no such node, an eligible node passes a replica of another partition on, which keeps the
//!   shares exact.
//!
//! Leaders are chosen before followers, so only the first rule applies to an unreplicated topic.
//!
//! Placement is deterministic and uses only integers, so every node that replays the Raft log gets the same result.
//! These rules must therefore never change for existing commands.

mod chain;
mod fill;
mod layout;
mod leader;
mod leads;
mod plan;
mod share;
mod span;

use alloc::vec::Vec;

use model::{NodeId, PartitionId};

use crate::hash;
use layout::Layout;
use leader::LeaderPicker;
pub use plan::{ReplicaMove, plan};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlacementNode<'a> {
    pub id: NodeId,
    /// The failure domain. A node without a rack counts as a rack of its own.
    pub rack: Option<&'a str>,
}

/// A node that may get new replicas, with its current load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Candidate<'a> {
    pub member: PlacementNode<'a>,
    /// The number of partitions whose preferred leader is this node.
    pub leads: usize,
    /// The number of replicas on this node, including those it leads.
    pub holds: usize,
    /// The number of additional replicas that this node can accept.
    pub room: usize,
}

/// Places new partitions. Returns the replicas of each partition, preferred leader first, or `None` if `copies` is 0 or
/// too few candidates have room.
///
/// The cost is about `partitions` × `copies` × candidates steps, and a few times more if replicas must be moved through
/// intermediate nodes.
pub fn place(
    partitions: &[PartitionId],
    copies: usize,
    candidates: &[Candidate<'_>],
) -> Option<Vec<Vec<NodeId>>> {
    if copies == 0 || copies > candidates.len() {
        return None;
    }
    let keys: Vec<_> = partitions.iter().copied().map(hash::of_partition).collect();
    let mut leaders = LeaderPicker::new(candidates, keys.len());
    let mut layout = Layout::new(candidates, keys.len(), copies);
    for (partition, key) in keys.iter().enumerate() {
        layout.add(partition, leaders.next(*key)?);
    }
    layout.anchor();
    layout.fill(&keys)?;
    layout.even_out();
    Some(
        (0..keys.len())
            .map(|partition| layout.ids(partition))
            .collect(),
    )
}
