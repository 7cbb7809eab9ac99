//! Looks up a message id in the local replicas of all origin logs of a gossip topic.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{Outage, PublishError};
use broker_partitions::replica::ids::marker::Fingerprint;
use broker_partitions::replica::{AppendOutcome, Replica};
use broker_partitions::topic::{GossipTopic, Topic};
use tokio::time::timeout;
use wire::Batch;

use crate::PublishService;
use crate::retries::ReceiptLookup;

/// The longest wait for the local write of the original message, when a duplicate of it arrives.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

impl PublishService {
    /// Returns the batch's outcome if another origin log already has its message id. The batch must then not be
    /// appended to `own`.
    ///
    /// The caller must hold the topic's `id_lookup` lock until it has appended the batch.
    pub(crate) async fn find_id_elsewhere(
        &self,
        topic: &Topic,
        own: &Replica,
        batch: &Batch,
    ) -> Result<Option<AppendOutcome>, PublishError> {
        let others = topic.replicas().filter(|log| log.id != own.id);
        let others = Vec::from_iter(others.filter(|log| log.has_had_ids()));
        if others.is_empty() {
            return Ok(None);
        }

        let message = Fingerprint::of(batch).filter(|it| own.offset_of_message(*it).is_none());
        let Some(message) = message else {
            return Ok(None);
        };
        match self.find_id_in(others, message).await {
            // Return this as the outcome of one batch. Failing the whole publish would also stop its later batches.
            Err(PublishError::IdReused) => {
                self.count_refusal();
                Ok(Some(Err(PublishError::IdReused)))
            }
            found => Ok(found?.map(Ok)),
        }
    }

    /// Looks up a message id in the origin logs of a closed topic. Ignores a late message (one after its log's final
    /// offset), because it will be republished under the same id.
    pub(crate) async fn find_id_in_logs(
        &self,
        topic: &GossipTopic,
        message: Fingerprint,
    ) -> ReceiptLookup {
        let is_late = |log: &Replica| {
            log.offset_of_message(message) >= Some(self.topics.span(topic, log.id.index).limit())
        };
        let logs = topic.replicas().filter(|log| !is_late(log));
        self.find_id_in(logs.collect(), message).await
    }

    /// Returns the message's receipt from the first log that has it. Nodes that were disconnected from each other may
    /// have accepted different messages under the same id. So if one log rejects the id as reused, that error is
    /// returned only if no other log has this message.
    async fn find_id_in(&self, logs: Vec<Arc<Replica>>, message: Fingerprint) -> ReceiptLookup {
        let mut refusal = None;
        for log in logs {
            if let Some(offset) = log.offset_of_message(message) {
                let written = timeout(WRITE_TIMEOUT, log.until_written(offset)).await;
                written.map_err(|_| PublishError::OutcomeUnknown(Outage::DiskTimeout))?;
            }
            match log.receipt_of_message(message) {
                Ok(Some(receipt)) => return Ok(Some(self.with_origin(receipt))),
                Ok(None) => {}
                Err(error) => refusal = Some(error),
            }
        }
        refusal.map_or(Ok(None), Err)
    }
}
