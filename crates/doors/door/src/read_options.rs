//! The start position, the replica and the order of a read.

use broker::{NodeError, NodeSyntax, Order, Poll, ReadRequest, Start};
use model::{NodeId, StartAt, Timestamp};

use crate::Door;

/// The replica and the order of a read. The default reads from the leaders, partition by partition.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReadOptions {
    copy: Option<NodeId>,
    by_time: bool,
}

impl ReadOptions {
    /// Creates options that either read from the replicas on node `prefer` or merge the partitions by time.
    pub const fn new(prefer: Option<NodeId>, by_time: bool) -> Result<Self, &'static str> {
        match (prefer, by_time) {
            (Some(_), true) => Err("give 'prefer' or 'order=hlc', not both"),
            (copy, by_time) => Ok(Self { copy, by_time }),
        }
    }

    /// Builds the read request for `poll`. Its byte limit shrinks while response memory is short.
    pub fn request(self, door: &Door, poll: Poll) -> ReadRequest {
        let mut request = ReadRequest::from(poll);
        request.copy = self.copy;
        match self.by_time {
            // No byte limit here: merging by time needs a record from every partition.
            true => request.order = Order::Time,
            false => request.max_bytes = door.share().clone(),
        }
        request
    }
}

impl Door {
    pub fn resolve_node(&self, node: Option<impl ToString>) -> Result<Option<NodeId>, NodeError> {
        let resolve = |node: String| self.client().resolve_node(&node, NodeSyntax::Lenient);
        node.map(|it| resolve(it.to_string())).transpose()
    }
}

/// Parses the start position of a read, in one of the forms of [`model::STARTS`].
pub fn parse_start(text: &str, now: Timestamp) -> Option<Start> {
    Some(match model::parse_start(text, now)? {
        StartAt::Earliest => Start::Earliest,
        StartAt::Latest => Start::Latest,
        StartAt::Offset(offset) => Start::Offset(offset),
        StartAt::Time(time) => Start::Time(time),
    })
}
