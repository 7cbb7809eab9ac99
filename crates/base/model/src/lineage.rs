//! How the identity of a cluster tells of its recoveries.
//!
//! A cluster that was restarted from one survivor is another one than before: a node that still belongs to
//! the old one must not be heard. Its new identity keeps the first 8 bytes; the next 4 count the
//! recoveries, from the random number that the founder drew; the last 4 are random, so that two
//! recoveries of one cluster differ.

use crate::ClusterId;

/// How another cluster is related to one's own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lineage {
    /// It is the same.
    Same,
    /// The same cluster after a later recovery.
    Later,
    /// The same cluster before the last recovery.
    Earlier,
    /// Both were recovered from the same cluster, each from another survivor.
    Split,
    /// It has another founder.
    Stranger,
}

impl ClusterId {
    /// The identity after one more recovery, told from others by random bytes.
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

    /// How `other` is related to this cluster.
    #[must_use]
    pub fn lineage(self, other: Self) -> Lineage {
        let ((ours, our_count, _), (theirs, their_count, _)) = (parts(self), parts(other));
        if self == other {
            return Lineage::Same;
        }
        if ours != theirs {
            return Lineage::Stranger;
        }
        // The count began anywhere, so it may have passed zero.
        match their_count.wrapping_sub(our_count).cast_signed() {
            0 => Lineage::Split,
            1.. => Lineage::Later,
            _ => Lineage::Earlier,
        }
    }
}

/// The founder's bytes, the count of recoveries, and the random ones of the last.
fn parts(cluster: ClusterId) -> ([u8; 8], u32, [u8; 4]) {
    let [a, b, c, d, e, f, g, h, i, j, k, l, random @ ..] = *cluster.as_bytes();
    let count = u32::from_be_bytes([i, j, k, l]);
    ([a, b, c, d, e, f, g, h], count, random)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovered_cluster_is_told_from_the_one_before_and_from_its_sibling() {
        for first in [[7; 16], [0xFF; 16]].map(ClusterId::from_bytes) {
            let (one, other) = (first.recovered([1; 4]), first.recovered([2; 4]));
            let twice = one.recovered([1; 4]);
            assert_eq!(first.lineage(first), Lineage::Same);
            assert_eq!(first.lineage(one), Lineage::Later);
            assert_eq!(first.lineage(twice), Lineage::Later);
            assert_eq!(one.lineage(first), Lineage::Earlier);
            assert_eq!(one.lineage(other), Lineage::Split);
            assert_eq!(other.lineage(twice), Lineage::Later);
            let stranger = ClusterId::from_bytes([8; 16]);
            assert_eq!(first.lineage(stranger), Lineage::Stranger);
        }
    }
}
