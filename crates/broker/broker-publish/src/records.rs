//! Publishes records: builds their batches, appends those, and gives each record its receipt.

use std::sync::Arc;

use broker_access::Permit;
use broker_api::error::PublishError;
use broker_api::{Acks, Publish, PublishOutcome, Receipt, check_id};
use broker_partitions::replica::AppendOutcome;
use broker_partitions::topic::Topic;
use futures_util::future::BoxFuture;

use super::PublishService;
use super::batches::{PartitionBatch, build};
use super::check::{CheckedPublish, PublishRoute};
use super::gossiped::is_drained;
use super::merge::mergeable;

impl PublishService {
    /// Publishes records, and returns their receipts in order. Returns no receipts with [`Acks::None`]. `permit`
    /// authorizes creating a missing topic.
    pub async fn publish(
        &self,
        publish: Publish,
        acks: Acks,
        permit: Permit<'_>,
    ) -> Result<Vec<Receipt>, PublishError> {
        let PublishOutcome { receipts, refusal } = self.publish_each(publish, acks, permit).await?;
        let Some(cause) = refusal else {
            return Ok(receipts.into_iter().flatten().collect());
        };
        Err(match receipts.iter().flatten().count() {
            0 => cause,
            acknowledged => PublishError::Partial {
                acknowledged,
                of: receipts.len(),
                cause: cause.to_string(),
            },
        })
    }

    /// Publishes records, and reports the outcome of each, so that a partial failure is visible.
    pub fn publish_each<'a>(
        &'a self,
        mut publish: Publish,
        acks: Acks,
        permit: Permit<'a>,
    ) -> BoxFuture<'a, Result<PublishOutcome, PublishError>> {
        Box::pin(async move {
            if publish.records.is_empty() {
                return Err(PublishError::Empty);
            }
            let mut has_ids = false;
            for record in &publish.records {
                has_ids |= check_id(record).inspect_err(|_| self.count_refusal())?;
            }
            let topic = match permit {
                // The node's own publishes must not recreate a topic that was deleted while they were in flight.
                Permit::Node => self.topics.find_topic(&publish.topic).await?,
                _ => self.topics.topic_to_publish(&publish.topic, permit).await?,
            };
            if let Some(principal) = permit.principal() {
                self.stamp(&topic, principal.user(), &mut publish.records);
            }
            let max = topic.max_message_bytes();
            if has_ids {
                self.publish_with_ids(&topic, publish, acks, max, permit)
                    .await
            } else {
                self.publish_to(&topic, publish, acks, max, permit).await
            }
        })
    }

    pub(super) async fn publish_to(
        &self,
        topic: &Arc<Topic>,
        mut publish: Publish,
        acks: Acks,
        bytes_max: usize,
        permit: Permit<'_>,
    ) -> Result<PublishOutcome, PublishError> {
        let checked = match self.check(topic, acks).await {
            Err(PublishError::Superseded) => {
                Box::pin(self.topics.successor_of(topic)).await?;
                return self.publish_each(publish, acks, permit).await;
            }
            checked => checked?,
        };
        let checked = &CheckedPublish {
            bytes_max,
            ..checked
        };

        let now = checked.time(self.node.time());
        if checked.may_have_later(now) {
            Box::pin(self.date_records(topic, &mut publish.records, now)).await;
        }

        // Keep the records for a retry if other nodes are involved: the append may find that the topic was superseded,
        // or that this node is drained.
        let keeps_records = topic.has_copies();
        let (outcomes, entries, publish) = if let Some(record) = mergeable(checked, &publish) {
            let appended = self.append_merged(topic, checked, &publish, record, now);
            let (outcome, entry) = appended.await.inspect_err(|_| self.count_refusal())?;
            (vec![outcome], vec![entry], keeps_records.then_some(publish))
        } else {
            let (batches, entries) =
                build(checked, &publish, now).inspect_err(|_| self.count_refusal())?;
            let publish = keeps_records.then_some(publish);
            let outcomes = Box::pin(self.append_all(checked, batches)).await;
            (outcomes, entries, publish)
        };

        let refusals = outcomes.iter().filter_map(|it| it.as_ref().err());
        // Report an error that says that records may have been written, if there is one. Otherwise report the first
        // error.
        let refusal = refusals.min_by_key(|it| match it {
            PublishError::OutcomeUnknown(_) => 0,
            // A reused id affects only one record, so it must not hide a retriable error.
            PublishError::IdReused => 2,
            _ => 1,
        });
        if acks == Acks::None {
            let receipts = Vec::new();
            let refusal = refusal.cloned();
            return Ok(PublishOutcome { receipts, refusal });
        }

        let uses_append_time = topic.timestamp_rules().uses_append_time;
        let mut receipts: Vec<_> = entries
            .iter()
            .map(|it| it.receipt(&outcomes, uses_append_time))
            .collect();
        self.until_all_spread(checked, &mut receipts).await?;

        let refusal = match (refusal, publish) {
            (Some(cause), Some(rest))
                if *cause == PublishError::Superseded || is_drained(cause) =>
            {
                let predecessor = (*cause == PublishError::Superseded).then_some(topic);
                let published =
                    Box::pin(self.publish_rest(predecessor, rest, &mut receipts, acks, permit));
                published.await.err()
            }
            (refusal, _) => refusal.cloned(),
        };
        Ok(PublishOutcome { receipts, refusal })
    }

    /// Appends batches in order and waits for all outcomes. Stops accepting at the first rejection.
    async fn append_all(
        &self,
        checked: &CheckedPublish<'_>,
        batches: Vec<PartitionBatch>,
    ) -> Vec<AppendOutcome> {
        let CheckedPublish { topic, options, .. } = *checked;
        let mut outcomes = Vec::with_capacity(batches.len());
        let mut accepted = Vec::with_capacity(batches.len());

        let accepting = async {
            for (index, batch) in batches {
                if let PublishRoute::OtherNode(topic) = &checked.route {
                    let taken = Box::pin(self.append_elsewhere(topic, batch, checked.acks));
                    outcomes.push(match taken.await {
                        Err(PublishError::IdReused) => Err(PublishError::IdReused),
                        taken => Ok(taken?),
                    });
                } else {
                    let partition = checked.partition(index)?;
                    let batch = self.accept(topic, partition, batch, options).await?;
                    accepted.push((partition, batch));
                }
            }
            Ok(())
        };
        let refusal = accepting.await.err();

        if options.acks != Acks::None {
            for (partition, accepted) in accepted {
                outcomes.push(self.outcome(topic, partition, accepted, options).await);
            }
        }

        outcomes.extend(refusal.map(Err));
        let named = |it: AppendOutcome| it.map_err(|error| self.with_root_cause(error, topic));
        outcomes.into_iter().map(named).collect()
    }
}
