//! Takes batches in: every accepted batch gets an outcome, whether or not anybody waits for the answer.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};
use wire::Batch;

use super::Publishing;
use super::check::{Asked, check_size};
use super::gossiped::drained;
use crate::api::{Acks, Receipt};
use crate::error::{PublishError, TopicError};
use crate::partition::Partition;
use crate::partition::senders::Sent;
use crate::remote::too_late;
use crate::replica::{Appended, Replica, deposed, is_deposed};
use crate::topic::Topic;

/// How often to check whether a leader that has just begun serves.
const SERVING_INTERVAL: Duration = Duration::from_millis(2);

/// A batch that was accepted.
pub(super) enum Accepted<'a> {
    /// By this node.
    Local(oneshot::Receiver<Appended>),
    /// For another one, in the order of the line.
    Remote {
        outcome: oneshot::Receiver<Appended>,
        /// As it came.
        original: Box<Batch>,
        /// As it was sent.
        batch: Batch,
        sent: Option<Sent<'a>>,
    },
}

impl Publishing {
    /// What becomes of a batch. One that was for another node is taken here if this node leads by now: if the last leader
    /// had taken it, the copy here knows it again.
    pub(super) async fn outcome(
        &self,
        topic: &Topic,
        partition: &Partition,
        accepted: Accepted<'_>,
        asked: Asked,
    ) -> Appended {
        let Accepted::Remote {
            original: batch,
            batch: as_sent,
            sent,
            ..
        } = &accepted
        else {
            return match partition.replica().filter(|replica| replica.is_copied()) {
                Some(replica) => self.confirmed(&replica, asked, accepted.outcome()).await,
                None => accepted.outcome().await,
            };
        };
        let (batch, as_sent, is_signed) = (Batch::clone(batch), as_sent.clone(), sent.is_some());
        let error = match accepted.outcome().await {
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

    /// A leader that has just begun serves once all that it began with is committed.
    async fn until_serving(&self, partition: &Partition, until: Instant) {
        let begins = || {
            let is_mine = partition.agreed().leader == Some(self.node.id());
            is_mine && partition.replica().is_some_and(|replica| !replica.serves())
        };
        while begins() && Instant::now() < until && !self.node.is_closed() {
            sleep(SERVING_INTERVAL).await;
        }
    }

    /// Waits in line for the bytes' turn and hands the batch to the partition, or to the line of the
    /// node that leads it. Another node has `until` then to say what became of the batch.
    pub(super) async fn accept<'a>(
        &self,
        topic: &Topic,
        partition: &'a Partition,
        mut batch: Batch,
        asked: Asked,
    ) -> Result<Accepted<'a>, PublishError> {
        let Asked { acks, until } = asked;
        loop {
            if partition.led().is_none() {
                self.until_serving(partition, until).await;
            }
            if partition.led().is_none() {
                break;
            }
            let _line = partition.lock_appends().await;
            let Some(replica) = partition.led() else {
                continue;
            };
            // A batch that nobody else holds is given its place without being copied.
            let again = replica.is_copied().then(|| batch.clone());
            match (self.append_local(&replica, batch, acks).await, again) {
                // Another node leads in a moment.
                (Err(error), Some(again)) if is_deposed(&error) && Instant::now() < until => {
                    batch = again;
                }
                (taken, _) => return taken,
            }
        }
        let sent = timeout_at(until, self.send(topic, partition, batch, asked)).await;
        sent.unwrap_or_else(|_| {
            self.count_refusal();
            Err(too_late())
        })
    }

    /// The same for a batch that another node has passed on, which is not passed on again.
    pub(super) async fn accept_forwarded(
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
            taken => taken,
        }
    }

    async fn append_local(
        &self,
        replica: &Arc<Replica>,
        batch: Batch,
        acks: Acks,
    ) -> Result<Accepted<'static>, PublishError> {
        let is_origin = replica.is_origin_log();
        match is_origin {
            true => self.node.registration.check_alone()?,
            false => self.check_replicas(replica, acks)?,
        }
        // Before there is memory: a slow `hark.db` holds up this partition and no other.
        if batch.header().producer.is_some() {
            self.topics.note_producer(replica, &batch).await?;
        }
        let memory = self.node.budget.reserve_local(batch.bytes().len()).await?;
        if self.node.is_closed() {
            // The followers may have gone before they have it.
            return Err(PublishError::stopping());
        }
        // Looked at while others of this line wait, so that those who look after the line see all that was taken.
        if is_origin && self.gossip.passes_on(replica.id.topic) {
            return Err(drained());
        }
        match replica.append(&*self.node.store, batch, acks, memory) {
            Ok(answer) => Ok(Accepted::Local(answer)),
            Err(refusal) => {
                self.count_refusal();
                Err(Box::pin(self.confirm_refusal(replica, refusal)).await)
            }
        }
    }

    async fn send<'a>(
        &self,
        topic: &Topic,
        partition: &'a Partition,
        batch: Batch,
        asked: Asked,
    ) -> Result<Accepted<'a>, PublishError> {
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
        Ok(Accepted::Remote {
            outcome,
            original,
            batch,
            sent,
        })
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

    /// A partition that is gone, or that nobody leads any more, may mean that its topic is.
    pub(crate) fn or_unknown_topic(&self, error: PublishError, topic: &Topic) -> PublishError {
        let is_gone = match &error {
            PublishError::Topic(TopicError::Unknown(_)) => true,
            PublishError::LeaderUnavailable(_) => self.node.catalog().is_deleted(topic.id),
            _ => false,
        };
        if is_gone {
            TopicError::Unknown(topic.name.to_string()).into()
        } else {
            error
        }
    }
}

impl Accepted<'_> {
    /// What became of the batch.
    pub(super) async fn outcome(self) -> Appended {
        match self {
            // The store dropped its callback, which only a store that died does.
            Self::Local(appended) => appended
                .await
                .unwrap_or_else(|_| Err(PublishError::Stopped("the store is gone".to_owned()))),
            Self::Remote { outcome, sent, .. } => {
                let mut receipt = outcome
                    .await
                    .unwrap_or_else(|_| Err(PublishError::stopping()))?;
                if let Some(sent) = sent {
                    // The publisher has sent it once.
                    receipt.duplicate = false;
                    sent.placed();
                }
                Ok(receipt)
            }
        }
    }
}
