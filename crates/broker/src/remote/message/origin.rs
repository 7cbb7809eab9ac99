//! Origin logs, as nodes tell each other of them.

use model::{Offset, PartitionId};
use wire::Batch;

use super::super::codec::Rpc;
use crate::gossip::LogExtent;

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
