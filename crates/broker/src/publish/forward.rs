//! Batches for a partition that another node leads: sending them, and taking those that other nodes send.

use tokio::sync::oneshot;
use tokio::time::timeout_at;
use wire::Batch;

use super::check::{Asked, check_size};
use super::{Accepted, Publishing};
use crate::api::{Acks, Receipt};
use crate::error::PublishError;
use crate::partition::Partition;
use crate::partition::senders::Sent;
use crate::replica::{Appended, deposed};
use crate::topic::Topic;

/// A batch on its way to another node.
pub(super) struct Forwarded<'a> {
    outcome: oneshot::Receiver<Appended>,
    /// As it came.
    original: Box<Batch>,
    /// As it was sent.
    batch: Batch,
    sent: Option<Sent<'a>>,
}

impl Publishing {
    /// Sends a batch to the leader of its partition, after the earlier ones.
    pub(super) async fn forward<'a>(
        &self,
        topic: &Topic,
        partition: &'a Partition,
        batch: Batch,
        asked: Asked,
    ) -> Result<Forwarded<'a>, PublishError> {
        let _line = partition.lock_appends().await;
        let (me, leader) = (self.node.id(), partition.agreed().leader);
        // It should be here, and could not be made.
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
        let (batch, sent) = match asked.acks {
            Acks::None => (batch, None),
            _ => partition.senders.give(batch, || self.producer_ids.next()),
        };
        let outcome = self
            .remote
            .append(id, batch.clone(), asked.acks, memory, asked.until);
        Ok(Forwarded {
            outcome,
            original,
            batch,
            sent,
        })
    }

    /// The leader's answer. If this node leads by now, it takes the batch itself: its copy recognises one that the last
    /// leader had taken.
    pub(super) async fn forwarded_outcome(
        &self,
        topic: &Topic,
        partition: &Partition,
        forwarded: Forwarded<'_>,
        asked: Asked,
    ) -> Appended {
        let (batch, as_sent) = (Batch::clone(&forwarded.original), forwarded.batch.clone());
        let is_signed = forwarded.sent.is_some();
        let error = match forwarded.outcome().await {
            Ok(receipt) => return Ok(receipt),
            Err(error) => error,
        };
        let is_known_again = as_sent.header().producer.is_some();
        match error {
            // One before it under the same identity was not taken, and so neither was this one.
            PublishError::OutOfOrder { .. } if is_signed => {
                let accepted = self.accept(topic, partition, batch, asked).await?;
                accepted.outcome().await
            }
            PublishError::LeaderUnavailable(_) if self.is_next(topic, partition) => {
                self.take_over(topic, partition, batch, asked).await
            }
            PublishError::OutcomeUnknown(_) if is_known_again && self.is_next(topic, partition) => {
                match self.take_over(topic, partition, as_sent, asked).await {
                    Ok(receipt) => Ok(Receipt {
                        // The publisher has sent it once.
                        duplicate: receipt.duplicate && !is_signed,
                        ..receipt
                    }),
                    Err(PublishError::OutOfOrder { .. }) if is_signed => {
                        self.take_over(topic, partition, batch, asked).await
                    }
                    // Whatever goes wrong now, the first try may have gone well.
                    Err(_) => Err(error),
                }
            }
            error => Err(error),
        }
    }

    /// Takes a batch whose leader is gone, now that this node leads.
    async fn take_over(
        &self,
        topic: &Topic,
        partition: &Partition,
        batch: Batch,
        asked: Asked,
    ) -> Appended {
        // It is agreed on, and this node may not have followed yet.
        let revision = self.node.catalog().revision();
        let _ = timeout_at(asked.until, self.topics.applied.reached(revision)).await;
        let accepted = self.accept(topic, partition, batch, asked).await?;
        accepted.outcome().await
    }

    /// Whether the cluster has agreed that this node leads a partition.
    fn is_next(&self, topic: &Topic, partition: &Partition) -> bool {
        let catalog = self.node.catalog();
        let state = catalog.partition(topic.partition_id(partition.index));
        state.is_some_and(|state| state.is_led_by(self.node.id()))
    }

    /// Appends batches that brokers of other nodes pass on. Each is taken or refused by itself, for they
    /// are of different publishers; those that are taken keep their order.
    pub(crate) async fn append_forwarded(
        &self,
        topic: &Topic,
        partition: &Partition,
        batches: Vec<Batch>,
        acks: Acks,
    ) -> Vec<Appended> {
        let mut accepted = Vec::with_capacity(batches.len());
        for batch in batches {
            accepted.push(match check_size(topic, &batch) {
                Ok(()) => self.accept_forwarded(partition, batch, acks).await,
                Err(error) => Err(error),
            });
        }
        let mut outcomes = Vec::with_capacity(accepted.len());
        for accepted in accepted {
            let outcome = match accepted {
                Ok(batch) => batch.outcome().await,
                Err(error) => Err(error),
            };
            outcomes.push(outcome.map_err(|error| self.or_unknown_topic(error, topic)));
        }
        outcomes
    }

    /// A forwarded batch is not forwarded again.
    async fn accept_forwarded(
        &self,
        partition: &Partition,
        batch: Batch,
        acks: Acks,
    ) -> Result<Accepted<'static>, PublishError> {
        let _line = partition.lock_appends().await;
        let Some(partition) = partition.led() else {
            return Err(deposed());
        };
        match self.append_local(&partition, batch, acks).await {
            // It came while the node was closing: the next leader takes it.
            Err(PublishError::Stopped(_)) if self.node.is_closed() => Err(deposed()),
            taken => taken.map(Accepted::Local),
        }
    }
}

impl Forwarded<'_> {
    pub(super) async fn outcome(self) -> Appended {
        let outcome = self.outcome.await;
        let mut receipt = outcome.unwrap_or_else(|_| Err(PublishError::stopping()))?;
        if let Some(sent) = self.sent {
            // The publisher has sent it once.
            receipt.duplicate = false;
            sent.placed();
        }
        Ok(receipt)
    }
}
