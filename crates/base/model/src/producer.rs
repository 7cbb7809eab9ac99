//! The producer ids and sequence numbers that are used to deduplicate the retries of idempotent producers.

/// The id of an idempotent producer, which is never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerId(pub u64);

/// The lowest random producer id. Random ids are above all ids that the catalog assigns, and small enough for JSON
/// numbers to represent exactly.
const RANDOM_IDS_START: u64 = 1 << 52;

impl ProducerId {
    /// Creates an id from 52 random bits, which makes collisions negligible.
    pub const fn drawn(random: u64) -> Self {
        Self(RANDOM_IDS_START | random >> 12)
    }
}

/// The incarnation of a producer id: a newer epoch fences every older one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerEpoch(pub u16);

/// The sequence number of a producer's record in one partition. Wraps from 2³¹ − 1 to 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sequence(u32);

impl Sequence {
    pub const ZERO: Self = Self(0);
    const MODULUS: u64 = 1 << 31;

    pub const fn from_wire(value: i32) -> Option<Self> {
        if value < 0 {
            None
        } else {
            Some(Self(value.unsigned_abs()))
        }
    }

    pub const fn to_wire(self) -> i32 {
        self.0.cast_signed()
    }

    /// Returns true if this number follows `other`, allowing for wraparound. The two must be less than 2³⁰ apart, as
    /// in-flight batches are.
    pub const fn is_after(self, other: Self) -> bool {
        let distance = self.0.wrapping_sub(other.0) & i32::MAX.cast_unsigned();
        distance != 0 && distance < 1 << 30
    }

    #[must_use]
    pub const fn wrapping_add(self, count: u32) -> Self {
        let sum = (self.0 as u64 + count as u64) % Self::MODULUS;
        // The remainder is below 2³¹, so the narrowing is exact.
        Self(sum as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::Sequence;

    #[test]
    fn a_sequence_wraps_to_zero_after_the_last() {
        let last = Sequence::from_wire(i32::MAX).unwrap();
        assert_eq!(last.wrapping_add(1), Sequence::ZERO);
        assert_eq!(last.wrapping_add(0), last);
        assert_eq!(Sequence::ZERO.wrapping_add(u32::MAX).to_wire(), i32::MAX);
    }

    #[test]
    fn ordering_holds_across_wraparound() {
        let last = Sequence::from_wire(i32::MAX).unwrap();
        let next = last.wrapping_add(3);
        assert!(next.is_after(last) && !last.is_after(next) && !next.is_after(next));
    }
}
