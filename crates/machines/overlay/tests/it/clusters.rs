//! Generates test clusters from seeds, and measures their balance.

use model::{NodeId, PartitionId, PartitionIndex, TopicId};
use overlay::placement::{Candidate, PlacementNode, place};
use sorted::{SortedMap, SortedSet};

pub(crate) const PARTITIONS: u32 = 10_000;

#[derive(Debug)]
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6364136223846793005)
            .wrapping_add(1442695040888963407);
        (self.0 >> 33) % end
    }

    /// Returns `count` distinct ids, below either 64 or 1,024.
    pub(crate) fn ids(&mut self, count: usize) -> Vec<NodeId> {
        let cube = if self.below(2) == 0 { 64 } else { 1_024 };
        let mut ids = Vec::new();
        while ids.len() < count {
            let id = NodeId(self.below(cube) as u16);
            if !ids.contains(&id) {
                ids.push(id);
            }
        }
        ids
    }

    pub(crate) fn topic(&mut self) -> TopicId {
        let mut bytes = [0; 16];
        bytes.fill_with(|| self.below(256) as u8);
        TopicId::from_bytes(bytes)
    }
}

/// A rack layout, which maps a node's index to its rack.
pub(crate) type Racks = fn(usize) -> Option<&'static str>;

pub(crate) const NO_RACKS: Racks = |_| None;
pub(crate) const TWO: Racks = |place| ["a", "b"].get(place % 2).copied();
pub(crate) const THREE: Racks = |place| ["a", "b", "c"].get(place % 3).copied();
pub(crate) const FOUR: Racks = |place| ["a", "b", "c", "d"].get(place % 4).copied();
/// Racks with one node, two nodes, and all remaining nodes.
pub(crate) const ONE_TWO_MANY: Racks = |place| Some(*["a", "b", "b"].get(place).unwrap_or(&"c"));
/// Three racks with one node each, and one with all remaining nodes.
pub(crate) const ONES_AND_MANY: Racks = |place| Some(*["a", "b", "c"].get(place).unwrap_or(&"d"));
/// Racks with one, two, four, eight and all remaining nodes.
pub(crate) const DOUBLING: Racks = |place| match place {
    0 => Some("a"),
    1..3 => Some("b"),
    3..7 => Some("c"),
    7..15 => Some("d"),
    _ => Some("e"),
};
/// Every third node is in no rack.
pub(crate) const SOME_IN_NONE: Racks = |place| ["a", "b"].get(place % 3).copied();

pub(crate) const ALL_RACKS: [(&str, Racks); 8] = [
    ("no racks", NO_RACKS),
    ("two", TWO),
    ("three", THREE),
    ("four", FOUR),
    ("one two many", ONE_TWO_MANY),
    ("ones and many", ONES_AND_MANY),
    ("doubling", DOUBLING),
    ("some in none", SOME_IN_NONE),
];

pub(crate) fn members(ids: &[NodeId], racks: Racks) -> Vec<PlacementNode<'static>> {
    let members = ids.iter().enumerate();
    members
        .map(|(place, id)| PlacementNode {
            id: *id,
            rack: racks(place),
        })
        .collect()
}

#[derive(Debug, Default)]
pub(crate) struct Placed {
    pub(crate) partitions: Vec<(PartitionId, Vec<NodeId>)>,
    pub(crate) leads: SortedMap<NodeId, usize>,
    pub(crate) holds: SortedMap<NodeId, usize>,
}

