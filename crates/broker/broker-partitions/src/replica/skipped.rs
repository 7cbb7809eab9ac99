//! The offsets of a log that hold no message because the log has [jumped](super::jumps) over them. They include the
//! offset of the marker batch that records each jump.

use std::ops::Range;

use model::{OFFSETS_PER_EPOCH, Offset, PartitionId};
use parking_lot::Mutex;
use seglog::{Bounds, Store};
use wire::{Batch, EpochStart};

use crate::log_reader::batch_at;

/// The offsets that a log has skipped, as one range per jump.
#[derive(Debug, Default)]
pub struct SkippedOffsets(Mutex<Box<[Range<Offset>]>>);

impl SkippedOffsets {
    /// Recovers the ranges from a stored log. A jump's marker lies at a multiple of `OFFSETS_PER_EPOCH`, so only the
    /// batches at those offsets are read.
    pub fn find(store: &dyn Store, log: PartitionId, bounds: Bounds) -> Self {
        let mut ranges = Vec::new();
        let mut end = bounds.end;
        while let Some(last) = end.get().checked_sub(1).filter(|_| end > bounds.start) {
            let base = Offset::new(last - last % OFFSETS_PER_EPOCH).unwrap_or_default();
            if base < bounds.start || base == Offset::ZERO {
                break;
            }
            let first = batch_at(store, log, base).ok().flatten();
            let range = first.as_ref().and_then(range_of);
            // If there is no marker at `base`, the log has reached this offset by ordinary appends. Continue the search
            // at the previous multiple.
            end = range.as_ref().map_or(base, |range| range.start.min(base));
            ranges.extend(range);
        }
        Self(Mutex::new(ranges.into()))
    }

    /// Records the offsets that an appended batch skips, if it is the marker of a jump.
    pub(super) fn note(&self, batch: &Batch) {
        let Some(range) = range_of(batch) else {
            return;
        };

        // A jump whose write has failed is tried again from the same offset, possibly to a later one.
        let mut ranges = self.0.lock();
        let earlier = ranges.iter().filter(|it| it.end <= range.start).cloned();
        *ranges = earlier.chain([range.clone()]).collect();
    }

    pub(super) fn truncate(&self, end: Offset) {
        let mut ranges = self.0.lock();
        *ranges = ranges.iter().filter(|it| it.end <= end).cloned().collect();
    }

    /// Returns the half-open ranges.
    pub fn ranges(&self) -> Vec<(Offset, Offset)> {
        self.0.lock().iter().map(|it| (it.start, it.end)).collect()
    }

    pub fn within(&self, offsets: &Range<Offset>) -> u64 {
        let ranges = self.0.lock();
        let shared = ranges.iter().map(|range| {
            let start = range.start.max(offsets.start);
            let end = range.end.min(offsets.end);
            end.since(start)
        });
        shared.sum()
    }
}

/// Returns the end that a log had before its first jump past `limit`, or `end` if it has no such jump. `skipped` lists
/// the offset range that each jump has skipped.
pub fn end_before_late(end: Offset, skipped: &[(Offset, Offset)], limit: Offset) -> Offset {
    first_late_jump(skipped, limit).map_or(end, |jump| jump.start)
}

/// Returns the offsets that the first jump past `limit` has left out.
pub fn first_late_jump(skipped: &[(Offset, Offset)], limit: Offset) -> Option<Range<Offset>> {
    let late = skipped.iter().filter(|(_, to)| *to > limit);
    late.min().map(|&(from, to)| from..to)
}

fn range_of(batch: &Batch) -> Option<Range<Offset>> {
    let start = EpochStart::read(batch)?;
    Some(start.previous_end..batch.next_offset())
}

#[cfg(test)]
mod tests {
    use model::{LeaderEpoch, Timestamp};

    use super::*;
    use crate::replica::jumps::epoch_start;

    #[test]
    fn a_retried_jump_replaces_the_failed_one() {
        const E: u64 = OFFSETS_PER_EPOCH;
        let offset = |at| Offset::new(at).unwrap();
        let skipped = SkippedOffsets::default();
        for (from, to) in [(0, E), (E + 5, 2 * E), (E + 5, 2 * E), (E + 5, 3 * E)] {
            let marker = epoch_start(offset(from), Timestamp::default()).unwrap();
            skipped.note(&marker.placed_at(offset(to), LeaderEpoch(0)));
        }

        let expected = [(0, E + 1), (E + 5, 3 * E + 1)];
        assert_eq!(
            skipped.ranges(),
            expected.map(|(from, to)| (offset(from), offset(to)))
        );
    }

    #[test]
    fn jumps_after_the_change_are_late() {
        let offset = |at| Offset::new(at).unwrap();
        let range = |(end, first)| (offset(end), offset(first));
        // Newest first, the order in which they are found at startup.
        let epochs = [(205, 301), (120, 201), (0, 101)].map(range);
        for (limit, expected) in [
            (100, Some((0, 101))),
            (150, Some((120, 201))),
            (201, Some((205, 301))),
            (301, None),
        ] {
            let late = first_late_jump(&epochs, offset(limit));
            let found = late.map(|late| (late.start.get(), late.end.get()));
            assert_eq!(found, expected, "{limit}");
        }
    }
}
