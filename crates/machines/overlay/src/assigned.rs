//! The assigned replicas of a gossip topic: the nodes that store it even while it has no consumers.

use alloc::vec::Vec;
use core::cmp::Reverse;

use model::{NodeId, PartitionId, PartitionIndex, TopicId};
use sorted::Order as _;

use crate::hash;
use crate::placement::PlacementNode;

/// Picks `count` assigned replicas by rendezvous hashing, best first, and spread evenly over the racks. Every node
/// computes the same result, and adding or removing one node changes at most one replica.
pub fn assigned_replicas<'a>(
    topic: TopicId,
    nodes: impl IntoIterator<Item = PlacementNode<'a>>,
    count: usize,
) -> Vec<NodeId> {
    let index = PartitionIndex(0);
    let key = hash::of_partition(PartitionId { topic, index });
    let mut nodes: Vec<PlacementNode<'_>> = nodes.into_iter().collect();
    nodes.order_by_key(|node| Reverse((hash::affinity(key, node.id), node.id)));
    let mut chosen: Vec<PlacementNode<'_>> = Vec::new();
    while chosen.len() < count {
        let in_rack = |rack| chosen.iter().filter(|it| it.rack == Some(rack)).count();
        let crowding = nodes.iter().map(|node| node.rack.map_or(0, in_rack));
        let Some((_, best)) = crowding.zip(0..).min() else {
            break;
        };
        chosen.push(nodes.remove(best));
    }
    chosen.into_iter().map(|node| node.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rackless(id: u16) -> PlacementNode<'static> {
        let id = NodeId(id);
        PlacementNode { id, rack: None }
    }

    #[test]
    fn replicas_are_spread_evenly_over_the_racks() {
        let racks = ["a", "a", "a", "a", "b", "b", "c"];
        let nodes = (0..).zip(racks).map(|(id, rack)| PlacementNode {
            rack: Some(rack),
            ..rackless(id)
        });
        for number in 0..50_u8 {
            for (count, expected) in [(3, "abc"), (5, "aabbc"), (9, "aaaabbc")] {
                let chosen =
                    assigned_replicas(TopicId::from_bytes([number; 16]), nodes.clone(), count);
                let mut found: Vec<_> = chosen.iter().map(|it| racks[usize::from(it.0)]).collect();
                found.sort_unstable();
                assert_eq!(found.concat(), expected);
            }
        }
    }

    #[test]
    fn adding_a_node_changes_at_most_one_replica() {
        let mut led = [0_usize; 10];
        for number in 0..200_u8 {
            let topic = TopicId::from_bytes([number; 16]);
            let before = assigned_replicas(topic, (0..9).map(rackless), 3);
            let after = assigned_replicas(topic, (0..10).map(rackless), 3);
            let kept = after.iter().filter(|node| before.contains(node)).count();
            assert!(kept >= 2, "{before:?} {after:?}");
            assert_eq!(kept == 3, !after.contains(&NodeId(9)));
            after.iter().for_each(|node| led[usize::from(node.0)] += 1);
        }
        // A perfectly even distribution would give each node 60.
        assert!(led.iter().all(|count| (30..=90).contains(count)), "{led:?}");
        assert_eq!(
            assigned_replicas(TopicId::from_bytes([1; 16]), [rackless(4)], 3),
            [NodeId(4)]
        );
    }
}
