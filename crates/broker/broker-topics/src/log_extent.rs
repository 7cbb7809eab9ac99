//! The description of a replica that nodes send each other.

use std::ops::Range;

use broker_api::PartitionExtent;
use broker_partitions::partition::extent;
use broker_partitions::replica::Replica;
use broker_partitions::transaction_table::BLOCK_RUNS;
use broker_remote::codec::RpcFormat;
use model::{Offset, PartitionIndex};

/// One node's replica of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogExtent {
    pub index: PartitionIndex,
    pub extent: PartitionExtent,
    /// Half-open ranges of offsets that have no message. If the last stable offset is below the log's end, it is
    /// encoded here too, as an empty range at that offset.
    pub skipped: Vec<(Offset, Offset)>,
}

impl LogExtent {
    pub fn of(replica: &Replica) -> Self {
        // Read the end before the last stable offset, so that the last stable offset is lower only if a transaction is
        // open.
        let extent = extent(replica);
        let stable_end = replica.stable_end();
        let mut skipped = replica.offsets_without_messages();
        skipped.extend((stable_end < extent.end).then_some((stable_end, stable_end)));
        Self {
            index: replica.id.index,
            extent,
            skipped,
        }
    }

    /// Returns the last stable offset, if an open transaction keeps readers from passing it.
    pub fn held_from(&self) -> Option<Offset> {
        self.skipped
            .iter()
            .rfind(|(start, end)| start == end)
            .map(|(at, _)| *at)
    }

    /// Returns true if [`Self::records`] counts exactly from the offset `at`. Otherwise the caller needs a description
    /// from [`Topics::exact_extent`](crate::Topics::exact_extent).
    pub fn is_exact_from(&self, at: Offset) -> bool {
        let later = self
            .skipped
            .iter()
            .filter(|(start, end)| *end > at.max(*start));
        at <= self.extent.start || later.count() <= BLOCK_RUNS
    }

    pub(crate) fn set_skipped(&mut self, mut skipped: Vec<(Offset, Offset)>) {
        skipped.extend(self.held_from().map(|at| (at, at)));
        self.skipped = skipped;
    }

    /// Returns the number of offsets between the log's start and end that have no message.
    pub fn skipped_count(&self) -> u64 {
        let PartitionExtent { start, end, .. } = self.extent;
        end.since(start) - self.records(start..end)
    }

    /// Returns the number of readable messages in a range of offsets.
    pub fn records(&self, offsets: Range<Offset>) -> u64 {
        // Deleted messages do not count.
        let offsets = offsets.start.max(self.extent.start)..offsets.end;
        let shared = self.skipped.iter().map(|(start, end)| {
            let start = (*start).max(offsets.start);
            let end = (*end).min(offsets.end);
            end.since(start)
        });
        let skipped: u64 = shared.sum();
        offsets.end.since(offsets.start).saturating_sub(skipped)
    }
}

wire::coded! { RpcFormat:
    struct LogExtent { index, extent, skipped }
}
