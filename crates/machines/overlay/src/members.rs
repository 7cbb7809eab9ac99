//! The members of a gossip topic, and the broadcast tree over them.
//!
//! A node's *subcube at level n* holds the ids that first differ from its own id at bit n, comparing from the highest
//! bit down (the lowest is bit 1). A node responsible for levels up to n forwards a record to one member of each of
//! those subcubes, and that member does the same for its lower levels. So each member receives the record once, in at
//! most one hop per id bit. Ids that are unused, down or not subscribed do no harm, because any member of a subcube can
//! forward to the rest of it.

use alloc::vec::Vec;

use model::NodeId;
use sorted::Order as _;

/// A node id in the broadcast tree. It is wider than [`NodeId`], so that simulations can have more nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer(pub u32);

impl From<NodeId> for Peer {
    fn from(id: NodeId) -> Self {
        Self(id.0.into())
    }
}

impl Peer {
    pub fn node(self) -> Option<NodeId> {
        u16::try_from(self.0).ok().map(NodeId)
    }
}

/// Returns the level of `a`'s subcube that contains `b`: the highest differing bit, counted from 1, or 0 for equal ids.
pub(crate) const fn level_between(a: Peer, b: Peer) -> u32 {
    u32::BITS - (a.0 ^ b.0).leading_zeros()
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Members(Vec<Peer>);

/// A member's position in the broadcast tree of one origin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TreePosition {
    /// The member that forwards records to this one.
    pub parent: Peer,
    /// The highest subcube level to which this member forwards records.
    pub scope: u32,
    /// The number of hops from the origin.
    pub depth: u32,
}

impl FromIterator<Peer> for Members {
    fn from_iter<I: IntoIterator<Item = Peer>>(peers: I) -> Self {
        let mut peers: Vec<Peer> = peers.into_iter().collect();
        peers.order();
        peers.dedup();
        Self(peers)
    }
}

impl Members {
    pub fn iter(&self) -> impl Iterator<Item = Peer> {
        self.0.iter().copied()
    }

    pub const fn len(&self) -> usize {
        self.0.len()
    }

    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, peer: Peer) -> bool {
        self.0.binary_search(&peer).is_ok()
    }

    /// Returns the highest level at which `from` has a non-empty subcube.
    pub fn levels(&self, from: Peer) -> u32 {
        let ends = self.0.first().into_iter().chain(self.0.last());
        let levels = ends.map(|end| level_between(from, *end));
        levels.max().unwrap_or(0)
    }

    /// Returns the members of `from`'s subcube at `level`, ordered by XOR distance to the id that results from flipping
    /// bit `level` of `from`.
    pub fn subcube(&self, from: Peer, level: u32) -> SubcubeMembers<'_> {
        let digit = level.saturating_sub(1).min(u32::BITS - 1);
        let opposite = from.0 ^ (1 << digit);
        let is_below = |peer: &Peer| peer.0 >> digit < opposite >> digit;
        let is_not_above = |peer: &Peer| peer.0 >> digit <= opposite >> digit;
        let first = self.0.partition_point(is_below);
        let end = self.0.partition_point(is_not_above);
        SubcubeMembers {
            opposite,
            parts: Vec::from([(self.0.get(first..end).unwrap_or_default(), digit)]),
        }
    }

    /// Returns the position of `to` in the tree rooted at `root`, assuming that all members are reachable.
    pub fn place(&self, root: Peer, to: Peer) -> Option<TreePosition> {
        let mut parent = root;
        let mut depth = 1;
        loop {
            let level = level_between(parent, to);
            let next = self.subcube(parent, level).next().filter(|_| level > 0)?;
            if next == to {
                let scope = level - 1;
                return Some(TreePosition {
                    parent,
                    scope,
                    depth,
                });
            }
            parent = next;
            depth += 1;
        }
    }
}

/// An iterator over the members of a subcube, ordered by XOR distance to one id.
#[derive(Debug)]
pub struct SubcubeMembers<'a> {
    opposite: u32,
    /// A stack of unvisited ranges, nearest on top, each with the number of low bits in which its ids may differ.
    parts: Vec<(&'a [Peer], u32)>,
}

impl Iterator for SubcubeMembers<'_> {
    type Item = Peer;

    fn next(&mut self) -> Option<Peer> {
        loop {
            let (part, free) = self.parts.pop()?;
            if let [only] = part {
                return Some(*only);
            }
            let Some(digit) = free.checked_sub(1).filter(|_| !part.is_empty()) else {
                continue;
            };
            let zeros = part.partition_point(|peer| peer.0 >> digit & 1 == 0);
            let (low, high) = part.split_at(zeros);
            let (near, far) = match self.opposite >> digit & 1 {
                0 => (low, high),
                _ => (high, low),
            };
            self.parts.extend([(far, digit), (near, digit)]);
        }
    }
}
