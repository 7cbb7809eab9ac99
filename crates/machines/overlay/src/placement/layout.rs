//! A replica assignment under construction. Nodes and partitions are identified by their index in the input lists.
//!
//! An *existing* replica is already stored on its node, so moving it copies data. A *planned* replica has only been
//! assigned in this layout, and moves for free. A node's *share* is its target number of replicas.

#![expect(
    clippy::indexing_slicing,
    reason = "node and partition indices come from this layout"
)]

use alloc::vec;
use alloc::vec::Vec;

use model::NodeId;
use sorted::SortedMap;

use super::Candidate;
use super::span::spans;

/// Existing replicas stay put while a node is within `1 / SLACK_DIVISOR` of its share. With racks of unequal size,
/// exact shares would cost far more moves.
const SLACK_DIVISOR: usize = 8;

#[derive(Debug)]
pub(super) struct Layout {
    pub(super) nodes: Vec<NodeLoad>,
    /// The replicas of each partition, preferred leader first.
    replicas: Vec<Vec<usize>>,
    held: Vec<Vec<usize>>,
    /// The nodes that already store each partition.
    present: Vec<Vec<usize>>,
    racks: Vec<Rack>,
    pub(super) copies: usize,
    /// The maximum number of racks that a partition can span.
    pub(super) spread: usize,
    /// True if preferred leaders must not move.
    anchored: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct NodeLoad {
    pub(super) id: NodeId,
    rack: usize,
    /// The number of replicas in this layout.
    pub(super) load: usize,
    /// The number of replicas outside this layout.
    pub(super) elsewhere: usize,
    /// The target for `load`, rounded down.
    pub(super) least: usize,
    /// The target for `load`, rounded up.
    pub(super) most: usize,
    /// The deviation from the target that is tolerated to avoid moving existing replicas.
    pub(super) slack: usize,
    /// True if the node had no existing replicas.
    new: bool,
    /// The upper limit of `load`.
    room: usize,
}

#[derive(Debug, Clone, Copy, Default)]
struct Rack {
    /// The number of nodes with room.
    nodes: usize,
    /// The number of replicas in the rack, including those of partitions outside this layout.
    held: usize,
}

impl Layout {
    /// Creates an empty layout. The replicas that the candidates already hold count as outside the layout.
    pub(super) fn new(candidates: &[Candidate<'_>], partitions: usize, copies: usize) -> Self {
        let mut nodes: Vec<_> = candidates.iter().map(NodeLoad::from).collect();
        let racks = form_racks(&mut nodes, candidates);
        let sizes = racks.iter().map(|rack| rack.nodes);
        let shares = spans(&sizes.clone().collect::<Vec<_>>(), partitions, copies);
        for node in &mut nodes {
            node.least = shares[node.rack].least;
            node.most = shares[node.rack].most;
        }
        Self {
            replicas: vec![Vec::with_capacity(copies); partitions],
            present: vec![Vec::new(); partitions],
            held: vec![Vec::new(); nodes.len()],
            nodes,
            copies,
            spread: sizes.filter(|nodes| *nodes > 0).count().min(copies),
            racks,
            anchored: false,
        }
    }

    /// Pins the preferred leaders to their nodes.
    pub(super) const fn anchor(&mut self) {
        self.anchored = true;
    }

    /// Marks all replicas added so far as existing, so that they are not moved to fix a small imbalance.
    pub(super) fn mark_present(&mut self) {
        self.present.clone_from(&self.replicas);
        for node in &mut self.nodes {
            node.slack = node.least / SLACK_DIVISOR;
            node.new = node.load == 0;
        }
    }

    pub(super) const fn partitions(&self) -> usize {
        self.replicas.len()
    }

    pub(super) fn replicas(&self, partition: usize) -> &[usize] {
        &self.replicas[partition]
    }

    pub(super) fn replicas_mut(&mut self, partition: usize) -> &mut [usize] {
        &mut self.replicas[partition]
    }

    pub(super) fn ids(&self, partition: usize) -> Vec<NodeId> {
        let replicas = self.replicas[partition].iter();
        replicas.map(|node| self.nodes[*node].id).collect()
    }

    pub(super) fn nodes_where(&self, holds: impl Fn(&NodeLoad) -> bool) -> Vec<usize> {
        let nodes = self.nodes.iter().enumerate();
        nodes
            .filter(|(_, node)| holds(node))
            .map(|(at, _)| at)
            .collect()
    }

    /// Finds a move of this partition that could be cancelled. Returns its target node and its source node.
    pub(super) fn avoidable(&self, partition: usize) -> Option<(usize, usize)> {
        let replicas = &self.replicas[partition];
        let present = &self.present[partition];
        let new = replicas.iter().filter(|node| !present.contains(node));
        let left = || present.iter().filter(|node| !replicas.contains(node));
        let mut pairs = new.flat_map(|new| left().map(|left| (*new, *left)));
        pairs.find(|(new, left)| self.may_replace(partition, *new, *left))
    }

    /// Returns the partitions whose replica may move off `node`: planned replicas if `new`, otherwise existing ones.
    /// Partitions that the node leads come last.
    pub(super) fn movable(&self, node: usize, new: bool) -> impl Iterator<Item = usize> {
        let is_leader = move |partition: &&usize| self.replicas[**partition].first() == Some(&node);
        let is_new = move |partition: &&usize| !self.present[**partition].contains(&node);
        let held = self.held[node].iter();
        let held = held.filter(move |partition| is_new(partition) == new);
        let led = held.clone().filter(move |p| is_leader(p) && !self.anchored);
        held.filter(move |p| !is_leader(p)).chain(led).copied()
    }

    /// Returns true if `node` has no replica of the partition, and adding one still allows the maximum rack spread.
    pub(super) fn may_add(&self, partition: usize, node: usize) -> bool {
        let replicas = &self.replicas[partition];
        let to_come = self.copies.saturating_sub(replicas.len() + 1);
        !replicas.contains(&node)
            && (!self.shares_rack(partition, node)
                || self.racks(partition) + to_come >= self.spread)
    }

    /// Returns true if `to` has no replica of the partition, and moving one there from `from` does not reduce the rack
    /// spread.
    pub(super) fn may_replace(&self, partition: usize, from: usize, to: usize) -> bool {
        let mut left_alone = true;
        let mut new = true;
        for other in &self.replicas[partition] {
            if *other == to {
                return false;
            }
            if *other != from {
                left_alone &= self.nodes[*other].rack != self.nodes[from].rack;
                new &= self.nodes[*other].rack != self.nodes[to].rack;
            }
        }
        new || !left_alone
    }

    pub(super) fn mean_in_rack(&self, node: &NodeLoad) -> usize {
        let rack = self.racks[node.rack];
        rack.held / rack.nodes.max(1)
    }

    pub(super) fn mean(&self) -> usize {
        let held = self.racks.iter().map(|rack| rack.held);
        held.fold(0, usize::saturating_add) / self.nodes.len().max(1)
    }

    pub(super) fn excess(&self, node: usize) -> isize {
        let node = &self.nodes[node];
        node.load.cast_signed() - node.most.cast_signed()
    }

    pub(super) fn is_new_rack(&self, partition: usize, node: usize) -> bool {
        !self.replicas[partition].contains(&node) && !self.shares_rack(partition, node)
    }

    pub(super) fn shares_rack(&self, partition: usize, node: usize) -> bool {
        let rack = self.nodes[node].rack;
        let mut replicas = self.replicas[partition].iter();
        replicas.any(|other| *other != node && self.nodes[*other].rack == rack)
    }

    pub(super) fn racks(&self, partition: usize) -> usize {
        let replicas = &self.replicas[partition];
        let rack = |node: &usize| self.nodes[*node].rack;
        let places = 0..replicas.len();
        let first = places.filter(|at| {
            let mut before = replicas[..*at].iter();
            before.all(|node| rack(node) != rack(&replicas[*at]))
        });
        first.count()
    }

    pub(super) fn add(&mut self, partition: usize, node: usize) {
        self.replicas[partition].push(node);
        self.held[node].push(partition);
        self.nodes[node].load += 1;
        self.racks[self.nodes[node].rack].held += 1;
    }

    /// Moves a replica from `from` to `to`, keeping its position in the replica list.
    pub(super) fn replace(&mut self, partition: usize, from: usize, to: usize) {
        for node in &mut self.replicas[partition] {
            if *node == from {
                *node = to;
            }
        }
        self.held[from].retain(|held| *held != partition);
        self.held[to].push(partition);
        self.nodes[from].load -= 1;
        self.nodes[to].load += 1;
        self.racks[self.nodes[from].rack].held -= 1;
        self.racks[self.nodes[to].rack].held += 1;
    }
}

/// Assigns a number to each rack. A node without a rack counts as its own rack.
fn form_racks(nodes: &mut [NodeLoad], candidates: &[Candidate<'_>]) -> Vec<Rack> {
    let mut names = SortedMap::new();
    let mut racks = Vec::new();
    for (node, candidate) in nodes.iter_mut().zip(candidates) {
        let new = racks.len();
        let rack = candidate.member.rack;
        node.rack = rack.map_or(new, |name| *names.entry(name).or_insert(new));
        if node.rack == new {
            racks.push(Rack::default());
        }
        let rack = &mut racks[node.rack];
        rack.nodes += usize::from(node.room > 0);
        rack.held = rack.held.saturating_add(node.elsewhere);
    }
    racks
}

impl NodeLoad {
    pub(super) const fn lacks(&self) -> bool {
        self.load < self.least
    }

    /// Returns true if the load is low enough to justify moving existing replicas. A new node gets no slack.
    pub(super) const fn is_far_below_share(&self) -> bool {
        let slack = if self.new { 0 } else { self.slack };
        self.load + slack < self.least
    }

    pub(super) const fn fits_share(&self) -> bool {
        self.load < self.most && self.has_room()
    }

    pub(super) const fn fits_slack(&self) -> bool {
        self.load < self.most + self.slack && self.has_room()
    }

    pub(super) const fn has_room(&self) -> bool {
        self.load < self.room
    }
}

impl From<&Candidate<'_>> for NodeLoad {
    fn from(candidate: &Candidate<'_>) -> Self {
        Self {
            id: candidate.member.id,
            rack: 0,
            load: 0,
            elsewhere: candidate.holds,
            least: 0,
            most: 0,
            slack: 0,
            new: true,
            room: candidate.room,
        }
    }
}
