//! Appends to a gossip topic: to this node's origin log, or through another node if this one is drained or
//! its disk hangs.

use std::sync::Arc;

use broker_api::error::{Outage, PublishError, TopicRef};
use broker_api::{Acks, NodeSet, Receipt};
use broker_partitions::replica::ids::marker::{Fingerprint, is_marked};
use broker_partitions::replica::{AppendOutcome, Replica};
use broker_partitions::topic::GossipTopic;
use broker_partitions::topic::duplicates::find_copies;
use broker_partitions::topic::gossiped::origin_of;
use broker_remote::CALL_TIMEOUT;
use model::{LeaderEpoch, Mode, PartitionIndex, TopicId};
use sorted::SortedSet;
use tokio::time::Instant;
use wire::{Batch, BatchHeader};

use super::PublishService;
use super::check::{CheckedPublish, PublishRoute};
use super::retries::ReceiptLookup;

impl PublishService {
    /// Appends a batch to this node's origin log, unless it is a retry of a batch in another origin log.
    pub(super) async fn append_own(
        &self,
        checked: &CheckedPublish<'_>,
        topic: &GossipTopic,
        index: PartitionIndex,
        mut batch: Batch,
    ) -> Result<Option<Receipt>, PublishError> {
        let acks = checked.acks;
        let now = checked.time(self.node.time());
        if checked.may_have_later(now) {
            batch = Box::pin(self.date_batch(topic, batch, now)).await;
        }

        let own = checked.partition(index)?.index;
        let mut header = batch.header();
        let is_other = |log: &Arc<Replica>| log.id.index != own;
        let original = header.producer.and_then(|_| {
            let mut others = topic.replicas().filter(is_other);
            others.find_map(|log| log.receipt_of(&batch))
        });

        let mut receipt = if let Some(original) = original {
            self.with_origin(original)
        } else if let Some(found) = self.find_elsewhere(topic, own, header).await {
            return Ok(Some(self.with_origin(found)));
        } else {
            match self.append_one(checked, own, batch.clone()).await {
                Ok(Some(receipt)) => receipt,
                Err(error) if is_drained(&error) => {
                    let taken = Box::pin(self.append_elsewhere(topic, batch, acks)).await?;
                    return Ok((acks != Acks::None).then_some(taken));
                }
                other => return other,
            }
        };

        if header.producer.is_some() && !receipt.duplicate {
            // Another node may have accepted the same batch concurrently. Record any such duplicate, so that readers
            // get only one copy.
            header.base_offset = receipt.offset;
            self.gossip
                .note_duplicates(topic.partition_id(own), &[header])
                .await;
        }

        let nodes = self
            .until_spread(checked, &receipt, header.record_count)
            .await?;
        receipt.add_nodes(&nodes);
        Ok(Some(receipt))
    }

    /// Returns the original receipt if a local replica of any origin log has already committed the batch.
    pub(super) fn receipt_in_logs(&self, topic: &GossipTopic, batch: &Batch) -> Option<Receipt> {
        let known = topic.replicas().find_map(|log| log.receipt_of(batch));
        known.map(|receipt| self.with_origin(receipt))
    }

    /// Like [`Self::receipt_in_logs`] for a closed topic, but also recognises a message by its id.
    pub(super) async fn find_in_logs(&self, topic: &GossipTopic, batch: &Batch) -> ReceiptLookup {
        match Fingerprint::of(batch) {
            Some(message) => self.find_id_in_logs(topic, message).await,
            None => Ok(self.receipt_in_logs(topic, batch)),
        }
    }

    /// Adds the node that writes the origin log to the receipt's nodes. Used for a batch that was found on this node's
    /// disk.
    pub(super) fn with_origin(&self, mut receipt: Receipt) -> Receipt {
        if let Some(origin) = origin_of(&self.node.catalog(), receipt.partition) {
            receipt.add_nodes(&NodeSet::of(origin));
        }
        receipt
    }

    /// Waits like [`Self::until_spread`] for the records of a publish, and adds the nodes to their receipts. The receipt of a
    /// duplicate may point to an earlier offset, or into another origin log.
    pub(super) async fn until_all_spread(
        &self,
        checked: &CheckedPublish<'_>,
        receipts: &mut [Option<Receipt>],
    ) -> Result<(), PublishError> {
        if !matches!(checked.route, PublishRoute::OwnLog { .. }) {
            return Ok(());
        }

        let logs = SortedSet::from_iter(receipts.iter().flatten().map(|it| it.partition));
        for log in logs {
            let of_log = receipts.iter().flatten().filter(|it| it.partition == log);
            let Some(last) = of_log.max_by_key(|it| it.offset) else {
                continue;
            };
            let nodes = self.until_spread(checked, last, 1).await?;
            for receipt in receipts
                .iter_mut()
                .flatten()
                .filter(|it| it.partition == log)
            {
                receipt.add_nodes(&nodes);
            }
        }
        Ok(())
    }

