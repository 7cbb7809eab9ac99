//! Answers to other nodes, and the memory that they take until they are sent.
//!
//! What is large is not even read before there is memory for it. An answer that has its memory waits for nothing any
//! more but the other node to take the answer, so nobody waits in a circle.

use bytes::Bytes;
use model::NodeId;
use model::limits::{PEER_ANSWER_BYTES_FREE, PEER_ANSWER_BYTES_MAX};

use super::message::Response;
use crate::node::Node;
use crate::node::budget::{AnswerMemory, Budget, PeerPermit};

/// An answer, and the memory that was taken before it was read.
#[derive(Debug)]
pub(crate) struct Answered {
    pub(crate) response: Response,
    pub(crate) memory: AnswerMemory,
}

impl From<Response> for Answered {
    fn from(response: Response) -> Self {
        Self {
            response,
            memory: AnswerMemory::default(),
        }
    }
}

impl Answered {
    /// An answer to this node that is still to be found, and needs memory before.
    pub(crate) fn to(node: NodeId) -> Self {
        Self {
            response: Response::Noted,
            memory: AnswerMemory::to(node),
        }
    }

    /// The bytes of an answer to this node, once there is memory for them.
    pub(crate) async fn encode(self, to: NodeId, budget: &Budget) -> Bytes {
        let Self { response, memory } = self;
        let bytes = response.encode();
        let size = bytes.len();
        if size > PEER_ANSWER_BYTES_MAX {
            tracing::warn!(%to, size, "an answer that is too large to be sent");
            return Response::Refused(format!("an answer of {size} bytes is too large")).encode();
        }
        // The outcomes of batches take less than the batches, which their request has memory for.
        if size <= PEER_ANSWER_BYTES_FREE
            || matches!(response, Response::Appended(_) | Response::Published { .. })
        {
            return bytes;
        }
        drop(response);
        let memory = match memory.into_taken() {
            Some(memory) => Some(memory),
            None => budget.reserve_answer(to, size).await,
        };
        let Some(mut memory) = memory else {
            return bytes;
        };
        memory.shrink_to(size);
        Bytes::from_owner(Held {
            bytes,
            _permit: memory,
        })
    }
}

/// The bytes of an answer, which keep their memory for as long as anybody has them.
struct Held {
    bytes: Bytes,
    _permit: PeerPermit,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The answer of a node that does not lead what it is asked about.
pub(crate) fn not_leader(node: &Node, leader: Option<NodeId>) -> Response {
    let revision = node.catalog().revision();
    Response::NotLeader { leader, revision }
}