impl Placed {
    pub(crate) fn add(
        &mut self,
        topic: TopicId,
        partitions: u32,
        copies: usize,
        members: &[PlacementNode<'_>],
    ) {
        let ids = partitions_of(topic, partitions);
        let places = place(&ids, copies, &self.candidates(members)).unwrap();
        for (id, replicas) in ids.into_iter().zip(places) {
            self.push(id, replicas);
        }
    }

    /// Places one topic on an empty cluster.
    pub(crate) fn of(
        topic: TopicId,
        partitions: u32,
        copies: usize,
        on: &[PlacementNode<'_>],
    ) -> Self {
        let mut placed = Self::default();
        placed.add(topic, partitions, copies, on);
        placed
    }

    /// Returns the largest deviation of a node's leaderships from the mean, in thousandths of the mean.
    pub(crate) fn leader_imbalance(&self, members: &[PlacementNode<'_>]) -> usize {
        let total: usize = members.iter().map(|m| load(&self.leads, m)).sum();
        let mean = total as f64 / members.len().max(1) as f64;
        let off = members.iter().map(|m| off(load(&self.leads, m), mean));
        off.max().unwrap_or_default()
    }

    /// Returns the largest deviation of a node's replicas from its share, in thousandths of the share.
    pub(crate) fn replica_imbalance(&self, members: &[PlacementNode<'_>], copies: usize) -> usize {
        let shares = shares(members, self.partitions.len(), copies);
        let off = |m: &PlacementNode<'_>| off(load(&self.holds, m), shares[&m.id]);
        members.iter().map(off).max().unwrap_or_default()
    }

    pub(crate) fn push(&mut self, id: PartitionId, replicas: Vec<NodeId>) {
        if let Some(leader) = replicas.first() {
            *self.leads.entry(*leader).or_default() += 1;
        }
        for replica in &replicas {
            *self.holds.entry(*replica).or_default() += 1;
        }
        self.partitions.push((id, replicas));
    }

    fn candidates<'a>(&self, members: &[PlacementNode<'a>]) -> Vec<Candidate<'a>> {
        let candidates = members.iter().map(|member| Candidate {
            member: *member,
            leads: load(&self.leads, member),
            holds: load(&self.holds, member),
            room: usize::MAX,
        });
        candidates.collect()
    }
}

pub(crate) fn partitions_of(topic: TopicId, count: u32) -> Vec<PartitionId> {
    let indexes = (0..count).map(PartitionIndex);
    indexes.map(|index| PartitionId { topic, index }).collect()
}

fn load(loads: &SortedMap<NodeId, usize>, member: &PlacementNode<'_>) -> usize {
    loads.get(&member.id).copied().unwrap_or_default()
}

/// Returns the deviation in thousandths of `share`. Less than one replica counts as rounding.
fn off(load: usize, share: f64) -> usize {
    let off = (load as f64 - share).abs();
    if off < 1.0 {
        return 0;
    }
    (off * 1_000.0 / share.max(1.0)) as usize
}

/// Returns each node's fractional share, found by bisection. Shares are equal as far as racks allow.
pub(crate) fn shares(
    members: &[PlacementNode<'_>],
    partitions: usize,
    copies: usize,
) -> SortedMap<NodeId, f64> {
    let racks = racks(members);
    let partitions = partitions as f64;
    let copies = copies.min(members.len()) as f64;
    let spare = (copies - racks.len() as f64).max(0.0);
    let lowest = if racks.len() as f64 <= copies {
        1.0
    } else {
        0.0
    };
    let of_rack = |level: f64, nodes: f64| {
        let highest = nodes.min(spare + 1.0);
        (level * nodes)
            .max(lowest * partitions)
            .min(highest * partitions)
    };
    let mut low = 0.0;
    let mut high = partitions;
    for _ in 0..60 {
        let level = (low + high) / 2.0;
        let total: f64 = racks
            .values()
            .map(|ids| of_rack(level, ids.len() as f64))
            .sum();
        if total <= copies * partitions {
            low = level;
        } else {
            high = level;
        }
    }
    let nodes = racks.values().flat_map(|ids| {
        let nodes = ids.len() as f64;
        ids.iter().map(move |id| (*id, of_rack(low, nodes) / nodes))
    });
    nodes.collect()
}

pub(crate) fn racks<'a>(
    members: &[PlacementNode<'a>],
) -> SortedMap<(Option<&'a str>, Option<NodeId>), Vec<NodeId>> {
    let mut racks: SortedMap<_, Vec<_>> = SortedMap::new();
    for member in members {
        let alone = member.rack.is_none().then_some(member.id);
        racks
            .entry((member.rack, alone))
            .or_default()
            .push(member.id);
    }
    racks
}

/// Asserts that every partition's replicas are on distinct nodes and span as many racks as possible.
pub(crate) fn assert_spread(
    placed: &Placed,
    members: &[PlacementNode<'_>],
    copies: usize,
    what: &str,
) {
    let racks = racks(members);
    let rack_of: SortedMap<_, _> = racks
        .values()
        .enumerate()
        .flat_map(|(rack, ids)| ids.iter().map(move |id| (*id, rack)))
        .collect();
    for (_, replicas) in &placed.partitions {
        let nodes = SortedSet::from_iter(replicas).len();
        let used = SortedSet::from_iter(replicas.iter().map(|id| rack_of[id])).len();
        assert_eq!(nodes, copies.min(members.len()), "{replicas:?}, {what}");
        assert_eq!(used, copies.min(racks.len()), "{replicas:?}, {what}");
    }
}
