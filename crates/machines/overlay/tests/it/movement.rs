//! Data movement and balance when nodes join or leave.

use std::fmt::Write as _;

use expect_test::expect;
use model::NodeId;
use overlay::placement::{PlacementNode, plan};
use proptest::prelude::*;
use sorted::SortedSet;

use crate::clusters::{
    ALL_RACKS, FOUR, NO_RACKS, PARTITIONS, Placed, Racks, Random, assert_spread, members, shares,
};

pub(crate) struct Cost {
    /// The number of replicas created on a new node.
    pub(crate) copied: usize,
    /// The lower bound for `copied`: the joining node's share, or the leaving node's replicas. Racks of unequal size
    /// can force more.
    fair: usize,
    pub(crate) after: Placed,
}

pub(crate) fn change(
    before: &Placed,
    copies: usize,
    then: &[PlacementNode<'_>],
    now: &[PlacementNode<'_>],
) -> Cost {
    let mut partitions = before.partitions.clone();
    partitions.sort_unstable();
    let mut copied = 0;
    for moved in plan(&partitions, copies, now) {
        let at = partitions
            .binary_search_by_key(&moved.partition, |(id, _)| *id)
            .unwrap();
        let new = moved
            .replicas
            .iter()
            .filter(|id| !partitions[at].1.contains(id));
        copied += new.count();
        partitions[at].1 = moved.replicas;
    }
    let mut after = Placed::default();
    for (id, replicas) in partitions {
        after.push(id, replicas);
    }
    let gone = then.iter().filter(|member| !now.contains(member));
    let gone: usize = gone
        .map(|member| before.holds.get(&member.id).copied().unwrap_or_default())
        .sum();
    let shares = shares(now, before.partitions.len(), copies);
    let came = now.iter().filter(|member| !then.contains(member));
    let came: f64 = came.map(|member| shares[&member.id]).sum();
    Cost {
        copied,
        fair: gone + came.ceil() as usize,
        after,
    }
}

/// The worst values observed, in thousandths.
#[derive(Debug, Default)]
struct Worst {
    /// Replicas moved, relative to the lower bound.
    moved: usize,
    /// The largest deviation of a node's leaderships from the mean.
    leaders: usize,
    /// The largest deviation of a node's replicas from its share.
    replicas: usize,
}

impl Worst {
    fn assert_little(&self) {
        let little = self.moved <= 1_100 && self.leaders <= 150 && self.replicas <= 150;
        assert!(little, "{self:?}");
    }

    fn note(&mut self, cost: &Cost, copies: usize, now: &[PlacementNode<'_>]) {
        let after = &cost.after;
        let off = after.replica_imbalance(now, copies);
        self.moved = self.moved.max(cost.copied * 1_000 / cost.fair);
        self.leaders = self.leaders.max(after.leader_imbalance(now));
        self.replicas = self.replicas.max(off);
    }
}

/// Grows the cluster from `from` to `to` nodes one at a time, then shrinks it back in random order.
fn up_and_down(from: usize, to: usize, partitions: u32, copies: usize, racks: Racks) -> Worst {
    let mut numbers = Random::new(copies as u64);
    let all = members(&numbers.ids(to), racks);
    let mut now = all[..from].to_vec();
    let mut placed = Placed::of(numbers.topic(), partitions, copies, &now);
    let mut worst = Worst::default();
    for step in 0..2 * (to - from) {
        let then = now.clone();
        if step < to - from {
            now.push(all[from + step]);
        } else {
            now.remove(numbers.below(now.len() as u64) as usize);
        }
        let cost = change(&placed, copies, &then, &now);
        assert_spread(&cost.after, &now, copies, "after a change");
        worst.note(&cost, copies, &now);
        placed = cost.after;
    }
    worst
}

#[test]
fn unreplicated_partitions_move_minimally() {
    let worst = up_and_down(1, 64, PARTITIONS, 1, NO_RACKS);
    worst.assert_little();
    expect!["Worst { moved: 1000, leaders: 0, replicas: 0 }"].assert_eq(&format!("{worst:?}"));
}

fn table(partitions: u32, copies: usize, to: usize) -> String {
    let mut table = String::new();
    for (name, racks) in ALL_RACKS {
        let worst = up_and_down(copies, to, partitions, copies, racks);
        worst.assert_little();
        writeln!(table, "{name}: {worst:?}").unwrap();
    }
    table
}

#[test]
fn two_replicas_move_little() {
    expect![[r#"
        no racks: Worst { moved: 1000, leaders: 0, replicas: 0 }
        two: Worst { moved: 1000, leaders: 0, replicas: 0 }
        three: Worst { moved: 1000, leaders: 0, replicas: 80 }
        four: Worst { moved: 1000, leaders: 0, replicas: 0 }
        one two many: Worst { moved: 1000, leaders: 0, replicas: 0 }
        ones and many: Worst { moved: 1000, leaders: 0, replicas: 0 }
        doubling: Worst { moved: 1000, leaders: 0, replicas: 113 }
        some in none: Worst { moved: 1000, leaders: 0, replicas: 106 }
    "#]]
    .assert_eq(&table(600, 2, 24));
}

#[test]
fn three_replicas_move_little() {
    expect![[r#"
        no racks: Worst { moved: 1000, leaders: 0, replicas: 0 }
        two: Worst { moved: 1000, leaders: 0, replicas: 115 }
        three: Worst { moved: 1000, leaders: 0, replicas: 0 }
        four: Worst { moved: 1000, leaders: 0, replicas: 109 }
        one two many: Worst { moved: 1000, leaders: 0, replicas: 0 }
        ones and many: Worst { moved: 1000, leaders: 0, replicas: 0 }
        doubling: Worst { moved: 1000, leaders: 0, replicas: 21 }
        some in none: Worst { moved: 1000, leaders: 0, replicas: 82 }
    "#]]
    .assert_eq(&table(1_000, 3, 64));
}

#[test]
fn five_replicas_move_little() {
    expect![[r#"
        no racks: Worst { moved: 1000, leaders: 0, replicas: 0 }
        two: Worst { moved: 1000, leaders: 0, replicas: 0 }
        three: Worst { moved: 1000, leaders: 0, replicas: 74 }
        four: Worst { moved: 1000, leaders: 0, replicas: 124 }
        one two many: Worst { moved: 1000, leaders: 0, replicas: 0 }
        ones and many: Worst { moved: 1000, leaders: 0, replicas: 0 }
        doubling: Worst { moved: 1006, leaders: 0, replicas: 19 }
        some in none: Worst { moved: 1000, leaders: 0, replicas: 5 }
    "#]]
    .assert_eq(&table(600, 5, 24));
}

/// Adds or removes one node right after placing 10,000 partitions.
#[test]
fn replicas_of_ten_thousand_partitions_move_little() {
    let mut worst = Worst::default();
    for (nodes, racks) in [(5, NO_RACKS), (16, FOUR), (40, FOUR), (63, NO_RACKS)] {
        let mut numbers = Random::new(nodes as u64);
        let all = members(&numbers.ids(nodes + 1), racks);
        let placed = Placed::of(numbers.topic(), PARTITIONS, 3, &all[..nodes]);
        for now in [&all[..], &all[1..nodes]] {
            let cost = change(&placed, 3, &all[..nodes], now);
            worst.note(&cost, 3, now);
        }
    }
    worst.assert_little();
    expect!["Worst { moved: 1000, leaders: 0, replicas: 24 }"].assert_eq(&format!("{worst:?}"));
}

/// Adds and removes every node of every subset of eight ids.
#[test]
fn few_replicas_move_in_every_small_cluster() {
    for taken in 1..256_u32 {
        let ids = (0..8).filter(|bit| taken & 1 << bit != 0).map(NodeId);
        let all = members(&ids.collect::<Vec<_>>(), NO_RACKS);
        for (left_out, copies) in (0..all.len()).flat_map(|at| [(at, 1), (at, 2), (at, 3)]) {
            let mut fewer = all.clone();
            fewer.remove(left_out);
            if fewer.len() < copies {
                continue;
            }
            for (then, now) in [(&all, &fewer), (&fewer, &all)] {
                let placed = Placed::of(Random::new(taken.into()).topic(), 24, copies, then);
                let cost = change(&placed, copies, then, now);
                assert_spread(&cost.after, now, copies, "small");
                let copied = cost.copied;
                let fair = cost.fair;
                assert!(
                    copied * 10 <= fair * 11 + 10,
                    "{copied}, {fair}: {then:?}, {now:?}"
                );
            }
        }
    }
}

proptest! {
    #[test]
    fn a_plan_gives_every_partition_its_replicas_in_one_step(
        seed in 0..10_000u64,
        before in 1..20usize,
        after in 0..20usize,
        copies in 1..4usize,
        racks in 0..ALL_RACKS.len(),
    ) {
        let mut numbers = Random::new(seed);
        let all = members(&numbers.ids(24), ALL_RACKS[racks].1);
        let then = &all[..before.max(copies)];
        let now = &all[24 - after..];
        let placed = Placed::of(numbers.topic(), 200, copies, then);
        let cost = change(&placed, copies, then, now);
        let there: SortedSet<NodeId> = now.iter().map(|member| member.id).collect();
        for (_, replicas) in &cost.after.partitions {
            prop_assert_eq!(replicas.len(), copies.min(after));
            prop_assert_eq!(SortedSet::from_iter(replicas).len(), replicas.len());
            prop_assert!(replicas.iter().all(|id| there.contains(id)));
        }
        prop_assert!(plan(&cost.after.partitions, copies, now).is_empty());
    }
}
