//! The assigned replicas of a gossip topic: the nodes that store it even while it has no consumers.

use alloc::vec::Vec;
use core::cmp::Reverse;

use model::{NodeId, PartitionId, PartitionIndex, TopicId};

use crate::hash;

/// Picks `count` assigned replicas by rendezvous hashing, best first. Every node computes the same result, and adding
/// or removing one node changes at most one replica.
pub fn assigned_replicas(
    topic: TopicId,
    nodes: impl IntoIterator<Item = NodeId>,
    count: usize,
) -> Vec<NodeId> {
    let index = PartitionIndex(0);
    let key = hash::of_partition(PartitionId { topic, index });
    let mut nodes: Vec<NodeId> = nodes.into_iter().collect();
    nodes.sort_unstable_by_key(|node| Reverse((hash::affinity(key, *node), *node)));
    nodes.truncate(count);
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adding_a_node_changes_at_most_one_replica() {
        let mut led = [0_usize; 10];
        for number in 0..200_u8 {
            let topic = TopicId::from_bytes([number; 16]);
            let before = assigned_replicas(topic, (0..9).map(NodeId), 3);
            let after = assigned_replicas(topic, (0..10).map(NodeId), 3);
            let kept = after.iter().filter(|node| before.contains(node)).count();
            assert!(kept >= 2, "{before:?} {after:?}");
            assert_eq!(kept == 3, !after.contains(&NodeId(9)));
            after.iter().for_each(|node| led[usize::from(node.0)] += 1);
        }
        // A perfectly even distribution would give each node 60.
        assert!(led.iter().all(|count| (30..=90).contains(count)), "{led:?}");
        assert_eq!(
            assigned_replicas(TopicId::from_bytes([1; 16]), [NodeId(4)], 3),
            [NodeId(4)]
        );
    }
}
