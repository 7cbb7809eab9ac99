//! Computes each node's target number of replicas.

use alloc::vec::Vec;

/// A node's share (its target number of replicas), rounded down and up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ShareRange {
    pub(super) least: usize,
    pub(super) most: usize,
}

/// Returns the per-node share for each rack, given the racks' `sizes`, when replicas span as many racks as possible.
///
/// All nodes get the same share, the *level*, unless the rack constraints prevent it. There are two constraints for
/// each partition. A rack holds at most the replicas that remain after every other rack has received one. If there are
/// no more racks than replicas, each rack holds at least one. So nodes in a small rack may get more than the level, and
/// nodes in a large rack less.
///
/// No share grows when a node joins, and none shrinks when a node leaves. So balancing never has to move a replica
/// between two remaining nodes.
pub(super) fn spans(sizes: &[usize], partitions: usize, copies: usize) -> Vec<ShareRange> {
    let racks = sizes.iter().filter(|size| **size > 0).count();
    let limits = sizes.iter().map(|nodes| RackLimits {
        nodes: *nodes,
        lowest: partitions.saturating_mul(usize::from(racks <= copies && *nodes > 0)),
        highest: partitions.saturating_mul((copies.saturating_sub(racks) + 1).min(*nodes)),
    });
    let limits: Vec<_> = limits.collect();
    let copies = partitions.saturating_mul(copies);
    let level = level(&limits, partitions, copies);
    let above = level + usize::from(taken(&limits, level) < copies);
    let spans = limits.iter().map(|rack| ShareRange {
        least: rack.at(level) / rack.nodes.max(1),
        most: rack.at(above).div_ceil(rack.nodes.max(1)),
    });
    spans.collect()
}

/// The bounds on the total number of replicas in one rack.
#[derive(Debug, Clone, Copy)]
struct RackLimits {
    nodes: usize,
    lowest: usize,
    highest: usize,
}

impl RackLimits {
    /// Returns the rack's total if each node has `level` replicas, clamped to the bounds.
    fn at(self, level: usize) -> usize {
        let wanted = self.nodes.saturating_mul(level);
        wanted.max(self.lowest).min(self.highest)
    }
}

/// Returns the highest level that needs at most `copies` replicas in total.
fn level(racks: &[RackLimits], partitions: usize, copies: usize) -> usize {
    let mut low = 0;
    let mut high = partitions;
    while low < high {
        let middle = high - (high - low) / 2;
        if taken(racks, middle) <= copies {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    low
}

fn taken(racks: &[RackLimits], level: usize) -> usize {
    let taken = racks.iter().map(|rack| rack.at(level));
    taken.fold(0, usize::saturating_add)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::{ShareRange, spans};

    #[test]
    fn shares_are_equal_as_far_as_racks_allow() {
        type Row<'a> = (&'a [usize], usize, usize, &'a [(usize, usize)]);
        let cases: &[Row<'_>] = &[
            // Rack sizes, partitions, replication factor, and the expected per-node share in each rack.
            (&[1, 1, 1], 10, 1, &[(3, 4), (3, 4), (3, 4)]),
            (&[1, 1, 1], 9, 1, &[(3, 3), (3, 3), (3, 3)]),
            (&[4, 4, 4, 4], 16, 3, &[(3, 3); 4]),
            // Each rack gets one replica of each partition, regardless of its size.
            (&[1, 2, 5], 10, 3, &[(10, 10), (5, 5), (2, 2)]),
            // The large rack cannot hold more than one replica of each partition.
            (
                &[1, 1, 1, 10],
                30,
                3,
                &[(20, 20), (20, 20), (20, 20), (3, 3)],
            ),
            // One replica goes to the small rack, and two to the large rack.
            (&[1, 10], 10, 3, &[(10, 10), (2, 2)]),
            (&[5, 0, 5], 10, 2, &[(2, 2), (0, 0), (2, 2)]),
            (&[3], 5, 2, &[(3, 4)]),
            (&[], 5, 2, &[]),
        ];
        for (sizes, partitions, copies, expected) in cases {
            let shares = spans(sizes, *partitions, *copies);
            let expected = expected.iter().map(|(least, most)| ShareRange {
                least: *least,
                most: *most,
            });
            assert_eq!(shares, expected.collect::<Vec<_>>(), "{sizes:?}");
        }
    }

    /// Adds a node to each rack in turn, and to a new rack.
    #[test]
    fn shares_never_grow_when_a_node_joins() {
        let mut sizes = Vec::new();
        for_all_sizes(&mut sizes, &mut |sizes| {
            for copies in 1..=sizes.iter().sum::<usize>().min(5) {
                check_growth(sizes, copies);
            }
        });
    }

    /// Calls `check` for all clusters of up to four racks with up to six nodes each.
    fn for_all_sizes(sizes: &mut Vec<usize>, check: &mut impl FnMut(&[usize])) {
        check(sizes);
        if sizes.len() < 4 {
            for nodes in 1..=6 {
                sizes.push(nodes);
                for_all_sizes(sizes, check);
                sizes.pop();
            }
        }
    }

    fn check_growth(sizes: &[usize], copies: usize) {
        const PARTITIONS: usize = 5_040;
        let before = spans(sizes, PARTITIONS, copies);
        let total = |spans: &[ShareRange], of: fn(&ShareRange) -> usize| {
            let shares = spans
                .iter()
                .zip(sizes)
                .map(|(span, nodes)| of(span) * nodes);
            shares.sum::<usize>()
        };
        assert!(total(&before, |span| span.least) <= PARTITIONS * copies);
        assert!(total(&before, |span| span.most) >= PARTITIONS * copies);
        for at in 0..=sizes.len() {
            let mut more = sizes.to_vec();
            match more.get_mut(at) {
                Some(nodes) => *nodes += 1,
                None => more.push(1),
            }
            let after = spans(&more, PARTITIONS, copies);
            for (before, after) in before.iter().zip(&after) {
                let grew = after.least > before.least || after.most > before.most;
                assert!(!grew, "{sizes:?} and one in {at}, {copies} replicas");
            }
        }
    }
}
