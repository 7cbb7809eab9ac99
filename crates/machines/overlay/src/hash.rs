//! The placement hash. It must never change, because replaying the Raft log must reproduce every placement.

use model::{NodeId, PartitionId, mix};

pub(crate) fn of_partition(partition: PartitionId) -> u64 {
    let id = u128::from_be_bytes(*partition.topic.as_bytes());
    let high = (id >> 64) as u64;
    let low = id as u64;
    mix(mix(mix(high) ^ low) ^ u64::from(partition.index.0))
}

/// Returns a deterministic pseudo-random number for a partition and `number`.
pub fn draw(partition: PartitionId, number: u64) -> u64 {
    mix(of_partition(partition) ^ mix(number.wrapping_add(1)))
}

/// Returns a node's rendezvous hash score for a partition hash from [`of_partition`]. The highest score wins.
pub(crate) const fn affinity(partition: u64, node: NodeId) -> u64 {
    // Add one, because 0 is a fixed point of the mixer.
    mix(partition ^ mix(node.0 as u64 + 1))
}
