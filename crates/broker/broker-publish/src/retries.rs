//! Recognises the retry of a batch that a predecessor of the topic has stored.
//!
//! A closed partition responds to a retry with the original receipt, and rejects every other batch. To check a
//! predecessor, the node therefore sends it the batch as an ordinary append, which every release supports. The check is
//! needed only once per producer and partition: once the current topic has a batch of a producer, its later batches
//! cannot be in a predecessor.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{Outage, PublishError};
use broker_api::{Acks, Receipt};
use broker_partitions::partition::Partition;
use broker_partitions::replica::AppendOutcome;
use broker_partitions::replica::ids::marker::Fingerprint;
use broker_partitions::topic::gossiped::origin_of;
use broker_partitions::topic::{GossipTopic, Topic};
use catalog::SuccessorLink;
use links::prelude::*;
use model::{Mode, Offset, PartitionIndex, TopicId};
use tokio::time::Instant;
use wire::Batch;

use super::PublishService;
use super::check::AppendOptions;
use super::gossiped::is_drained;

/// The period after a change of mode or partition count in which retries are likely: three times the longest default
/// delivery timeout of Kafka's clients. After this period, an unavailable predecessor no longer blocks new producers.
const RETRY_PERIOD: Duration = Duration::from_secs(15 * 60);
/// The period after a change of mode or partition count in which predecessors are queried at all. Kafka also expires an
/// idle producer after a day.
const LOOKUP_PERIOD: Duration = Duration::from_secs(24 * 3600);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) type ReceiptLookup = Result<Option<Receipt>, PublishError>;
pub(super) type Placement<'a> = dyn Fn(&Topic) -> Option<(PartitionIndex, Batch)> + Sync + 'a;

impl PublishService {
    /// Returns true if a batch may be the retry of one that a predecessor has stored. `index` and `batch` are the partition and
    /// the form in which `topic` would store it.
    pub(super) fn may_be_in_predecessor(
        &self,
        topic: &Arc<Topic>,
        index: PartitionIndex,
        batch: &Batch,
    ) -> bool {
        let Some(producer) = batch.header().producer else {
            return false;
        };
        let is_next = written_partition(topic, index).is_some_and(|it| {
            it.sequencer.is_next(producer) || it.replica().is_some_and(|it| it.is_next(producer))
        });
        !is_next && !self.node.catalog().before(topic.id).is_empty()
    }

    /// Returns true if a node that has missed the change to leader mode may still acknowledge batches. A producer that
    /// sends some batches to that node leaves a gap in its sequence numbers in this topic. Rejecting that gap would
    /// make the producer fail.
    pub(super) fn may_have_late_batches(&self, topic: &Topic) -> bool {
        let catalog = self.node.catalog();
        let is_gossip =
            |id: &TopicId| catalog.topic_by_id(*id).map(|it| it.mode) == Some(Mode::Gossip);
        let before = catalog.before(topic.id).pop().filter(is_gossip);
        let Some((id, link)) = before.and_then(|id| Some((id, catalog.succession(id)?))) else {
            return false;
        };
        topic.needs_leaders()
            && (!link.is_complete() || catalog.has_unproven_end(id))
            && self.node.time() < link.since.after(LOOKUP_PERIOD)
    }

    /// Returns the original receipt if a predecessor has stored the batch. For a given predecessor, `place` returns the
    /// partition and the form in which it would have stored the batch. `place` returns `None` if neither that
    /// predecessor nor an older one can have the batch.
    pub(super) async fn find_in_predecessors(
        &self,
        topic: &Topic,
        place: &Placement<'_>,
    ) -> ReceiptLookup {
        self.topics.until_open(topic).await;
        let catalog = self.node.catalog();
        let now = self.node.time();

        for id in catalog.before(topic.id).into_iter().rev() {
            let succession = catalog.succession(id);
            let Some(succession) = succession.filter(|it| now < it.since.after(LOOKUP_PERIOD))
            else {
                break;
            };

            let is_recent = now < succession.since.after(RETRY_PERIOD);
            // A gossip topic must accept records even while other nodes are unreachable, so there the lookup is optional.
            let is_required = is_recent && topic.needs_leaders();
            let link = match self.topics.by_id(id) {
                Some(link) => link,
                None if is_required => {
                    return Err(PublishError::LeaderUnavailable(Outage::TopicNotOpen));
                }
                None => continue,
            };
            let Some((index, batch)) = place(&link) else {
                break;
            };

            let found = match link.as_gossip() {
                Some(link) if !is_recent => Ok(self.receipt_in_logs(&link, &batch)),
                _ => {
                    self.ask_link(&link, succession, index, batch, is_required)
                        .await
                }
            };
            match found {
                Ok(None) => {}
                Err(_) if !is_required => {}
                found => return found,
            }
        }

        Ok(None)
    }