    /// Waits until gossip has replicated `count` records to as many disks as the publisher requested. Returns the nodes
    /// that have the records, or an empty set if the publish did not go to this node's origin log.
    async fn until_spread(
        &self,
        checked: &CheckedPublish<'_>,
        first: &Receipt,
        count: u32,
    ) -> Result<NodeSet, PublishError> {
        let PublishRoute::OwnLog { disks, .. } = checked.route else {
            return Ok(NodeSet::EMPTY);
        };
        let log = checked.topic.partition_id(first.partition);
        let until = checked.options.until;
        let end = first.offset.saturating_add(count.into());
        self.gossip.until_on_disks(log, end, disks, until).await
    }

    /// Searches the other origin logs on disk for a batch that is too old to be in their producer tables. Also records
    /// that the batch is about to be appended to this node's log.
    async fn find_elsewhere(
        &self,
        topic: &GossipTopic,
        own: PartitionIndex,
        header: BatchHeader,
    ) -> Option<Receipt> {
        let others = topic.gossip.duplicates.note(own, &header).into_iter();
        let others = Vec::from_iter(others.map(|index| topic.partition_id(index)));
        if others.is_empty() {
            return None;
        }

        let found = self.node.on_disk(move |store| {
            others.into_iter().find_map(|log| {
                let (_, offset) = find_copies(store, log, vec![header]).pop()?;
                Some((log.index, offset))
            })
        });
        let (partition, offset) = found.await.ok()??;
        Some(Receipt {
            mode: Mode::Gossip,
            partition,
            offset,
            leader_epoch: LeaderEpoch(0),
            timestamp: header.max_timestamp,
            duplicate: true,
            copies: 1,
            nodes: NodeSet::of(self.node.id()),
        })
    }

    /// Forwards a batch of a gossip topic to another node's origin log.
    pub(crate) async fn append_elsewhere(
        &self,
        topic: &GossipTopic,
        batch: Batch,
        acks: Acks,
    ) -> AppendOutcome {
        if let Some(original) = self.receipt_in_logs(topic, &batch) {
            return Ok(original);
        }

        // Upgrade `Acks::None`: without a response, this node cannot know that the other node took the batch.
        let acks = match acks {
            Acks::None => Acks::Usual,
            acks => acks,
        };

        let revision = topic.agreed().changed;
        let until = Instant::now() + CALL_TIMEOUT;
        let mut why = Outage::Isolated;
        for node in self.gossip.forwarding_targets(topic) {
            let budget = &self.node.budget;
            let _permit = budget.reserve_remote(node, batch.bytes().len()).await?;
            let limit = until.saturating_duration_since(Instant::now());
            let taken = self
                .append_at(node, revision, topic.id, batch.clone(), acks, limit)
                .await;
            if taken.as_ref().is_err_and(|it| it.code().is_transient()) {
                self.gossip.note_failed_forward(node);
            }

            why = match taken {
                Ok(receipt) => return Ok(receipt),
                Err(error) if !allows_next_node(&error, &batch) => return Err(error),
                Err(PublishError::LeaderUnavailable(why)) => why,
                Err(error) => Outage::Publish(Box::new(error)),
            };
            if Instant::now() >= until {
                break;
            }
        }

        if !self.gossip.forwards_publishes(topic.id) {
            return Err(drained());
        }
        Err(PublishError::LeaderUnavailable(Outage::NoOtherOrigin(
            Box::new(why),
        )))
    }

    pub(crate) async fn append_for_drained(
        &self,
        topic: TopicId,
        batch: Batch,
        acks: Acks,
    ) -> AppendOutcome {
        let unknown = || broker_api::error::TopicError::Unknown(TopicRef::Id(topic));
        let topic = self.topics.by_id(topic).ok_or_else(unknown)?;
        if let Some(closed) = topic.as_gossip().filter(|it| it.is_closed()) {
            if let Some(known) = self.find_in_logs(&closed, &batch).await? {
                return Ok(known);
            }
            // Do not fall through to the append, whose deduplication would also match the id of a late message (one
            // after its log's final offset). If two nodes republish late messages with the same id, each could then
            // skip its own copy because the other node has one, and the message would be lost.
            if is_marked(&batch) {
                return Err(PublishError::Superseded);
            }
        }
        if self.gossip.forwards_publishes(topic.id) || self.node.is_disk_stalled() {
            return Err(drained());
        }
        let topic = topic.as_gossip().ok_or(PublishError::Superseded)?;
        let own = self.gossip.begin_own_log(&topic).await?;
        let taken = Box::pin(self.append_in(&topic, own, batch, acks, None)).await?;
        taken.ok_or_else(PublishError::stopping)
    }
}

/// Returns true if a batch may be retried on another node after this error.
fn allows_next_node(error: &PublishError, batch: &Batch) -> bool {
    use PublishError::{OutcomeUnknown, Partial, Superseded, TooManyIds, TooManyProducers};
    match error {
        // Without a producer id or a message id, a retry on another node could deliver the batch twice.
        OutcomeUnknown(_) if batch.header().producer.is_none() && !is_marked(batch) => false,
        Superseded | Partial { .. } | TooManyIds | TooManyProducers => false,
        _ => error.code().is_transient() || error.code() == model::ErrorCode::StoreStopped,
    }
}

pub(crate) const fn drained() -> PublishError {
    PublishError::LeaderUnavailable(Outage::Drained)
}

pub(crate) const fn is_drained(error: &PublishError) -> bool {
    matches!(error, PublishError::LeaderUnavailable(Outage::Drained))
}
