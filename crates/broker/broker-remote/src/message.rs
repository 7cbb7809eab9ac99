//! The envelope of messages between brokers.
//!
//! A request consists of:
//!
//! | field | encoding |
//! |---|---|
//! | version | one byte, 1 |
//! | revision | u64, the caller's catalog revision |
//! | body | a tag byte, then the variant's fields |
//!
//! A response consists of the version, a tag byte and the variant's fields. Each service lists its tags and fields in
//! its `rpc` module, and [`codec`](super::codec) encodes the shared field types. Each request tag belongs to exactly
//! one service. Services may use the same response tags, because a response is decoded by the service that sent the
//! request. No service may use the tags of a [`Rejection`] for its own responses.
//!
//! The receiver checks that it leads the requested partitions in the caller's leader epoch. If not, it first catches up
//! to the caller's catalog revision, so that it finds a topic that was just created. A caller whose catalog is stale
//! gets `NotLeader`, and retries with the right node.

use std::fmt::{Debug, Display};
use std::time::Duration;

use broker_api::FetchedPartition;
use broker_partitions::node::Node;
use broker_partitions::replica::bytes_of;
use bytes::Bytes;
use model::{LeaderEpoch, NodeId, PartitionIndex, TopicId};
use wire::Batch;
use wire::codec::{Coded, DecodeError, DecodeFault};

use super::codec::{Reader, RpcFormat, Writer};

/// The size from which records are sent over the bulk connection, separately from small messages.
pub const BULK_BYTES: usize = 128 * 1024;

const VERSION: u8 = 1;
/// The capacity of a message's buffer, in addition to its size hint.
const BUFFER_BYTES: usize = 256;

/// The requests of one service: an enum whose codec table has the service's tags.
pub trait RpcRequest: Coded<RpcFormat> + Debug + Send + Sync {
    type Response: Coded<RpcFormat> + Debug + Send;

    /// Returns true if the request may be resent after its link broke, even if the first attempt may have arrived. That
    /// holds for reads, and for writes that are idempotent because they specify an offset or a state.
    fn is_repeatable(&self) -> bool;

    fn destination(&self) -> Destination {
        Destination::Node
    }

    /// Returns true if the request or its response has [`BULK_BYTES`] or more. Later calls may then overtake it.
    fn is_bulk(&self) -> bool {
        false
    }

    /// Returns the wait time of a repeatable long poll, so that it can be shortened when the request is resent.
    fn wait_mut(&mut self) -> Option<&mut Duration> {
        None
    }

    fn is_served_during_shutdown(&self) -> bool {
        false
    }

    /// Returns true if the request already holds more memory than its response needs. No memory is then reserved for
    /// the response.
    fn covers_response(&self) -> bool {
        false
    }

    /// Estimates the encoded size of a large request, so that its buffer is allocated once.
    fn size_hint(&self) -> usize {
        0
    }

    fn response_size_hint(_: &Self::Response) -> usize {
        0
    }
}

/// The role in which a node receives a request. A node without that role rejects the request, and does not forward it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Destination {
    /// One particular node.
    Node,
    /// The leader of these partitions of a user topic.
    Leader(TopicId, Vec<PartitionEpoch>),
    /// The leader of this partition of an internal topic, such as `__groups`, that holds the state of coordinators.
    Coordinator(TopicId, PartitionEpoch),
}

/// A partition, with the leader epoch that the caller expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionEpoch {
    pub index: PartitionIndex,
    pub epoch: LeaderEpoch,
}

/// The responses that any request may get.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rejection {
    /// The request cannot be decoded or served, or its response is too large.
    Refused(String),
    /// The receiver has not caught up to the caller's catalog revision. Nothing was executed.
    Behind { revision: u64 },
    /// The receiver is not the leader as of `revision`. Nothing was executed.
    NotLeader {
        leader: Option<NodeId>,
        revision: u64,
    },
}

wire::coded! { RpcFormat:
    struct PartitionEpoch { index, epoch }
    enum Rejection { 0 => Refused(why), 1 => Behind { revision }, 2 => NotLeader { leader, revision } }
}

impl PartitionEpoch {
    pub fn indexes(partitions: &[Self]) -> Vec<PartitionIndex> {
        partitions.iter().map(|it| it.index).collect()
    }
}

impl Rejection {
    pub fn refused(why: impl Display) -> Self {
        Self::Refused(why.to_string())
    }

    pub fn stopping() -> Self {
        Self::refused("the node is stopping")
    }

    pub fn not_leader(node: &Node, leader: Option<NodeId>) -> Self {
        let revision = node.catalog().revision();
        Self::NotLeader { leader, revision }
    }

    pub fn encode(&self) -> Bytes {
        encode_response(self, 0)
    }

    /// Returns `None` if the response is not a rejection.
    pub(crate) fn decode(response: &Bytes) -> Result<Option<Self>, DecodeError> {
        let body = response_body(response)?;
        let is_rejection = matches!(body.remaining(), [0..=2, ..]);
        is_rejection.then(|| body.last()).transpose()
    }
}

pub fn encode_request(revision: u64, request: &impl RpcRequest) -> Bytes {
    let mut out = Writer::with_capacity(BUFFER_BYTES + request.size_hint());
    out.u8(VERSION).put(&revision).put(request).finish().into()
}

pub fn encode_response(response: &impl Coded<RpcFormat>, size_hint: usize) -> Bytes {
    let mut out = Writer::with_capacity(BUFFER_BYTES + size_hint);
    out.u8(VERSION).put(response).finish().into()
}

/// Returns the caller's catalog revision, and a reader positioned at the tag. Decoded batches are slices of `request`.
pub fn request_body(request: &Bytes) -> Result<(u64, Reader<'_>), DecodeError> {
    let mut reader = Reader::shared(request).version(VERSION)?;
    Ok((reader.get()?, reader))
}

/// Returns a reader positioned at the tag. Decoded batches are slices of `response`.
pub fn response_body(response: &Bytes) -> Result<Reader<'_>, DecodeError> {
    Reader::shared(response).version(VERSION)
}

/// Returns true if the codec table of the enum `T` has `tag`.
pub fn has_tag<T: Coded<RpcFormat>>(tag: u8) -> bool {
    let decoded = Reader::new(&[tag]).get::<T>();
    !decoded.is_err_and(|error| matches!(error.fault, DecodeFault::Tag(..)))
}

/// Returns the encoded size of these batches.
pub fn batches_size(batches: &[Batch]) -> usize {
    bytes_of(batches) + 4 * batches.len()
}

/// Estimates the encoded size of these partitions.
pub fn fetched_size(parts: &[FetchedPartition]) -> usize {
    let batches = |part: &FetchedPartition| part.batches.as_deref().map_or(0, batches_size);
    parts.iter().map(|part| 32 + batches(part)).sum()
}