    /// Returns the original receipt if the closed predecessor `link` has stored the batch. If `link` is in leader mode,
    /// only its partition `index` is checked.
    pub(super) async fn ask_link(
        &self,
        link: &Arc<Topic>,
        succession: &SuccessorLink,
        index: PartitionIndex,
        batch: Batch,
        is_required: bool,
    ) -> ReceiptLookup {
        let Some(link) = link.as_gossip() else {
            return self.ask_leader(link, index, batch, is_required).await;
        };

        if let Some(known) = self.find_in_logs(&link, &batch).await? {
            return Ok(Some(known));
        }
        match self.ask_origins(&link, succession, &batch).await? {
            // An origin log may have been replicated to this node while the other nodes were queried, so check the
            // local logs again.
            None => self.find_in_logs(&link, &batch).await,
            found => Ok(found),
        }
    }

    /// Looks up a batch in one partition of a leader-mode predecessor. Asks the leader unless the local replica can
    /// tell.
    async fn ask_leader(
        &self,
        link: &Topic,
        index: PartitionIndex,
        batch: Batch,
        is_required: bool,
    ) -> ReceiptLookup {
        let Some(partition) = link.partition(index) else {
            return Ok(None);
        };
        if let Some(replica) = partition.in_sync_replica() {
            let is_complete = self.topics.span(link, index).is_finished_at(replica.end());
            let known = match Fingerprint::of(&batch) {
                Some(message) => replica.receipt_of_message(message)?,
                None => replica.receipt_of(&batch),
            };
            if known.is_some() || is_complete {
                return Ok(known);
            }
        }
        let leader = partition.agreed().leader;
        if !is_required && !leader.is_some_and(|node| self.node.is_up(node)) {
            return Ok(None);
        }
        let options = AppendOptions {
            acks: Acks::All,
            until: Instant::now() + LOOKUP_TIMEOUT,
        };
        found(self.append_and_wait(link, partition, batch, options).await)
    }

    /// Queries the live nodes that write the origin logs of a gossip predecessor, for each log that this node has not
    /// fully replicated.
    async fn ask_origins(
        &self,
        link: &GossipTopic,
        succession: &SuccessorLink,
        batch: &Batch,
    ) -> ReceiptLookup {
        let catalog = self.node.cluster.catalog();
        for index in (0..succession.partitions).map(PartitionIndex) {
            let local_end = link.replica(index).map_or(Offset::ZERO, |log| log.end());
            if self.topics.span(link, index).is_finished_at(local_end) {
                continue;
            }
            let origin = origin_of(&catalog, index);
            let Some(node) = origin.filter(|it| *it != self.node.id() && self.node.is_up(*it))
            else {
                continue;
            };
            let budget = &self.node.budget;
            let _memory = budget.reserve_remote(node, batch.bytes().len()).await?;
            let revision = catalog.revision();
            let asked = self.append_at(
                node,
                revision,
                link.id,
                batch.clone(),
                Acks::Usual,
                LOOKUP_TIMEOUT,
            );
            if let Some(original) = found(asked.await)? {
                return Ok(Some(original));
            }
        }
        Ok(None)
    }
}

/// Returns the partition that takes this node's batches for `index`. In a gossip topic that is the node's own log.
pub(super) fn written_partition(topic: &Arc<Topic>, index: PartitionIndex) -> Option<&Partition> {
    match topic.as_gossip() {
        Some(gossip) => topic.partition(gossip.gossip.own()?),
        None => topic.partition(index),
    }
}

/// Interprets the response of a closed partition. After an outage, or with an incomplete message id table, it remains
/// unknown whether the partition has the batch.
fn found(outcome: AppendOutcome) -> ReceiptLookup {
    use PublishError::{IdReused, LeaderUnavailable, OutcomeUnknown, Stopped, TooManyIds};
    match outcome {
        Ok(receipt) => Ok(Some(receipt)),
        Err(error) if is_drained(&error) => Ok(None),
        Err(error @ (LeaderUnavailable(_) | OutcomeUnknown(_) | Stopped(_))) => Err(error),
        Err(error @ (IdReused | TooManyIds)) => Err(error),
        Err(_) => Ok(None),
    }
}
