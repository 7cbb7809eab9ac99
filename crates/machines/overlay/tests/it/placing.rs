//! Placement of new partitions: balance, distinct replicas and rack spread.

use std::fmt::Write as _;

use expect_test::expect;
use model::{NodeId, TopicId};
use overlay::distance;
use overlay::placement::{Candidate, PlacementNode, place};

use crate::clusters::{
    ALL_RACKS, FOUR, NO_RACKS, PARTITIONS, Placed, Racks, Random, TWO, assert_spread, members,
    partitions_of,
};

#[test]
fn one_large_topic_is_balanced_on_every_cube() {
    let mut worst = (0, 0);
    for nodes in 1..=64 {
        let mut numbers = Random::new(nodes as u64);
        let members = members(&numbers.ids(nodes), NO_RACKS);
        let placed = Placed::of(numbers.topic(), PARTITIONS, 1, &members);
        worst = worst.max((placed.leader_imbalance(&members), nodes));
    }
    assert!(worst.0 <= 150);
    expect!["(0, 64)"].assert_eq(&format!("{worst:?}"));
}

#[test]
fn many_small_topics_are_balanced_on_every_cube() {
    let mut worst = (0, 0);
    for nodes in 1..=64 {
        let mut numbers = Random::new(nodes as u64 + 100);
        let members = members(&numbers.ids(nodes), NO_RACKS);
        let mut placed = Placed::default();
        while placed.partitions.len() < PARTITIONS as usize {
            let partitions = 1 + numbers.below(12) as u32;
            placed.add(numbers.topic(), partitions, 1, &members);
        }
        worst = worst.max((placed.leader_imbalance(&members), nodes));
    }
    assert!(worst.0 <= 150);
    expect!["(0, 64)"].assert_eq(&format!("{worst:?}"));
}

/// Returns the worst imbalance of leaders and of replicas, over every third cluster size.
fn worst_imbalance(partitions: u32, racks: Racks, what: &str) -> (usize, usize) {
    let mut leads = 0;
    let mut holds = 0;
    for nodes in (3..=64).step_by(3) {
        let mut numbers = Random::new(nodes as u64 + 200);
        let members = members(&numbers.ids(nodes), racks);
        let placed = Placed::of(numbers.topic(), partitions, 3, &members);
        assert_spread(&placed, &members, 3, what);
        leads = leads.max(placed.leader_imbalance(&members));
        holds = holds.max(placed.replica_imbalance(&members, 3));
    }
    (leads, holds)
}

