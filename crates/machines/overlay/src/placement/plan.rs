//! Plans replica moves after nodes join or leave.

use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Reverse;

use model::{NodeId, PartitionId, TopicId};
use sorted::{Order as _, SortedMap};

use super::layout::{Layout, NodeLoad};
use super::leader::LeaderPicker;
use super::{Candidate, PlacementNode, leads};
use crate::hash;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaMove {
    pub partition: PartitionId,
    /// The new replicas, preferred leader first.
    pub replicas: Vec<NodeId>,
}

/// Returns a small set of moves that gives every partition `copies` replicas on `members`, with maximum rack spread and
/// roughly even load. `present` lists the current replicas, preferred leader first. Replicas on non-members count as
/// lost.
///
/// An existing replica moves only if a member is empty, or if the load of the replica's node or of a node in another
/// rack deviates from its share by more than an eighth. Each topic's preferred leaders are then balanced, which moves
/// no data. With fewer than `copies` members, partitions get one replica per member.
pub fn plan(
    present: &[(PartitionId, Vec<NodeId>)],
    copies: usize,
    members: &[PlacementNode<'_>],
) -> Vec<ReplicaMove> {
    let mut members = members.to_vec();
    members.order_by_key(|member| member.id);
    members.dedup_by_key(|member| member.id);
    let copies = copies.min(members.len());
    if copies == 0 {
        return lost(present);
    }
    let mut plan = MovePlanner::new(present, copies, &members);
    plan.pick_leaders(&members);
    // This cannot fail: room is unlimited, and there are at least `copies` members.
    let _filled = plan.layout.fill(&plan.keys);
    plan.spread_out();
    plan.take_shares();
    plan.layout.even_out();
    plan.layout.cancel_avoidable_moves();
    leads::even_out(&mut plan.layout, &by_topic(present));
    plan.moves(present)
}

fn by_topic(present: &[(PartitionId, Vec<NodeId>)]) -> Vec<Vec<usize>> {
    let mut topics: SortedMap<TopicId, Vec<usize>> = SortedMap::new();
    for (at, (id, _)) in present.iter().enumerate() {
        topics.entry(id.topic).or_default().push(at);
    }
    topics.into_values().collect()
}

fn lost(present: &[(PartitionId, Vec<NodeId>)]) -> Vec<ReplicaMove> {
    let lost = present.iter().filter(|(_, replicas)| !replicas.is_empty());
    lost.map(|(partition, _)| ReplicaMove {
        partition: *partition,
        replicas: Vec::new(),
    })
    .collect()
}

struct MovePlanner {
    layout: Layout,
    /// The hash of each partition.
    keys: Vec<u64>,
}

impl MovePlanner {
    fn new(
        present: &[(PartitionId, Vec<NodeId>)],
        copies: usize,
        members: &[PlacementNode<'_>],
    ) -> Self {
        let candidates: Vec<_> = members.iter().map(|member| idle(*member)).collect();
        let places: SortedMap<_, _> = members.iter().map(|member| member.id).zip(0..).collect();
        let mut layout = Layout::new(&candidates, present.len(), copies);
        for (partition, (_, replicas)) in present.iter().enumerate() {
            for node in replicas.iter().filter_map(|id| places.get(id)) {
                let left = layout.replicas(partition);
                if left.len() < copies && !left.contains(node) {
                    layout.add(partition, *node);
                }
            }
        }
        layout.mark_present();
        let keys = present.iter().map(|(id, _)| hash::of_partition(*id));
        Self {
            keys: keys.collect(),
            layout,
        }
    }

    /// Picks a leader for each partition that has lost all replicas.
    fn pick_leaders(&mut self, members: &[PlacementNode<'_>]) {
        let partitions = 0..self.layout.partitions();
        let lost = partitions.filter(|at| self.layout.replicas(*at).is_empty());
        let lost: Vec<_> = lost.collect();
        let leads = self.leads();
        let candidates = members.iter().zip(leads).map(|(member, leads)| Candidate {
            leads,
            ..idle(*member)
        });
        let mut leaders = LeaderPicker::new(&candidates.collect::<Vec<_>>(), lost.len());
        for partition in lost {
            let key = self.keys.get(partition).copied();
            if let Some(leader) = key.and_then(|key| leaders.next(key)) {
                self.layout.add(partition, leader);
            }
        }
    }

    /// Moves replicas out of shared racks until every partition has the maximum rack spread.
    fn spread_out(&mut self) {
        for partition in 0..self.layout.partitions() {
            while self.layout.racks(partition) < self.layout.spread {
                let Some((from, to)) = self.apart(partition) else {
                    break;
                };
                self.layout.replace(partition, from, to);
            }
        }
    }

    /// Returns the most loaded node that shares its rack with another replica of the partition, and the least loaded
    /// node in a rack that the partition does not use.
    fn apart(&self, partition: usize) -> Option<(usize, usize)> {
        let layout = &self.layout;
        let sharing = layout.replicas(partition).iter().copied().enumerate();
        let sharing = sharing.filter(|(_, node)| layout.shares_rack(partition, *node));
        let from = sharing.max_by_key(|(place, node)| (layout.excess(*node), *place));
        let new = (0..layout.nodes.len()).filter(|node| layout.is_new_rack(partition, *node));
        let to = new.min_by_key(|node| {
            (
                layout.excess(*node),
                Reverse(self.affinity(partition, *node)),
            )
        });
        Some((from?.1, to?))
    }

    /// Moves replicas to nodes far below their share, from nodes above theirs. Each receiver takes the partitions for
    /// which it has the highest affinity.
    fn take_shares(&mut self) {
        for receiver in self.layout.nodes_where(NodeLoad::is_far_below_share) {
            let mut order: Vec<_> = (0..self.layout.partitions()).collect();
            order.order_by_cached_key(|partition| Reverse(self.affinity(*partition, receiver)));
            self.take(receiver, &order, |node| node.load > node.most);
            self.take(receiver, &order, |node| node.load > node.least);
        }
    }

    fn take(&mut self, receiver: usize, order: &[usize], gives: impl Fn(&NodeLoad) -> bool) {
        for partition in order {
            if !self
                .layout
                .nodes
                .get(receiver)
                .is_some_and(NodeLoad::is_far_below_share)
            {
                break;
            }
            if let Some(giver) = self.giver(*partition, receiver, &gives) {
                self.layout.replace(*partition, giver, receiver);
            }
        }
    }

    /// Returns the fullest node that can give its replica of the partition to `receiver`.
    fn giver(
        &self,
        partition: usize,
        receiver: usize,
        gives: impl Fn(&NodeLoad) -> bool,
    ) -> Option<usize> {
        let layout = &self.layout;
        let replicas = layout.replicas(partition).iter().copied().enumerate();
        let givers = replicas.filter(|(_, node)| {
            layout.nodes.get(*node).is_some_and(&gives)
                && layout.may_replace(partition, *node, receiver)
        });
        let fullest = givers.max_by_key(|(place, node)| (layout.excess(*node), *place));
        fullest.map(|(_, giver)| giver)
    }

    fn leads(&self) -> Vec<usize> {
        let mut leads = vec![0; self.layout.nodes.len()];
        for partition in 0..self.layout.partitions() {
            let leader = self.layout.replicas(partition).first();
            if let Some(leads) = leader.and_then(|leader| leads.get_mut(*leader)) {
                *leads += 1;
            }
        }
        leads
    }

    fn affinity(&self, partition: usize, node: usize) -> Option<u64> {
        let key = self.keys.get(partition)?;
        Some(hash::affinity(*key, self.layout.nodes.get(node)?.id))
    }

    fn moves(&self, present: &[(PartitionId, Vec<NodeId>)]) -> Vec<ReplicaMove> {
        let after = (0..present.len()).map(|partition| self.layout.ids(partition));
        let pairs = present.iter().zip(after);
        let moved = pairs.filter(|((_, before), after)| before != after);
        moved
            .map(|((partition, _), replicas)| ReplicaMove {
                partition: *partition,
                replicas,
            })
            .collect()
    }
}

const fn idle(member: PlacementNode<'_>) -> Candidate<'_> {
    Candidate {
        member,
        leads: 0,
        holds: 0,
        room: usize::MAX,
    }
}
