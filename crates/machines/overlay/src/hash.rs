//! One hash, fixed forever: what was placed by it must be placed the same way when a log is replayed.

use model::{NodeId, PartitionId, mix};

/// A partition as a number that looks random.
#[must_use]
pub(crate) fn of_partition(partition: PartitionId) -> u64 {
    let id = u128::from_be_bytes(*partition.topic.as_bytes());
    let (high, low) = ((id >> 64) as u64, id as u64);
    mix(mix(mix(high) ^ low) ^ u64::from(partition.index.0))
}

/// A number that looks random, for a partition and another number.
#[must_use]
pub fn draw(partition: PartitionId, number: u64) -> u64 {
    mix(of_partition(partition) ^ mix(number.wrapping_add(1)))
}

/// How well a node suits a partition, given as [`of_partition`]: the highest number is the best.
#[must_use]
pub(crate) const fn affinity(partition: u64, node: NodeId) -> u64 {
    // One is added because 0 is a fixed point of the mixer.
    mix(partition ^ mix(node.0 as u64 + 1))
}
