//! Sends origin logs to other nodes, and asks for theirs.

use std::time::Duration;

use catalog::ProvisionalTopic;
use model::{Mode, NodeId, Offset, PartitionId, PartitionIndex, TopicId};
use tokio::time::Instant;
use wire::Batch;

use super::message::origin::LogExtent;
use super::message::receipt::PeerReceipt;
use super::message::{Ask, Pushed, Response};
use super::{Remote, Trouble, unexpected, unfitting};
use crate::api::{Acks, FetchedPartition, Receipt};
use crate::error::{Outage, PublishError};
use crate::metadata::provisional::Stage;

/// How long records may take to another node's disk.
const PUSH_PATIENCE: Duration = Duration::from_secs(10);
const ANSWER_PATIENCE: Duration = Duration::from_secs(3);

impl Remote {
    /// Pushes records; gives how far each log is on the other disk.
    pub(crate) async fn push(
        &self,
        to: NodeId,
        revision: u64,
        parts: Vec<Pushed>,
    ) -> Result<Vec<Option<Offset>>, String> {
        let count = parts.len();
        let ask = Ask::Push { parts };
        match self.ask(to, revision, ask, PUSH_PATIENCE).await {
            Ok(Response::Taken(ends)) if ends.len() == count => Ok(ends),
            other => Err(unexpected(to, other).to_string()),
        }
    }

    /// Whether a node has a log up to here in time.
    pub(crate) async fn has(
        &self,
        node: NodeId,
        log: PartitionId,
        end: Offset,
        until: Instant,
    ) -> bool {
        let wait = until.saturating_duration_since(Instant::now());
        let ask = Ask::Await { log, end, wait };
        let answer = self.ask(node, 0, ask, wait).await;
        matches!(answer, Ok(Response::Taken(ends)) if ends.iter().flatten().any(|there| *there >= end))
    }

    /// Tells how far logs are here; gives those that are further there.
    pub(crate) async fn tell_heads(
        &self,
        to: NodeId,
        topic: TopicId,
        revision: u64,
        heads: Vec<(PartitionIndex, Offset)>,
        is_all: bool,
    ) -> Result<Vec<(PartitionIndex, Offset)>, String> {
        let ask = Ask::Tell {
            topic,
            heads,
            is_all,
        };
        match self.ask(to, revision, ask, ANSWER_PATIENCE).await {
            Ok(Response::Ahead(heads)) => Ok(heads),
            other => Err(unexpected(to, other).to_string()),
        }
    }

    /// Makes a node keep a topic, or no longer.
    pub(crate) async fn subscribe(
        &self,
        node: NodeId,
        topic: TopicId,
        revision: u64,
        is_on: bool,
    ) -> Result<(), Outage> {
        let ask = Ask::Subscribe { topic, is_on };
        match self.ask(node, revision, ask, PUSH_PATIENCE).await {
            Ok(Response::Noted) => Ok(()),
            other => Err(unexpected(node, other)),
        }
    }

    /// Lets a node take a batch for a gossiped topic; gives in which log it is, and where.
    pub(crate) async fn take_for(
        &self,
        node: NodeId,
        revision: u64,
        topic: TopicId,
        (batch, acks): (Batch, Acks),
        patience: Duration,
    ) -> Result<Receipt, PublishError> {
        let ask = Ask::Take { topic, batch, acks };
        match self.ask(node, revision, ask, patience).await {
            Ok(Response::TakenFor { taken, copies }) => {
                taken.map(|(log, place)| PeerReceipt { copies, ..place }.receipt(Mode::Gossip, log))
            }
            Ok(_) => Err(PublishError::OutcomeUnknown(Outage::UnexpectedResponse(
                node,
            ))),
            Err(Trouble::Unknown(why)) => Err(PublishError::OutcomeUnknown(why)),
            Err(trouble) => Err(PublishError::LeaderUnavailable(trouble.into_cause())),
        }
    }

    /// Announces a provisional topic to a node, and returns its stage there.
    pub(crate) async fn announce(
        &self,
        node: NodeId,
        revision: u64,
        topic: &ProvisionalTopic,
    ) -> Result<Option<Stage>, String> {
        let ask = Ask::Provisional {
            topic: topic.id,
            name: topic.name.clone(),
        };
        match self.ask(node, revision, ask, ANSWER_PATIENCE).await {
            Ok(Response::Stage(stage)) => Ok(stage),
            other => Err(unexpected(node, other).to_string()),
        }
    }

    /// Which logs of a topic a node has; `None` when it does not answer.
    pub(crate) async fn logs(&self, node: NodeId, topic: TopicId) -> Option<Vec<LogExtent>> {
        let asked = self.ask(node, 0, Ask::Logs { topic }, ANSWER_PATIENCE);
        match asked.await {
            Ok(Response::Logs(logs)) => Some(logs),
            _ => None,
        }
    }

    /// Asks for what comes next in a log.
    pub(crate) async fn pull(
        &self,
        to: NodeId,
        revision: u64,
        log: PartitionId,
        from: Offset,
        max_bytes: usize,
    ) -> Result<FetchedPartition, String> {
        let max_bytes = u32::try_from(max_bytes).unwrap_or(u32::MAX);
        let ask = Ask::Pull {
            log,
            from,
            max_bytes,
        };
        match self.ask(to, revision, ask, PUSH_PATIENCE).await {
            Ok(Response::Fetched(parts)) => {
                let part = parts.into_iter().next();
                part.ok_or_else(|| unfitting(to).into_text())
            }
            Ok(Response::FetchFailed(error)) => Err(error.to_string()),
            other => Err(unexpected(to, other).to_string()),
        }
    }
}
