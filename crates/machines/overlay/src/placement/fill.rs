//! Chooses nodes for missing replicas.

use alloc::vec::Vec;
use core::cmp::Reverse;

use model::NodeId;

use super::layout::{Layout, Spot};
use crate::{distance, hash};

impl Layout {
    /// Adds the missing replicas of every partition that has a leader. Returns `None` if the nodes lack room.
    pub(super) fn fill(&mut self, keys: &[u64]) -> Option<()> {
        let mut filling = Filling::new(self, keys);
        for partition in 0..filling.layout.partitions() {
            while filling.lacks(partition) {
                filling.add(partition)?;
            }
        }
        Some(())
    }

    /// Balances the load: exactly where only planned replicas must move, and within the slack where existing ones must.
    pub(super) fn even_out(&mut self) {
        while self.hand_on(0, |node| node.load > node.most, Spot::takes) {}
        while self.hand_on(0, |node| node.load > node.least, Spot::lacks) {}
        let too_full = |node: &Spot| node.load > node.most + node.slack;
        while self.hand_on(usize::MAX, too_full, Spot::takes) {}
        while self.hand_on(usize::MAX, |node| node.load > node.least, Spot::lacks_much) {}
    }

    /// Cancels moves of existing replicas where moving planned replicas can restore the balance instead.
    pub(super) fn stay_put(&mut self) {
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
        let (Some(from), Some(to)) = (self.nodes.get(new), self.nodes.get(left)) else {
            return false;
        };
        let (id, lacks) = (from.id, from.lacks_much());
        if !lacks && to.load <= to.most + to.slack {
            return true;
        }
        let makes_up = |node: &Spot| {
            if lacks {
                node.id == id
            } else {
                node.tolerates()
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

/// The state of one [`Layout::fill`] run.
struct Filling<'a> {
    layout: &'a mut Layout,
    /// The hash of each partition.
    keys: &'a [u64],
    /// Each node's load at the start of the run.
    began: Vec<usize>,
    done: usize,
    missing: usize,
    /// True once a chain search has failed for lack of room. Further searches are skipped, because they would be slow.
    cramped: bool,
}

impl<'a> Filling<'a> {
    fn new(layout: &'a mut Layout, keys: &'a [u64]) -> Self {
        let with_home = (0..layout.partitions()).map(|at| layout.replicas(at).len());
        let with_home = with_home.filter(|copies| *copies > 0);
        let missing = with_home.map(|copies| layout.copies.saturating_sub(copies));
        Self {
            began: layout.nodes.iter().map(|node| node.load).collect(),
            done: 0,
            missing: missing.sum(),
            cramped: false,
            keys,
            layout,
        }
    }

    fn lacks(&self, partition: usize) -> bool {
        let copies = self.layout.replicas(partition).len();
        copies > 0 && copies < self.layout.copies
    }

    /// Places one replica. Tries in order: a node below its share, a free chain to such a node, a node within its
    /// slack, any chain to such a node, and finally any node with room.
    fn add(&mut self, partition: usize) -> Option<()> {
        let apart = |layout: &Layout, node| layout.may_add(partition, node);
        let anywhere = |layout: &Layout, node| !layout.replicas(partition).contains(&node);
        let node = self
            .best(partition, apart, Spot::takes)
            .or_else(|| self.relieve(partition, 0, Spot::takes))
            .or_else(|| self.best(partition, apart, Spot::tolerates))
            .or_else(|| self.relieve(partition, usize::MAX, Spot::tolerates))
            .or_else(|| self.best(partition, apart, Spot::has_room))
            .or_else(|| self.best(partition, anywhere, Spot::has_room))
            .or_else(|| self.relieved(anywhere, usize::MAX, Spot::has_room))?;
        self.layout.add(partition, node);
        self.done += 1;
        Some(())
    }

    /// Returns the best node for the partition among those that pass `allowed` and `fit`.
    fn best(
        &self,
        partition: usize,
        allowed: impl Fn(&Layout, usize) -> bool,
        fit: impl Fn(&Spot) -> bool,
    ) -> Option<usize> {
        let key = *self.keys.get(partition)?;
        let home = *self.layout.replicas(partition).first()?;
        let home = self.layout.nodes.get(home)?.id;
        let near = self.near(home);
        let mean = self.layout.mean();
        let nodes = self.layout.nodes.iter().zip(&self.began).enumerate();
        let fit = nodes.filter(|(at, (node, _))| fit(node) && allowed(self.layout, *at));
        let best = fit.min_by_key(|(_, (node, began))| {
            (
                self.stray(node, **began),
                stray_of_all(node, self.layout.mean_in_rack(node)),
                stray_of_all(node, mean),
                !node.lacks(),
                distance(home, node.id).max(near),
                Reverse(hash::affinity(key, node.id)),
            )
        });
        best.map(|(at, _)| at)
    }

    /// Returns the smallest distance from `leader` that includes as many other nodes as there are replicas. Nodes
    /// within it rank equally. Otherwise two nodes far from the rest would share all their partitions, and neither
    /// could take over replicas from the other.
    fn near(&self, home: NodeId) -> u32 {
        let others = self.layout.nodes.iter().filter(|node| node.id != home);
        let mut distances: Vec<_> = others.map(|node| distance(home, node.id)).collect();
        let last = self.layout.copies.min(distances.len()).checked_sub(1);
        last.map_or(0, |last| *distances.select_nth_unstable(last).1)
    }

    /// Makes room on a full but eligible node by moving one of its other replicas away, and returns that node.
    fn relieve(
        &mut self,
        partition: usize,
        budget: usize,
        ends: impl Fn(&Spot) -> bool,
    ) -> Option<usize> {
        if self.cramped {
            return None;
        }
        let apart = |layout: &Layout, node| layout.may_add(partition, node);
        let node = self.relieved(apart, budget, ends);
        self.cramped = node.is_none() && budget > 0;
        node
    }

    fn relieved(
        &mut self,
        allowed: impl Fn(&Layout, usize) -> bool,
        budget: usize,
        ends: impl Fn(&Spot) -> bool,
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

    /// Ranks a node by how far it is ahead of schedule, so that all nodes reach their share at about the same time. A
    /// remote node that fell behind could not catch up at the end, because it can hold each partition only once.
    fn stray(&self, node: &Spot, began: usize) -> usize {
        let gets = node.least.saturating_sub(began);
        let by_now = began + gets.saturating_mul(self.done) / self.missing.max(1);
        stray(node.load, by_now, 1 + node.least / 16)
    }
}

/// Ranks a node by its total load, including other topics, relative to `mean`.
fn stray_of_all(node: &Spot, mean: usize) -> usize {
    stray(
        node.elsewhere.saturating_add(node.load),
        mean,
        1 + mean / 32,
    )
}

/// Returns 0 for a load below the target, 1 for a load within `slack` of it, and more for a load above it.
const fn stray(load: usize, should_be: usize, slack: usize) -> usize {
    if load + slack < should_be {
        return 0;
    }
    1 + load.saturating_sub(should_be + slack)
}