#[test]
fn three_replicas_are_spread_and_balanced_on_every_cube() {
    let mut worst = String::new();
    for (name, racks) in ALL_RACKS {
        let (leads, holds) = worst_imbalance(1_200, racks, name);
        assert!(leads <= 150 && holds <= 150, "{name}: {leads}, {holds}");
        writeln!(worst, "{name}: leaders {leads}, replicas {holds}").unwrap();
    }
    expect![[r#"
        no racks: leaders 0, replicas 0
        two: leaders 0, replicas 0
        three: leaders 0, replicas 0
        four: leaders 0, replicas 0
        one two many: leaders 0, replicas 0
        ones and many: leaders 0, replicas 0
        doubling: leaders 0, replicas 0
        some in none: leaders 0, replicas 0
    "#]]
    .assert_eq(&worst);
}

#[test]
fn ten_thousand_partitions_are_spread_and_balanced() {
    for nodes in [3, 5, 12, 33, 64] {
        let mut numbers = Random::new(nodes as u64 + 300);
        let members = members(&numbers.ids(nodes), FOUR);
        let placed = Placed::of(numbers.topic(), PARTITIONS, 3, &members);
        assert_spread(&placed, &members, 3, "four");
        assert_eq!(placed.replica_imbalance(&members, 3), 0);
    }
}

/// Each topic is too small to have a replica on every node.
#[test]
fn replicas_of_many_small_topics_are_balanced() {
    let mut worst = String::new();
    for (name, racks) in ALL_RACKS {
        let mut off = 0;
        for nodes in [4, 11, 24, 64] {
            let mut numbers = Random::new(nodes as u64 + 400);
            let members = members(&numbers.ids(nodes), racks);
            let mut placed = Placed::default();
            while placed.partitions.len() < 2_000 {
                let partitions = 1 + numbers.below(12) as u32;
                placed.add(numbers.topic(), partitions, 3, &members);
            }
            assert_spread(&placed, &members, 3, name);
            off = off.max(placed.replica_imbalance(&members, 3));
        }
        assert!(off <= 150, "{name}: {off}");
        writeln!(worst, "{name}: {off}").unwrap();
    }
    expect![[r#"
        no racks: 41
        two: 41
        three: 35
        four: 43
        one two many: 95
        ones and many: 95
        doubling: 75
        some in none: 56
    "#]]
    .assert_eq(&worst);
}

/// Covers every subset of eight ids, with random rack layouts.
#[test]
fn shares_are_exact_on_all_small_cubes() {
    for taken in 1..256_u32 {
        let ids: Vec<_> = (0..8)
            .filter(|bit| taken & 1 << bit != 0)
            .map(NodeId)
            .collect();
        let mut numbers = Random::new(u64::from(taken));
        for copies in 1..=ids.len().min(4) {
            let (_, racks) = ALL_RACKS[numbers.below(ALL_RACKS.len() as u64) as usize];
            let members = members(&ids, racks);
            let placed = Placed::of(numbers.topic(), 24, copies, &members);
            assert_spread(&placed, &members, copies, "small");
            let off = placed.replica_imbalance(&members, copies);
            assert_eq!(off, 0, "{copies} copies on {members:?}");
        }
    }
}

#[test]
fn followers_are_neighbours_of_the_leader_in_a_complete_cube() {
    let ids: Vec<_> = (0..16).map(NodeId).collect();
    let members = members(&ids, NO_RACKS);
    let placed = Placed::of(TopicId::from_bytes([7; 16]), 1_600, 3, &members);
    let near = |replicas: &[NodeId]| {
        let mut followers = replicas[1..].iter();
        followers.all(|id| distance(replicas[0], *id) == 1)
    };
    let as_near = placed.partitions.iter().filter(|(_, r)| near(r));
    // Of 1,600 partitions. In the rest, balancing the load put a follower more than one bit away.
    expect!["1506"].assert_eq(&as_near.count().to_string());
}

/// Replaying a Raft log must give the same placement in every release.
#[test]
fn placement_is_stable_across_releases() {
    let ids: Vec<_> = [0, 1, 2, 4, 7, 12].map(NodeId).into();
    let mut placed = Placed::default();
    placed.add(TopicId::from_bytes([1; 16]), 7, 1, &members(&ids, NO_RACKS));
    placed.add(TopicId::from_bytes([2; 16]), 1, 1, &members(&ids, NO_RACKS));
    placed.add(TopicId::from_bytes([3; 16]), 4, 3, &members(&ids, TWO));
    let places = placed.partitions.iter().map(|(id, replicas)| {
        let replicas: Vec<_> = replicas.iter().map(|id| id.0).collect();
        format!("{}-{} {replicas:?}\n", id.topic.as_bytes()[0], id.index)
    });
    expect![[r#"
        1-0 [0]
        1-1 [4]
        1-2 [2]
        1-3 [4]
        1-4 [7]
        1-5 [1]
        1-6 [12]
        2-0 [2]
        3-0 [7, 2, 1]
        3-1 [12, 4, 7]
        3-2 [0, 4, 2]
        3-3 [1, 0, 12]
    "#]]
    .assert_eq(&places.collect::<String>());
}

#[test]
fn placement_respects_capacity_and_fails_without_enough_nodes() {
    let candidate = |id, leads, room| Candidate {
        member: PlacementNode {
            id: NodeId(id),
            rack: None,
        },
        leads,
        holds: leads,
        room,
    };
    let partitions = |count| partitions_of(TopicId::from_bytes([9; 16]), count);
    let loads = |count, copies, nodes: &[Candidate<'_>]| {
        let mut loads = vec![0; 3];
        for replicas in place(&partitions(count), copies, nodes)? {
            replicas.iter().for_each(|id| loads[usize::from(id.0)] += 1);
        }
        Some(loads)
    };
    let even = [0, 1, 2].map(|id| candidate(id, 0, 100));
    assert_eq!(loads(9, 1, &even), Some(vec![3, 3, 3]));
    assert_eq!(loads(9, 3, &even), Some(vec![9, 9, 9]));
    // A topic is spread evenly even over loaded nodes, but a single partition goes to the least loaded node.
    let uneven = [(0, 50), (1, 50), (2, 0)].map(|(id, leads)| candidate(id, leads, 100));
    assert_eq!(loads(9, 1, &uneven), Some(vec![3, 3, 3]));
    assert_eq!(loads(1, 1, &uneven), Some(vec![0, 0, 1]));
    let narrow = [candidate(0, 0, 1), candidate(1, 0, 100), candidate(2, 0, 0)];
    assert_eq!(loads(9, 1, &narrow), Some(vec![1, 8, 0]));
    assert_eq!(loads(2, 2, &narrow), None);
    assert_eq!(loads(1, 4, &even), None);
    assert_eq!(loads(1, 0, &even), None);
    assert_eq!(loads(1, 1, &[]), None);
    assert_eq!(loads(0, 1, &even), Some(vec![0, 0, 0]));
}
