//! The server side of a service, and the memory reserved for its responses until they are sent.
//!
//! Large responses reserve memory before their data is read. A response that holds a reservation waits only for the
//! peer to receive it, so reservations cannot deadlock.

use std::sync::Arc;

use broker_api::error::PermissionError;
use broker_partitions::node::budget::{NodeBudget, PeerPermit, ResponseMemory};
use bytes::Bytes;
use catalog::{EdgeRefusal, EdgeRights};
use futures_util::future::BoxFuture;
use model::NodeId;
use model::limits::{PEER_ANSWER_BYTES_FREE, PEER_ANSWER_BYTES_MAX};

use super::message::{Rejection, RpcRequest};

/// A service that answers requests of other nodes.
pub trait RpcHandler: Send + Sync {
    type Request: RpcRequest;

    /// Decides whether an edge node may make a request. Implementations must match without a wildcard, so that a new
    /// kind of request does not compile until it is allowed or refused.
    fn check_edge(&self, edge: EdgeRights<'_>, request: &Self::Request) -> Result<(), EdgeRefusal>;

    /// Returns the response that denies a request permanently, if the request has one. A [`Rejection`] is not suitable
    /// for this, because callers treat it as a temporary outage.
    fn denial(
        _: &Self::Request,
        _: PermissionError,
    ) -> Option<<Self::Request as RpcRequest>::Response> {
        None
    }

    fn handle<'a>(
        self: &'a Arc<Self>,
        call: RpcCall<'a>,
        request: Self::Request,
    ) -> Reply<'a, Self::Request>;
}

/// The caller of a request, and the memory for its response.
#[derive(Debug)]
pub struct RpcCall<'a> {
    pub from: NodeId,
    /// The memory reservation for the response. A handler reserves memory before it reads the data of a large response.
    pub memory: &'a mut ResponseMemory,
}

/// The pending response to a request of type `R`.
pub type Reply<'a, R> = BoxFuture<'a, Result<<R as RpcRequest>::Response, Rejection>>;

/// Attaches a large response to its memory reservation, and waits for the memory if it is not reserved yet. See also
/// [`RpcRequest::covers_response`].
pub async fn reserve(
    bytes: Bytes,
    to: NodeId,
    mut memory: ResponseMemory,
    is_covered: bool,
    budget: &NodeBudget,
) -> Bytes {
    let size = bytes.len();
    if size > PEER_ANSWER_BYTES_MAX {
        tracing::warn!(%to, size, "a response to another node is too large to send");
        return Rejection::Refused(format!("an answer of {size} bytes is too large")).encode();
    }
    if size <= PEER_ANSWER_BYTES_FREE || is_covered {
        return bytes;
    }
    memory.take(budget, size).await;
    let Some(mut memory) = memory.into_taken() else {
        return bytes;
    };
    memory.shrink_to(size);
    Bytes::from_owner(ReservedBytes {
        bytes,
        _permit: memory,
    })
}

struct ReservedBytes {
    bytes: Bytes,
    _permit: PeerPermit,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
