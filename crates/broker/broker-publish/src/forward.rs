//! Forwards batches to a remote leader, and appends the batches that other nodes forward.

use broker_api::error::PublishError;
use broker_api::{Acks, Receipt};
use broker_partitions::partition::Partition;
use broker_partitions::partition::senders::ProducerIdLease;
use broker_partitions::replica::{AppendOutcome, deposed};
use broker_partitions::topic::Topic;
use tokio::sync::oneshot;
use tokio::time::timeout_at;
use wire::Batch;

use super::check::AppendOptions;
use super::{AcceptedBatch, PublishService};
use crate::forwarder::is_idempotent;

pub(super) struct ForwardedBatch<'a> {
    outcome: oneshot::Receiver<AppendOutcome>,
    original: Box<Batch>,
    /// The batch as forwarded. If the original cannot be deduplicated, this node may have added a producer id of its
    /// own, so that it can retry safely.
    batch: Batch,
    sent: Option<ProducerIdLease<'a>>,
}

impl PublishService {
    pub(super) async fn forward<'a>(
        &self,
        topic: &Topic,
        partition: &'a Partition,
        batch: Batch,
        options: AppendOptions,
    ) -> Result<ForwardedBatch<'a>, PublishError> {
        let _append_lock = partition.lock_appends().await;
        let me = self.node.id();
        let leader = partition.agreed().leader;

        // This node is the leader, but failed to create its replica.
        if leader == Some(me)
            && let Some(why) = self.topics.applied.failure(topic.id)
        {
            return Err(why.into());
        }

        let to = leader.unwrap_or(me);
        let memory = self
            .node
            .budget
            .reserve_remote(to, batch.bytes().len())
            .await?;

        let id = topic.partition_id(partition.index);
        let original = Box::new(batch.clone());
        let (batch, sent) = match options.acks {
            Acks::None => (batch, None),
            _ if is_idempotent(&batch) => (batch, None),
            _ => partition.senders.attach(batch, || self.producer_ids.next()),
        };

        let AppendOptions { acks, until } = options;
        let outcome = self
            .forwarder
            .append(id, batch.clone(), acks, memory, until);
        Ok(ForwardedBatch {
            outcome,
            original,
            batch,
            sent,
        })
    }

    /// Waits for the leader's response. If this node becomes the leader in the meantime, appends the batch locally. The
    /// local replica deduplicates the batch if the old leader had already replicated it.
    pub(super) async fn forwarded_outcome(
        &self,
        topic: &Topic,
        partition: &Partition,
        forwarded: ForwardedBatch<'_>,
        options: AppendOptions,
    ) -> AppendOutcome {
        let batch = Batch::clone(&forwarded.original);
        let as_sent = forwarded.batch.clone();
        let has_forwarding_id = forwarded.sent.is_some();
        let error = match forwarded.outcome().await {
            Ok(receipt) => return Ok(receipt),
            Err(error) => error,
        };
        let can_retry = is_idempotent(&as_sent);
        let id = topic.partition_id(partition.index);
        match error {
            // An earlier batch with this node's producer id was lost, so the leader rejected this batch as out of
            // order. It was not written, and can be resent.
            PublishError::OutOfOrder { .. } if has_forwarding_id => {
                let accepted = self.accept(topic, partition, batch, options).await?;
                accepted.outcome().await
            }
            PublishError::LeaderUnavailable(_) if self.node.leads(id) => {
                self.take_over(topic, partition, batch, options).await
            }
            PublishError::OutcomeUnknown(_) if can_retry && self.node.leads(id) => {
                let mut retried = self
                    .take_over(topic, partition, as_sent.clone(), options)
                    .await;

                // The local log lacks an earlier batch with this node's producer id. Accept the gap in the sequence
                // numbers instead of changing the id. A replica that has stored the first attempt may still be elected,
                // and would not recognise the batch as a duplicate under another id.
                if has_forwarding_id
                    && let Err(PublishError::OutOfOrder { .. }) = retried
                    && let Some((replica, producer)) =
                        partition.led().zip(as_sent.header().producer)
                {
                    replica.skip_to(producer);
                    retried = self.take_over(topic, partition, as_sent, options).await;
                }

                match retried {
                    Ok(receipt) => Ok(Receipt {
                        // If this node added the producer id, the duplicate comes from this node's retry. The publisher
                        // sent the batch only once.
                        duplicate: receipt.duplicate && !has_forwarding_id,
                        ..receipt
                    }),
                    // The first attempt may have succeeded, so the outcome stays unknown.
                    Err(_) => Err(error),
                }
            }
            error => Err(error),
        }
    }

    /// Appends a batch locally after this node has replaced the leader.
    async fn take_over(
        &self,
        topic: &Topic,
        partition: &Partition,
        batch: Batch,
        options: AppendOptions,
    ) -> AppendOutcome {
        // The catalog already names this node as leader, but the local replica may not have taken that role yet.
        let revision = self.node.catalog().revision();
        let _ = timeout_at(options.until, self.topics.applied.reached(revision)).await;
        let accepted = self.accept(topic, partition, batch, options).await?;
        accepted.outcome().await
    }

    /// Appends batches forwarded by another node, in order. Each succeeds or fails on its own, because they come from
    /// different publishers. The forwarding node has already checked their sizes.
    pub(crate) async fn append_forwarded(
        &self,
        topic: &Topic,
        partition: &Partition,
        batches: Vec<Batch>,
        acks: Acks,
    ) -> Vec<AppendOutcome> {
        let mut accepted = Vec::with_capacity(batches.len());
        for batch in batches {
            accepted.push(self.accept_forwarded(topic, partition, batch, acks).await);
        }
        let mut outcomes = Vec::with_capacity(accepted.len());
        for accepted in accepted {
            let outcome = match accepted {
                Ok(batch) => batch.outcome().await,
                Err(error) => Err(error),
            };
            outcomes.push(outcome.map_err(|error| self.with_root_cause(error, topic)));
        }
        outcomes
    }

    /// Accepts a forwarded batch, which is never forwarded again.
    async fn accept_forwarded(
        &self,
        topic: &Topic,
        partition: &Partition,
        batch: Batch,
        acks: Acks,
    ) -> Result<AcceptedBatch<'static>, PublishError> {
        let _append_lock = partition.lock_appends().await;
        let Some(partition) = partition.led() else {
            return Err(deposed());
        };
        match self
            .append_local(topic, &partition, batch, acks, None)
            .await
        {
            // This node is shutting down, so the sender should retry with the next leader.
            Err(PublishError::Stopped(_)) if self.node.is_closed() => Err(deposed()),
            taken => taken.map(AcceptedBatch::Local),
        }
    }
}

impl ForwardedBatch<'_> {
    pub(super) async fn outcome(self) -> AppendOutcome {
        let outcome = self.outcome.await;
        let mut receipt = outcome.unwrap_or_else(|_| Err(PublishError::stopping()))?;
        if let Some(sent) = self.sent {
            // This node added the producer id, so a duplicate stems from its own retry, not the publisher's.
            receipt.duplicate = false;
            sent.placed();
        }
        Ok(receipt)
    }
}
