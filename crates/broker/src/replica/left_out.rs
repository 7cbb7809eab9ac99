//! Offsets of an origin log that hold no message: those between two epochs, and the starts of epochs themselves.

use std::ops::Range;

use model::{OFFSETS_PER_EPOCH, Offset, PartitionId};
use parking_lot::Mutex;
use seglog::{Bounds, Store};
use wire::{Batch, EpochStart};

/// One range for each epoch.
#[derive(Debug, Default)]
pub(crate) struct LeftOut(Mutex<Vec<Range<Offset>>>);

impl LeftOut {
    /// What a log on this disk leaves out. Reads one batch of each epoch.
    pub(crate) fn find(store: &dyn Store, log: PartitionId, bounds: Bounds) -> Self {
        let mut ranges = Vec::new();
        let mut end = bounds.end;
        while let Some(last) = end.get().checked_sub(1).filter(|_| end > bounds.start) {
            let base = Offset::new(last - last % OFFSETS_PER_EPOCH).unwrap_or_default();
            let read = store.read(log, base.max(bounds.start), 1);
            let first = read.ok().and_then(|batches| batches.into_iter().next());
            let range = first.as_ref().and_then(range_of);
            // An epoch with many messages goes on in the ranges behind its own.
            end = range.as_ref().map_or(base, |range| range.start.min(base));
            ranges.extend(range);
        }
        Self(Mutex::new(ranges))
    }

    /// Another batch comes into the log.
    pub(super) fn note(&self, batch: &Batch) {
        let mut ranges = self.0.lock();
        // One that the disk did not take comes again.
        let range = range_of(batch).filter(|range| !ranges.contains(range));
        ranges.extend(range);
    }

    /// The log ends here now.
    pub(super) fn cut(&self, end: Offset) {
        self.0.lock().retain(|range| range.end <= end);
    }

    /// From the first to one past the last.
    pub(crate) fn ranges(&self) -> Vec<(Offset, Offset)> {
        let ranges = self.0.lock();
        ranges
            .iter()
            .map(|range| (range.start, range.end))
            .collect()
    }

    /// How many of these offsets hold nothing.
    pub(crate) fn within(&self, offsets: &Range<Offset>) -> u64 {
        let ranges = self.0.lock();
        let shared = ranges.iter().map(|range| {
            let (start, end) = (range.start.max(offsets.start), range.end.min(offsets.end));
            end.since(start)
        });
        shared.sum()
    }
}

fn range_of(batch: &Batch) -> Option<Range<Offset>> {
    let start = EpochStart::read(batch)?;
    Some(start.previous_end..batch.header().last_offset.saturating_add(1))
}
