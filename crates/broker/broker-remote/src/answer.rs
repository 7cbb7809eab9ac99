//! Responses to other nodes, and the memory reserved for them until they are sent.
//!
//! Large responses reserve memory before their data is read. A response that holds a reservation waits only for the
//! peer to receive it, so reservations cannot deadlock.

use broker_partitions::node::Node;
use broker_partitions::node::budget::{Budget, PeerPermit, ResponseMemory};
use bytes::Bytes;
use model::NodeId;
use model::limits::{PEER_ANSWER_BYTES_FREE, PEER_ANSWER_BYTES_MAX};

use super::message::Response;

#[derive(Debug)]
pub struct ReservedResponse {
    pub response: Response,
    pub memory: ResponseMemory,
}

impl From<Response> for ReservedResponse {
    fn from(response: Response) -> Self {
        Self {
            response,
            memory: ResponseMemory::default(),
        }
    }
}

impl ReservedResponse {
    /// Returns a placeholder response to `node`, whose memory is yet to be reserved.
    pub fn to(node: NodeId) -> Self {
        Self {
            response: Response::Noted,
            memory: ResponseMemory::to(node),
        }
    }

    /// Encodes the response, and waits for memory if it is large and has no reservation yet.
    pub async fn encode(self, to: NodeId, budget: &Budget) -> Bytes {
        let Self { response, memory } = self;
        let bytes = response.encode();
        let size = bytes.len();
        if size > PEER_ANSWER_BYTES_MAX {
            tracing::warn!(%to, size, "a response to another node is too large to send");
            return Response::Refused(format!("an answer of {size} bytes is too large")).encode();
        }
        // Append outcomes are smaller than their batches, for which the request already holds memory.
        if size <= PEER_ANSWER_BYTES_FREE
            || matches!(
                response,
                Response::AppendOutcome(_) | Response::Published { .. } | Response::Receipts(_)
            )
        {
            return bytes;
        }
        drop(response);
        let memory = match memory.into_taken() {
            Some(memory) => Some(memory),
            None => budget.reserve_response(to, size).await,
        };
        let Some(mut memory) = memory else {
            return bytes;
        };
        memory.shrink_to(size);
        Bytes::from_owner(ReservedBytes {
            bytes,
            _permit: memory,
        })
    }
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

pub fn not_leader(node: &Node, leader: Option<NodeId>) -> Response {
    let revision = node.catalog().revision();
    Response::NotLeader { leader, revision }
}
