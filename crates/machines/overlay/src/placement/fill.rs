//! Chooses nodes for missing replicas.

use alloc::vec::Vec;
use core::cmp::Reverse;

use model::NodeId;

use super::layout::{Layout, NodeLoad};
use crate::{distance, hash};

impl Layout {
    /// Adds the missing replicas of every partition that has a leader. Returns `None` if the nodes lack room.
    pub(super) fn fill(&mut self, keys: &[u64]) -> Option<()> {
        let mut filling = ReplicaAssigner::new(self, keys);
        for partition in 0..filling.layout.partitions() {
            while filling.lacks(partition) {
                filling.add(partition)?;
            }
        }
        Some(())
    }

    /// Balances the load. Planned replicas, which have no data yet, move until every node has its exact share. Existing
    /// replicas move only if a node is further from its share than [`NodeLoad::slack`].
    pub(super) fn even_out(&mut self) {
        while self.shift_load(0, |node| node.load > node.most, NodeLoad::fits_share) {}
        while self.shift_load(0, |node| node.load > node.least, NodeLoad::lacks) {}
        let too_full = |node: &NodeLoad| node.load > node.most + node.slack;
        while self.shift_load(usize::MAX, too_full, NodeLoad::fits_share) {}
        while self.shift_load(
            usize::MAX,
            |node| node.load > node.least,
            NodeLoad::is_far_below_share,
        ) {}
    }

    /// Cancels moves of existing replicas where moving planned replicas can restore the balance instead.
    pub(super) fn cancel_avoidable_moves(&mut self) {
        for partition in 0..self.partitions() {
            while let Some((new, left)) = self.avoidable(partition) {
                if !self.keep(partition, new, left) {
                    break;
                }
            }
        }
    }

    /// Tries to keep a replica on node `left` instead of moving it to node `new`. Returns true on success.
    fn keep(&mut self, partition: usize, new: usize, left: usize) -> bool {
        self.replace(partition, new, left);
        let Some(from) = self.nodes.get(new) else {
            return false;
        };
        let Some(to) = self.nodes.get(left) else {
            return false;
        };

        let id = from.id;
        let lacks = from.is_far_below_share();
        if !lacks && to.load <= to.most + to.slack {
            return true;
        }

        // Try to restore the balance with moves that cost nothing, and undo the replacement if there are none.
        let makes_up = |node: &NodeLoad| {
            if lacks {
                node.id == id
            } else {
                node.fits_slack()
            }
        };
        let steps = self.cheapest_chain(&[left], 0, makes_up);
        let made_up = steps.is_some_and(|steps| self.follow(&steps));

        if !made_up {
            self.replace(partition, left, new);
        }
        made_up
    }
}

struct ReplicaAssigner<'a> {
    layout: &'a mut Layout,
    /// The hash of each partition.
    keys: &'a [u64],
    /// Each node's load before this assigner placed any replica.
    began: Vec<usize>,
    done: usize,
    missing: usize,
    /// True once a search for a chain of moves has failed despite an unlimited budget. `relieve` then skips further
    /// searches, because they would be slow.
    is_out_of_room: bool,
}

impl<'a> ReplicaAssigner<'a> {
    fn new(layout: &'a mut Layout, keys: &'a [u64]) -> Self {
        let with_leader = (0..layout.partitions()).map(|at| layout.replicas(at).len());
        let with_leader = with_leader.filter(|copies| *copies > 0);
        let missing = with_leader.map(|copies| layout.copies.saturating_sub(copies));
        Self {
            began: layout.nodes.iter().map(|node| node.load).collect(),
            done: 0,
            missing: missing.sum(),
            is_out_of_room: false,
            keys,
            layout,
        }
    }

    fn lacks(&self, partition: usize) -> bool {
        let copies = self.layout.replicas(partition).len();
        copies > 0 && copies < self.layout.copies
    }

    /// Places one replica. Tries, in order: a node below its share, a zero-cost chain of moves to such a node, a node
    /// within its slack, any chain to such a node, and any node with room.
    ///
    /// As a last resort, it gives up the rack spread.
    fn add(&mut self, partition: usize) -> Option<()> {
        let apart = |layout: &Layout, node| layout.may_add(partition, node);
        let anywhere = |layout: &Layout, node| !layout.replicas(partition).contains(&node);
        let node = self
            .best(partition, apart, NodeLoad::fits_share)
            .or_else(|| self.relieve(partition, 0, NodeLoad::fits_share))
            .or_else(|| self.best(partition, apart, NodeLoad::fits_slack))
            .or_else(|| self.relieve(partition, usize::MAX, NodeLoad::fits_slack))
            .or_else(|| self.best(partition, apart, NodeLoad::has_room))
            .or_else(|| self.best(partition, anywhere, NodeLoad::has_room))
            .or_else(|| self.relieved(anywhere, usize::MAX, NodeLoad::has_room))?;
        self.layout.add(partition, node);
        self.done += 1;
        Some(())
    }

