//! Who takes part in a topic, and the tree in which each of them gets a record.
//!
//! A node that covers a part of the cube hands each smaller part across from it to one member there, and that one does
//! the same. So everybody gets one copy, over at most as many hops as ids have binary digits. Ids that are
//! empty, down or not interested make no difference: any member of a part will do.

use alloc::vec::Vec;

use model::NodeId;

/// A node as the tree sees it: its id in binary. Wider than an id, for simulations of more nodes than there are
/// ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer(pub u32);

impl From<NodeId> for Peer {
    fn from(id: NodeId) -> Self {
        Self(id.0.into())
    }
}

impl Peer {
    /// The node with this id, if there can be one.
    #[must_use]
    pub fn node(self) -> Option<NodeId> {
        u16::try_from(self.0).ok().map(NodeId)
    }
}

/// The highest binary digit in which two ids differ, counted from 1; 0 for the same id. Across it lies the
/// smallest part of the cube that holds one and not the other.
pub(crate) const fn level_between(a: Peer, b: Peer) -> u32 {
    u32::BITS - (a.0 ^ b.0).leading_zeros()
}

/// The members of a topic.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Members(Vec<Peer>);

/// How a record gets from one member to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    /// From whom.
    pub parent: Peer,
    /// Up to which level the receiver hands it on.
    pub scope: u32,
    /// Over how many hops.
    pub depth: u32,
}

impl FromIterator<Peer> for Members {
    fn from_iter<I: IntoIterator<Item = Peer>>(peers: I) -> Self {
        let mut peers: Vec<Peer> = peers.into_iter().collect();
        peers.sort_unstable();
        peers.dedup();
        Self(peers)
    }
}

impl Members {
    /// All of them, from the lowest id.
    pub fn iter(&self) -> impl Iterator<Item = Peer> {
        self.0.iter().copied()
    }

    /// How many there are.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether this node is one of them.
    #[must_use]
    pub fn contains(&self, peer: Peer) -> bool {
        self.0.binary_search(&peer).is_ok()
    }

    /// The highest level at which there is anybody across from this id.
    #[must_use]
    pub fn levels(&self, from: Peer) -> u32 {
        let ends = self.0.first().into_iter().chain(self.0.last());
        let levels = ends.map(|end| level_between(from, *end));
        levels.max().unwrap_or(0)
    }

    /// The members in the part of the cube across from this id at a level, the nearest to the opposite id
    /// first. Levels count from 1.
    #[must_use]
    pub fn across(&self, from: Peer, level: u32) -> Across<'_> {
        let digit = level.saturating_sub(1).min(u32::BITS - 1);
        let opposite = from.0 ^ (1 << digit);
        let is_below = |peer: &Peer| peer.0 >> digit < opposite >> digit;
        let is_not_above = |peer: &Peer| peer.0 >> digit <= opposite >> digit;
        let first = self.0.partition_point(is_below);
        let end = self.0.partition_point(is_not_above);
        Across {
            opposite,
            parts: Vec::from([(self.0.get(first..end).unwrap_or_default(), digit)]),
        }
    }

    /// How a record of `root` gets to `to`, if all members answer.
    #[must_use]
    pub fn place(&self, root: Peer, to: Peer) -> Option<Route> {
        let (mut parent, mut depth) = (root, 1);
        loop {
            let level = level_between(parent, to);
            let next = self.across(parent, level).next().filter(|_| level > 0)?;
            if next == to {
                let scope = level - 1;
                return Some(Route {
                    parent,
                    scope,
                    depth,
                });
            }
            (parent, depth) = (next, depth + 1);
        }
    }
}

/// Members of a part of the cube, the nearest to one id first.
#[derive(Debug)]
pub struct Across<'a> {
    opposite: u32,
    /// What is left, the nearest part last, and how many digits are free in each.
    parts: Vec<(&'a [Peer], u32)>,
}

impl Iterator for Across<'_> {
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
