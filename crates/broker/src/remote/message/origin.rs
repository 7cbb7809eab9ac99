//! Origin logs, as nodes tell each other of them.

use std::ops::Range;

use model::{Offset, PartitionId, PartitionIndex};
use wire::Batch;

use crate::api::Extent;
use crate::remote::codec::Rpc;

/// A log as a node has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LogExtent {
    pub(crate) index: PartitionIndex,
    pub(crate) extent: Extent,
    /// Offsets that hold no message, each range from its first to one past its last.
    pub(crate) left_out: Vec<(Offset, Offset)>,
}

impl LogExtent {
    /// How many messages there are between two offsets.
    pub(crate) fn records(&self, offsets: Range<Offset>) -> u64 {
        // What was deleted nobody can read any more.
        let offsets = offsets.start.max(self.extent.start)..offsets.end;
        let shared = self.left_out.iter().map(|(start, end)| {
            let (start, end) = ((*start).max(offsets.start), (*end).min(offsets.end));
            end.since(start)
        });
        let left_out: u64 = shared.sum();
        offsets.end.since(offsets.start).saturating_sub(left_out)
    }
}

/// What comes next of an origin log.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Pushed {
    pub(crate) log: PartitionId,
    /// Up to which level of the cube the receiver hands it on.
    pub(crate) scope: u8,
    /// The first offset that the sender keeps.
    pub(crate) start: Offset,
    pub(crate) batches: Vec<Batch>,
}

wire::coded! { Rpc:
    struct LogExtent { index, extent, left_out }
    struct Pushed { log, scope, start, batches }
}
