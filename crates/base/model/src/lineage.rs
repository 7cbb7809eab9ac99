//! Encodes a cluster's recoveries in its id.
//!
//! A cluster that was recovered from one surviving node gets a new id, so that nodes of the old cluster are rejected.
//! The new id keeps the first 8 bytes. The next 4 bytes count recoveries, from a random initial value. The last 4 bytes
//! are random, so that two recoveries of the same cluster differ.

use crate::ClusterId;

/// The relation of another cluster to the local cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterLineage {
    Same,
    /// The same cluster after a later recovery.
    Later,
    /// The same cluster before the last recovery.
    Earlier,
    /// Both clusters were recovered from the same cluster, from different survivors.
    Split,
    Unrelated,
}

impl ClusterId {
    /// Returns the id after one more recovery. `random` distinguishes it from sibling recoveries.
    #[must_use]
    pub fn recovered(self, random: [u8; 4]) -> Self {
        let (origin, count, _) = parts(self);
        let mut bytes = [0; 16];
        let next = count.wrapping_add(1).to_be_bytes();
        let parts = origin.iter().chain(&next).chain(&random);
        bytes
            .iter_mut()
            .zip(parts)
            .for_each(|(to, from)| *to = *from);
        Self::from_bytes(bytes)
    }

    pub fn lineage(self, other: Self) -> ClusterLineage {
        let (ours, our_count, _) = parts(self);
        let (theirs, their_count, _) = parts(other);
        if self == other {
            return ClusterLineage::Same;
        }
        if ours != theirs {
            return ClusterLineage::Unrelated;
        }
        // The counter starts at a random value, so it may have wrapped.
        match their_count.wrapping_sub(our_count).cast_signed() {
            0 => ClusterLineage::Split,
            1.. => ClusterLineage::Later,
            _ => ClusterLineage::Earlier,
        }
    }
}

/// Splits an id into its permanent prefix, its recovery counter and its random suffix.
fn parts(cluster: ClusterId) -> ([u8; 8], u32, [u8; 4]) {
    let [a, b, c, d, e, f, g, h, i, j, k, l, random @ ..] = *cluster.as_bytes();
    let count = u32::from_be_bytes([i, j, k, l]);
    ([a, b, c, d, e, f, g, h], count, random)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovered_cluster_differs_from_its_parent_and_its_sibling() {
        for first in [[7; 16], [0xFF; 16]].map(ClusterId::from_bytes) {
            let one = first.recovered([1; 4]);
            let other = first.recovered([2; 4]);
            let twice = one.recovered([1; 4]);
            assert_eq!(first.lineage(first), ClusterLineage::Same);
            assert_eq!(first.lineage(one), ClusterLineage::Later);
            assert_eq!(first.lineage(twice), ClusterLineage::Later);
            assert_eq!(one.lineage(first), ClusterLineage::Earlier);
            assert_eq!(one.lineage(other), ClusterLineage::Split);
            assert_eq!(other.lineage(twice), ClusterLineage::Later);
            let unrelated = ClusterId::from_bytes([8; 16]);
            assert_eq!(first.lineage(unrelated), ClusterLineage::Unrelated);
        }
    }
}