    fn best(
        &self,
        partition: usize,
        allowed: impl Fn(&Layout, usize) -> bool,
        fit: impl Fn(&NodeLoad) -> bool,
    ) -> Option<usize> {
        let key = *self.keys.get(partition)?;
        let leader = *self.layout.replicas(partition).first()?;
        let leader = self.layout.nodes.get(leader)?.id;
        let near = self.near(leader);
        let mean = self.layout.mean();
        let nodes = self.layout.nodes.iter().zip(&self.began).enumerate();
        let fit = nodes.filter(|(at, (node, _))| fit(node) && allowed(self.layout, *at));
        let best = fit.min_by_key(|(_, (node, began))| {
            (
                self.load_rank(node, **began),
                total_load_rank(node, self.layout.mean_in_rack(node)),
                total_load_rank(node, mean),
                !node.lacks(),
                distance(leader, node.id).max(near),
                Reverse(hash::affinity(key, node.id)),
            )
        });
        best.map(|(at, _)| at)
    }

    /// Returns the smallest Hamming distance from `leader` within which there are at least `copies` other nodes.
    ///
    /// All nodes within that distance rank equally as followers. Otherwise two nodes far from the rest would share all
    /// their partitions, and neither could take over replicas from the other.
    fn near(&self, leader: NodeId) -> u32 {
        let others = self.layout.nodes.iter().filter(|node| node.id != leader);
        let mut distances: Vec<_> = others.map(|node| distance(leader, node.id)).collect();
        let last = self.layout.copies.min(distances.len()).checked_sub(1);
        last.map_or(0, |last| *distances.select_nth_unstable(last).1)
    }

    /// Makes room for a replica of `partition` on a node that is full but in a suitable rack, by moving another replica
    /// off it. Returns that node.
    fn relieve(
        &mut self,
        partition: usize,
        budget: usize,
        ends: impl Fn(&NodeLoad) -> bool,
    ) -> Option<usize> {
        if self.is_out_of_room {
            return None;
        }
        let apart = |layout: &Layout, node| layout.may_add(partition, node);
        let node = self.relieved(apart, budget, ends);
        self.is_out_of_room = node.is_none() && budget > 0;
        node
    }

    fn relieved(
        &mut self,
        allowed: impl Fn(&Layout, usize) -> bool,
        budget: usize,
        ends: impl Fn(&NodeLoad) -> bool,
    ) -> Option<usize> {
        let nodes = 0..self.layout.nodes.len();
        let starts: Vec<_> = nodes.filter(|node| allowed(self.layout, *node)).collect();
        let steps = self.layout.cheapest_chain(&starts, budget, ends)?;
        let node = steps.first()?.from;
        if !self.layout.follow(&steps) {
            return None;
        }
        if !allowed(self.layout, node) {
            self.layout.undo(&steps);
            return None;
        }
        Some(node)
    }

    /// Ranks a node by how far its load is ahead of an even fill rate, so that all nodes reach their share together. A
    /// node that fell behind could not catch up at the end, because it can hold each partition only once.
    fn load_rank(&self, node: &NodeLoad, began: usize) -> usize {
        let gets = node.least.saturating_sub(began);
        let by_now = began + gets.saturating_mul(self.done) / self.missing.max(1);
        load_rank(node.load, by_now, 1 + node.least / 16)
    }
}

/// Ranks a node by its total load, including other topics, relative to `mean`.
fn total_load_rank(node: &NodeLoad, mean: usize) -> usize {
    load_rank(
        node.elsewhere.saturating_add(node.load),
        mean,
        1 + mean / 32,
    )
}

/// Returns 0 for a load more than `slack` below `should_be`, 1 for a load within `slack` of it, and one more for each
/// replica above that.
const fn load_rank(load: usize, should_be: usize, slack: usize) -> usize {
    if load + slack < should_be {
        return 0;
    }
    1 + load.saturating_sub(should_be + slack)
}
