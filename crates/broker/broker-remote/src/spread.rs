//! The calls that gossip origin logs between nodes.

use std::time::Duration;

use broker_api::error::{Outage, PublishError};
use broker_api::{Acks, FetchedPartition, Receipt};
use broker_partitions::metadata::provisional::Stage;
use catalog::ProvisionalTopic;
use model::{Mode, NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use tokio::time::Instant;
use wire::Batch;

use super::message::origin::LogExtent;
use super::message::receipt::PeerReceipt;
use super::message::{Pushed, RequestKind, Response};
use super::version::VERSION_OF_MONITORING;
use super::{Remote, RpcError, unexpected, unexpected_response};

/// The timeout of calls that wait for the other node's disk.
const PUSH_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

impl Remote {
    pub async fn push(
        &self,
        to: NodeId,
        revision: u64,
        parts: Vec<Pushed>,
    ) -> Result<Vec<Option<Offset>>, String> {
        let count = parts.len();
        let request = RequestKind::Push { parts };
        match self.request(to, revision, request, PUSH_TIMEOUT).await {
            Ok(Response::Taken(ends)) if ends.len() == count => Ok(ends),
            other => Err(unexpected(to, other).to_string()),
        }
    }

    /// Returns true if `node` has a log up to `end` before the deadline.
    pub async fn has(&self, node: NodeId, log: PartitionId, end: Offset, until: Instant) -> bool {
        let wait = until.saturating_duration_since(Instant::now());
        let request = RequestKind::Await { log, end, wait };
        let answer = self.request(node, 0, request, wait).await;
        matches!(answer, Ok(Response::Taken(ends)) if ends.iter().flatten().any(|there| *there >= end))
    }

    /// Reports this node's end offsets, and returns the logs in which the receiver is ahead.
    pub async fn exchange_heads(
        &self,
        to: NodeId,
        topic: TopicId,
        revision: u64,
        heads: Vec<(PartitionIndex, Offset)>,
        is_all: bool,
    ) -> Result<Vec<(PartitionIndex, Offset)>, String> {
        let request = RequestKind::Tell {
            topic,
            heads,
            is_all,
        };
        match self.request(to, revision, request, RESPONSE_TIMEOUT).await {
            Ok(Response::Ahead(heads)) => Ok(heads),
            other => Err(unexpected(to, other).to_string()),
        }
    }

    pub async fn subscribe(
        &self,
        node: NodeId,
        topic: TopicId,
        revision: u64,
        is_on: bool,
    ) -> Result<(), Outage> {
        let request = RequestKind::Subscribe { topic, is_on };
        match self.request(node, revision, request, PUSH_TIMEOUT).await {
            Ok(Response::Noted) => Ok(()),
            other => Err(unexpected(node, other)),
        }
    }

    /// Appends a batch to the origin log of `node`, on behalf of this drained node.
    pub async fn append_via(
        &self,
        node: NodeId,
        revision: u64,
        topic: TopicId,
        (batch, acks): (Batch, Acks),
        request_timeout: Duration,
    ) -> Result<Receipt, PublishError> {
        let request = match self.has_announced(node, VERSION_OF_MONITORING) {
            true => RequestKind::TakeWithNodes { topic, batch, acks },
            false => RequestKind::Take { topic, batch, acks },
        };
        match self.request(node, revision, request, request_timeout).await {
            Ok(Response::Receipt(outcome)) => outcome,
            Ok(Response::TakenFor { taken, copies }) => {
                taken.map(|(log, place)| PeerReceipt { copies, ..place }.receipt(Mode::Gossip, log))
            }
            Ok(_) => Err(PublishError::OutcomeUnknown(Outage::UnexpectedResponse(
                node,
            ))),
            Err(RpcError::Unknown(why)) => Err(PublishError::OutcomeUnknown(why)),
            Err(error) => Err(PublishError::LeaderUnavailable(error.into_cause())),
        }
    }

    pub async fn announce(
        &self,
        node: NodeId,
        revision: u64,
        topic: &ProvisionalTopic,
    ) -> Result<Option<Stage>, String> {
        let request = RequestKind::Provisional {
            topic: topic.id,
            name: topic.name.clone(),
        };
        match self
            .request(node, revision, request, RESPONSE_TIMEOUT)
            .await
        {
            Ok(Response::Stage(stage)) => Ok(stage),
            other => Err(unexpected(node, other).to_string()),
        }
    }

    /// Lists a node's origin logs of a topic. Returns `None` if the node does not respond.
    pub async fn logs(&self, node: NodeId, topic: TopicId) -> Option<Vec<LogExtent>> {
        let asked = self.request(node, 0, RequestKind::Logs { topic }, RESPONSE_TIMEOUT);
        match asked.await {
            Ok(Response::Logs(logs)) => Some(logs),
            _ => None,
        }
    }

    pub async fn pull(
        &self,
        to: NodeId,
        revision: u64,
        log: PartitionId,
        from: Offset,
        max_bytes: usize,
    ) -> Result<FetchedPartition, String> {
        let max_bytes = u32::try_from(max_bytes).unwrap_or(u32::MAX);
        let request = RequestKind::Pull {
            log,
            from,
            max_bytes,
        };
        match self.request(to, revision, request, PUSH_TIMEOUT).await {
            Ok(Response::Fetched(parts)) => {
                let part = parts.into_iter().next();
                part.ok_or_else(|| unexpected_response(to).into_text())
            }
            Ok(Response::FetchFailed(error)) => Err(error.to_string()),
            other => Err(unexpected(to, other).to_string()),
        }
    }
}
