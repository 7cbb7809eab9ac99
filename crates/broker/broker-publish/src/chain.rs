//! Appends a batch to a partition of a [chain](broker_topics::chain), for clients that are unaware of modes and
//! successors.
//!
//! The batch goes to the chain's current topic. In leader mode, it goes to the requested partition modulo the partition
//! count. In gossip mode, it goes to this node's origin log.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{Outage, PublishError};
use broker_api::{Acks, Receipt};
use broker_partitions::replica::ids::marker::unmark;
use broker_partitions::topic::Topic;
use model::{PartitionIndex, ProducerId};
use tokio::sync::Notify;
use tokio::time::timeout;
use transactions::{Participant, ParticipantTarget, coordinator_of, routed_like};
use wire::Batch;
use wire::batch::Producer;

use super::PublishService;
use super::check::check_flags;
use super::successor::{derived_id, with_derived_producer};

/// The lower bound on a client's replication timeout. A shorter timeout would fail appends to healthy partitions,
/// because every replica syncs to disk before it acknowledges.
const REPLICATION_TIMEOUT_MIN: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub struct ChainAppend<'a> {
    pub partition: PartitionIndex,
    pub batch: Batch,
    pub acks: Acks,
    /// The time to wait for other replicas, if the acknowledgement depends on any.
    pub replication_timeout: Duration,
    /// Notified as soon as a later batch can no longer overtake this one. If no notification comes, the caller must wait for
    /// the outcome before it appends the next batch of this partition.
    pub placed: &'a Notify,
}

impl PublishService {
    /// Appends a batch to a partition of the chain. If `is_in_transaction` is set, the caller must have checked that the client
    /// may write in that transaction.
    pub async fn append_to_chain(
        &self,
        topic: &Arc<Topic>,
        mut append: ChainAppend<'_>,
        is_in_transaction: bool,
    ) -> Result<Option<Receipt>, PublishError> {
        check_flags(&append.batch, is_in_transaction)?;
        append.batch = unmark(append.batch)?;
        let appended = self.append_to_current(Arc::clone(topic), &append);
        let needs_followers = matches!(append.acks, Acks::Usual | Acks::All);
        if !(needs_followers && topic.needs_leaders() && topic.has_copies()) {
            return appended.await;
        }
        let limit = append.replication_timeout.max(REPLICATION_TIMEOUT_MIN);
        let appended = timeout(limit, appended).await;
        appended.unwrap_or(Err(PublishError::OutcomeUnknown(Outage::FollowersSilent)))
    }

    async fn append_to_current(
        &self,
        mut topic: Arc<Topic>,
        append: &ChainAppend<'_>,
    ) -> Result<Option<Receipt>, PublishError> {
        loop {
            if !topic.is_closed() {
                match self.append_to_link(&topic, append).await {
                    Err(PublishError::Superseded) => {}
                    appended => return appended,
                }
            }
            topic = Box::pin(self.topics.successor_of(&topic)).await?;
        }
    }

    async fn append_to_link(
        &self,
        topic: &Arc<Topic>,
        append: &ChainAppend<'_>,
    ) -> Result<Option<Receipt>, PublishError> {
        let (index, mut batch) = place(topic, append.partition, &append.batch);
        if append.acks != Acks::None && self.may_be_in_predecessor(topic, index, &batch) {
            let place = |link: &Topic| Some(place(link, append.partition, &append.batch));
            let found = self.find_in_predecessors(topic, &place);
            if let Some(original) = Box::pin(found).await? {
                return Ok(Some(original));
            }
        }
        if !topic.needs_leaders() && batch.header().transactional_producer().is_some() {
            return Err(PublishError::TransactionInGossip((&topic.name).into()));
        }
        if let Some((replica, producer)) = topic.led(index).zip(batch.header().producer)
            && self.may_have_late_batches(topic)
        {
            replica.skip_to(producer);
        }
        // The batch may be a slice of a much larger request buffer, which a log or queue must not keep alive. Setting
        // the offset copies the batch, because `append` still shares that buffer. A local replica sets the offset
        // anyway, so only a batch for a remote leader needs to be copied here.
        if topic.needs_leaders() && topic.led(index).is_none() {
            let header = batch.header();
            batch = batch.placed_at(header.base_offset, header.leader_epoch);
        }
        let appended = self.append_in(topic, index, batch, append.acks, Some(append.placed));
        appended.await
    }
}

/// Maps a batch for a partition of the chain to `link`, which is one topic of the chain. Returns the target partition
/// there, and the batch in the form in which it is stored.
///
/// Sequence numbers count per partition of the chain. If several of those partitions share one log, each gets its own derived
/// producer id.
fn place(link: &Topic, partition: PartitionIndex, batch: &Batch) -> (PartitionIndex, Batch) {
    let (index, is_own) = log_of(link, partition);
    let batch = match batch.header().transactional_producer() {
        _ if is_own => batch.clone(),
        Some(producer) => {
            let id = stored_transactional_id(link, partition, producer.id);
            batch.clone().produced_by(Producer { id, ..producer })
        }
        None => with_derived_producer(link.partition_id(partition), batch.clone()),
    };
    (index, batch)
}

/// Returns the log and the producer id under which [`place`] stores a transaction's batches. Returns `None` for a
/// gossip topic, which does not support transactions.
pub fn participant(
    link: &Topic,
    partition: PartitionIndex,
    producer: ProducerId,
) -> Option<Participant> {
    link.needs_leaders().then(|| Participant {
        target: ParticipantTarget::Log(link.partition_id(log_of(link, partition).0)),
        producer: stored_transactional_id(link, partition, producer),
    })
}

/// Maps a partition of the chain to a partition of `link`. The flag is true if `link` is in leader mode and has a partition
/// with the same index.
fn log_of(link: &Topic, partition: PartitionIndex) -> (PartitionIndex, bool) {
    if !link.needs_leaders() {
        (PartitionIndex(0), false)
    } else if partition.0 < link.partition_count() {
        (partition, true)
    } else {
        (
            PartitionIndex(partition.0 % link.partition_count().max(1)),
            false,
        )
    }
}

fn stored_transactional_id(
    link: &Topic,
    partition: PartitionIndex,
    producer: ProducerId,
) -> ProducerId {
    match log_of(link, partition) {
        (_, true) => producer,
        (_, false) => routed_like(
            derived_id(link.partition_id(partition), producer),
            coordinator_of(producer),
        ),
    }
}
