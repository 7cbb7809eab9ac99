//! Epochs of origin logs.
//!
//! In a gossip topic each node writes to its own **origin log**. When a node cannot prove which offsets it has used,
//! for example because its disk is new or may be outdated, its log jumps to the first offset of a new **epoch**. Epochs
//! are derived from the clock, so the node continues above every offset that it may have written, and no offset is ever
//! reused.

use core::fmt;

use crate::{Offset, Timestamp};

/// The number of offsets per epoch. Further records spill into the range of the next epoch.
pub const OFFSETS_PER_EPOCH: u64 = 1 << EPOCH_BITS;
const EPOCH_BITS: u32 = 22;
/// Epochs are counted in seconds from 2026-01-01 UTC. With 31 bits they last until 2094, and all offsets stay below
/// 2⁵³, which JSON numbers carry exactly.
const FIRST_SECOND: i64 = 1_767_225_600;
const EPOCH_MAX: u64 = (1 << 31) - 1;

/// A range of [`OFFSETS_PER_EPOCH`] offsets, to whose start a log can jump in order to skip offsets that it may have
/// used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OriginEpoch(u32);

impl OriginEpoch {
    /// Returns the epoch to jump to at the time `now`, for a log whose highest known end is `end`. That is the epoch of
    /// the current second, or the first epoch that starts at or after `end` if that is later.
    pub fn after(end: Offset, now: Timestamp) -> Self {
        let seconds = u64::try_from(now.as_millis() / 1000 - FIRST_SECOND).unwrap_or(0);
        let used = end.get().div_ceil(OFFSETS_PER_EPOCH);
        // `EPOCH_MAX` fits in 31 bits.
        Self(seconds.max(used).min(EPOCH_MAX) as u32)
    }

    pub fn first_offset(self) -> Offset {
        Offset::new(u64::from(self.0) << EPOCH_BITS).unwrap_or(Offset::MAX)
    }

    pub const fn get(self) -> u32 {
        self.0
    }
}

impl fmt::Display for OriginEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Offset {
    pub const fn begins_epoch(self) -> bool {
        self.get().is_multiple_of(OFFSETS_PER_EPOCH)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_millis((FIRST_SECOND + seconds) * 1000 + 999).unwrap()
    }

    fn offset(value: u64) -> Offset {
        Offset::new(value).unwrap()
    }

    #[test]
    fn an_epoch_begins_above_all_written_offsets() {
        let full = OFFSETS_PER_EPOCH;
        let cases = [
            (0, 0, 0),
            (0, 100, 100),
            // The log ends exactly where epoch 99 begins.
            (99 * full, 100, 100),
            (99 * full + 1, 100, 100),
            // A restart within the same second, and a clock that went back.
            (100 * full + 1, 100, 101),
            (100 * full + 1, 7, 101),
            // The records have spilled into later epochs.
            (105 * full, 100, 105),
            (105 * full + 7, 100, 106),
        ];
        for (end, now, epoch) in cases {
            let next = OriginEpoch::after(offset(end), at(now));
            assert_eq!(u64::from(next.get()), epoch, "{end} at {now}");
            assert!(next.first_offset() >= offset(end));
            assert!(next.first_offset().begins_epoch());
        }
    }

    #[test]
    fn offsets_are_exact_in_javascript_for_sixty_years() {
        let last = OriginEpoch::after(Offset::ZERO, at(i64::from(i32::MAX)));
        assert!(last.first_offset().get() + OFFSETS_PER_EPOCH <= 1 << 53);
        let before = Timestamp::default();
        assert_eq!(OriginEpoch::after(Offset::ZERO, before).get(), 0);
        assert_eq!(
            OriginEpoch::after(Offset::MAX, before).get(),
            i32::MAX as u32
        );
    }
}
