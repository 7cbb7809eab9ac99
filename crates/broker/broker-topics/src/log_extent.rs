//! The description of a replica that nodes send each other.

use std::ops::Range;

use broker_api::Extent;
use broker_partitions::partition::extent;
use broker_partitions::replica::Replica;
use broker_remote::codec::Rpc;
use model::{Offset, PartitionIndex};

/// One node's replica of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogExtent {
    pub index: PartitionIndex,
    pub extent: Extent,
    /// Half-open ranges of offsets that have no message.
    pub skipped: Vec<(Offset, Offset)>,
}

impl LogExtent {
    pub fn of(replica: &Replica) -> Self {
        Self {
            index: replica.id.index,
            extent: extent(replica),
            skipped: replica.offsets_without_messages(),
        }
    }

    /// Returns the number of offsets between the log's start and end that have no message.
    pub fn skipped_count(&self) -> u64 {
        let Extent { start, end, .. } = self.extent;
        end.since(start) - self.records(start..end)
    }

    /// Returns the number of readable messages in a range of offsets.
    pub fn records(&self, offsets: Range<Offset>) -> u64 {
        // Deleted messages do not count.
        let offsets = offsets.start.max(self.extent.start)..offsets.end;
        let shared = self.skipped.iter().map(|(start, end)| {
            let (start, end) = ((*start).max(offsets.start), (*end).min(offsets.end));
            end.since(start)
        });
        let skipped: u64 = shared.sum();
        offsets.end.since(offsets.start).saturating_sub(skipped)
    }
}

wire::coded! { Rpc:
    struct LogExtent { index, extent, skipped }
}
