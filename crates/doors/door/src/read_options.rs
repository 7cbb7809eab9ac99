//! The options of a read: the replica to read from, and the order of the records.

use std::time::Duration;

use broker::{
    MultiPollRequest, MultiReadStart, NodeError, NodeIdSyntax, PollRequest, ReadOrder, ReadRequest,
    TopicSet,
};
use model::NodeId;

use crate::Door;

/// The options that choose the replica to read from and the order of the records. The default reads from the leaders,
/// partition by partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadOptions {
    pub(crate) copy: Option<NodeId>,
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

    pub(crate) fn of(poll: &MultiPollRequest) -> Self {
        Self {
            copy: poll.prefer,
            by_time: poll.order == ReadOrder::Time,
        }
    }

    /// Builds the read request for `poll`. Unless the read is ordered by time, its byte limit shrinks while response
    /// memory is short.
    pub fn request(self, door: &Door, poll: PollRequest) -> ReadRequest {
        let mut request = ReadRequest::from(poll);
        request.copy = self.copy;
        if self.by_time {
            // Do not apply the door's shrinking byte limit, because merging by time needs a record from every
            // partition.
            request.order = ReadOrder::Time;
        } else {
            request.max_bytes = door.share().clone();
        }
        request
    }

    /// Builds a poll of several topics that only resolves `start`. To read records with it, the caller sets the record
    /// limit and the wait.
    pub fn multi_poll(
        self,
        door: &Door,
        topics: TopicSet,
        start: MultiReadStart,
    ) -> MultiPollRequest {
        MultiPollRequest {
            topics,
            start,
            max_records: 0,
            max_bytes: door.share().clone(),
            wait: Duration::ZERO,
            order: if self.by_time {
                ReadOrder::Time
            } else {
                ReadOrder::Partition
            },
            prefer: self.copy,
        }
    }
}

impl Door {
    pub fn resolve_node(&self, node: Option<impl ToString>) -> Result<Option<NodeId>, NodeError> {
        let resolve = |node: String| self.client().resolve_node(&node, NodeIdSyntax::Lenient);
        node.map(|it| resolve(it.to_string())).transpose()
    }

    /// Resolves the node whose replicas a reader prefers.
    pub fn resolve_replica(
        &self,
        node: Option<impl ToString>,
    ) -> Result<Option<NodeId>, NodeError> {
        node.map(|it| self.client().resolve_replica(&it.to_string()))
            .transpose()
    }
}
