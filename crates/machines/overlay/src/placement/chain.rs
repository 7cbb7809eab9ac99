//! Balances replicas with chains of moves.
//!
//! A replica cannot always move directly from an overloaded node to an underloaded one, because the target or its rack
//! may already hold that partition. It can then move to a third node, which passes on a replica of another partition.
//! Such chains are the augmenting paths of weighted matroid intersection: a partition's valid replica sets are the
//! bases of a matroid, and the shortest of the cheapest chains keeps every set a base. So if a layout with exact shares
//! exists, chains reach it.
//!
//! Moving an existing replica costs 1. Moving a planned replica is free, because it does not exist yet and is simply
//! created elsewhere.

#![expect(
    clippy::indexing_slicing,
    reason = "node indices come from the layout, and the lists have one entry per node"
)]

use alloc::vec;
use alloc::vec::Vec;

use super::layout::{Layout, NodeLoad};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Step {
    partition: usize,
    pub(super) from: usize,
    to: usize,
}

impl Layout {
    /// Takes one replica off a node that matches `from`, and adds one to a node that matches `to`, by the cheapest
    /// chain of moves. Returns false if no chain moves at most `budget` existing replicas.
    pub(super) fn shift_load(
        &mut self,
        budget: usize,
        from: impl Fn(&NodeLoad) -> bool,
        to: impl Fn(&NodeLoad) -> bool,
    ) -> bool {
        let chain = self.cheapest_chain(&self.nodes_where(from), budget, to);
        chain.is_some_and(|steps| self.follow(&steps))
    }

    /// Returns the cheapest chain that removes one replica from a node in `starts` and adds one to a node that matches
    /// `ends`.
    pub(super) fn cheapest_chain(
        &self,
        starts: &[usize],
        budget: usize,
        ends: impl Fn(&NodeLoad) -> bool,
    ) -> Option<Vec<Step>> {
        if !self.nodes.iter().any(&ends) {
            return None;
        }
        let mut search = PathSearch::new(self.nodes.len(), starts);
        while let Some(node) = search.nearest() {
            if search.reached[node].by.is_some() && ends(&self.nodes[node]) {
                return Some(search.steps_to(node));
            }
            search.expand(self, node, budget);
        }
        None
    }

    /// Applies all steps atomically. If one cannot be applied, applies none and returns false. Two steps for the same
    /// partition could conflict, but never do in a shortest chain.
    pub(super) fn follow(&mut self, steps: &[Step]) -> bool {
        for (at, step) in steps.iter().enumerate() {
            if !self.may_replace(step.partition, step.from, step.to) {
                self.undo(&steps[..at]);
                return false;
            }
            self.replace(step.partition, step.from, step.to);
        }
        true
    }

    pub(super) fn undo(&mut self, steps: &[Step]) {
        for step in steps.iter().rev() {
            self.replace(step.partition, step.to, step.from);
        }
    }
}

struct PathSearch {
    reached: Vec<BestPath>,
}

/// The best known path to a node.
#[derive(Debug, Clone, Copy)]
struct BestPath {
    /// The path's cost and number of steps.
    at: (usize, usize),
    /// The last step, or `None` for a start node.
    by: Option<Step>,
    done: bool,
}

impl PathSearch {
    fn new(nodes: usize, starts: &[usize]) -> Self {
        let far = BestPath {
            at: (usize::MAX, usize::MAX),
            by: None,
            done: false,
        };
        let mut reached = vec![far; nodes];
        for start in starts {
            reached[*start].at = (0, 0);
        }
        Self { reached }
    }

    fn nearest(&self) -> Option<usize> {
        let nodes = self.reached.iter().enumerate();
        let open = nodes.filter(|(_, node)| !node.done && node.at.0 < usize::MAX);
        open.min_by_key(|(_, node)| node.at).map(|(at, _)| at)
    }

    /// Relaxes the edges to all nodes that can accept a replica from `from`, as in Dijkstra's algorithm. Tries the
    /// moves of planned replicas first, because they cost nothing.
    fn expand(&mut self, layout: &Layout, from: usize, budget: usize) {
        self.reached[from].done = true;
        let (cost, steps) = self.reached[from].at;

        for price in 0..=1.min(budget - cost) {
            let at = (cost + price, steps + 1);
            let mut farther: Vec<_> = (0..self.reached.len())
                .filter(|node| self.reached[*node].at > at)
                .collect();

            for partition in layout.movable(from, price == 0) {
                if farther.is_empty() {
                    break;
                }

                farther.retain(|to| {
                    let may = layout.may_replace(partition, from, *to);
                    if may {
                        let to = *to;
                        let by = Some(Step {
                            partition,
                            from,
                            to,
                        });
                        self.reached[to] = BestPath {
                            at,
                            by,
                            done: false,
                        };
                    }
                    !may
                });
            }
        }
    }

    fn steps_to(&self, end: usize) -> Vec<Step> {
        let last = self.reached[end].by;
        let steps = core::iter::successors(last, |step| self.reached[step.from].by);
        let mut steps: Vec<_> = steps.collect();
        steps.reverse();
        steps
    }
}
