//! Distances and neighbours in the hypercube of node ids.

use alloc::vec::Vec;

use model::NodeId;
use sorted::{Order as _, SortedSet};

/// Returns the Hamming distance: the number of bits in which two ids differ.
pub const fn distance(a: NodeId, b: NodeId) -> u32 {
    (a.0 ^ b.0).count_ones()
}

/// Returns a sort key for `to` as seen from `from`: the Hamming distance, then the XOR of the ids. No two ids have the
/// same key.
pub const fn nearness(from: NodeId, to: NodeId) -> (u32, u16) {
    (distance(from, to), from.0 ^ to.0)
}

/// The node ids in use. Unused ids are holes in the hypercube.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Hypercube {
    nodes: SortedSet<NodeId>,
}

impl Hypercube {
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().copied()
    }

    pub fn contains(&self, id: NodeId) -> bool {
        self.nodes.contains(&id)
    }

    /// Returns the number of bits in the highest id, at least 1.
    pub fn dimension(&self) -> u32 {
        let highest = self.nodes.last().map_or(0, |id| id.0);
        (u16::BITS - highest.leading_zeros()).max(1)
    }

    /// Returns the nodes whose id differs from `of` in one bit, lowest bit first.
    pub fn neighbours(&self, of: NodeId) -> Vec<NodeId> {
        let flipped = (0..self.dimension()).map(|digit| NodeId(of.0 ^ (1 << digit)));
        flipped.filter(|id| self.nodes.contains(id)).collect()
    }

    /// Returns all other nodes, ordered by [`nearness`].
    pub fn nearest(&self, of: NodeId) -> Vec<NodeId> {
        let mut others: Vec<_> = self.nodes().filter(|id| *id != of).collect();
        others.order_by_key(|id| nearness(of, *id));
        others
    }
}

impl FromIterator<NodeId> for Hypercube {
    fn from_iter<I: IntoIterator<Item = NodeId>>(ids: I) -> Self {
        Self {
            nodes: ids.into_iter().collect(),
        }
    }
}
