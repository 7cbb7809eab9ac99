//! Where a read begins, which copy it reads, and in which order.

use broker::{NodeError, NodeSyntax, Order, Poll, ReadRequest, Start};
use model::{NodeId, StartAt, Timestamp};

use crate::Door;

/// The default is the leaders, and partition by partition.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReadOptions {
    copy: Option<NodeId>,
    by_time: bool,
}

impl ReadOptions {
    /// Reads the copies of the node `prefer`, or by time.
    pub const fn new(prefer: Option<NodeId>, by_time: bool) -> Result<Self, &'static str> {
        match (prefer, by_time) {
            (Some(_), true) => Err("give 'prefer' or 'order=hlc', not both"),
            (copy, by_time) => Ok(Self { copy, by_time }),
        }
    }

    /// The poll with these options, within the door's share of memory.
    pub fn request(self, door: &Door, poll: Poll) -> ReadRequest {
        let mut request = ReadRequest::from(poll);
        request.copy = self.copy;
        match self.by_time {
            // Sorting needs a record of each partition, however small the door's share is.
            true => request.order = Order::Time,
            false => request.max_bytes = door.share().clone(),
        }
        request
    }
}

impl Door {
    /// Returns the id of the node that a request refers to, if any.
    pub fn resolve_node(&self, node: Option<impl ToString>) -> Result<Option<NodeId>, NodeError> {
        let resolve = |node: String| self.client().resolve_node(&node, NodeSyntax::Lenient);
        node.map(|it| resolve(it.to_string())).transpose()
    }
}

/// Parses the start of a read: one of [`model::STARTS`].
pub fn parse_start(text: &str, now: Timestamp) -> Option<Start> {
    Some(match model::parse_start(text, now)? {
        StartAt::Earliest => Start::Earliest,
        StartAt::Latest => Start::Latest,
        StartAt::Offset(offset) => Start::Offset(offset),
        StartAt::Time(time) => Start::Time(time),
    })
}
