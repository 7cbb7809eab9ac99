//! The messages that describe and push origin logs.

use std::ops::Range;

use model::{Offset, PartitionId, PartitionIndex};
use wire::Batch;

use crate::api::Extent;
use crate::partition::extent;
use crate::remote::codec::Rpc;
use crate::replica::Replica;

/// One node's replica of an origin log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LogExtent {
    pub(crate) index: PartitionIndex,
    pub(crate) extent: Extent,
    /// Half-open ranges of offsets that have no message.
    pub(crate) skipped: Vec<(Offset, Offset)>,
}

impl LogExtent {
    pub(crate) fn of(replica: &Replica) -> Self {
        Self {
            index: replica.id.index,
            extent: extent(replica),
            skipped: replica.origin.skipped.ranges(),
        }
    }

    /// Returns the number of readable messages in a range of offsets.
    pub(crate) fn records(&self, offsets: Range<Offset>) -> u64 {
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

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Pushed {
    pub(crate) log: PartitionId,
    /// The hypercube level up to which the receiver forwards the batches.
    pub(crate) scope: u8,
    /// The sender's first retained offset.
    pub(crate) start: Offset,
    pub(crate) batches: Vec<Batch>,
}

wire::coded! { Rpc:
    struct LogExtent { index, extent, skipped }
    struct Pushed { log, scope, start, batches }
}
