//! Redirects publishes from a superseded topic to its successor.

use std::sync::Arc;

use broker_access::Permit;
use broker_api::error::{PublishError, TopicError};
use broker_api::{Acks, Publish, Receipt};
use broker_partitions::topic::Topic;
use model::{PartitionId, PartitionIndex, ProducerId, TopicId, TopicName};
use wire::Batch;
use wire::batch::Producer;

use super::PublishService;
use super::check::AppendOptions;
use super::gossiped::is_drained;

impl PublishService {
    /// Returns the topic with this name and id. Refreshes the catalog if this node knows the name under another id.
    pub(super) async fn topic_with_id(
        &self,
        name: &TopicName,
        id: TopicId,
    ) -> Result<Arc<Topic>, TopicError> {
        if let Some(topic) = self.topics.by_id(id).filter(|topic| topic.name == *name) {
            return Ok(topic);
        }
        if self.topics.by_name(name).is_some() {
            self.topics.refresh().await?;
        }
        let topic = self.topics.find_topic(name).await?;
        match topic.id == id {
            true => Ok(topic),
            false => Err(TopicError::Replaced(name.into())),
        }
    }

    /// Retries the records that have no receipt yet: on the successor of `former` if that is given, otherwise through
    /// another node.
    pub(super) async fn publish_rest(
        &self,
        predecessor: Option<&Arc<Topic>>,
        mut publish: Publish,
        receipts: &mut [Option<Receipt>],
        acks: Acks,
        permit: Permit<'_>,
    ) -> Result<(), PublishError> {
        if let Some(topic) = predecessor {
            self.topics.successor_of(topic).await?;
        }
        let mut of_record = receipts.iter();
        publish.records.retain(|_| of_record.next() == Some(&None));
        let rest = self.publish_each(publish, acks, permit).await?;
        let lacking = receipts.iter_mut().filter(|it| it.is_none());
        lacking.zip(rest.receipts).for_each(|(it, new)| *it = new);
        rest.refusal.map_or(Ok(()), Err)
    }

    /// Appends a batch that was addressed to a superseded topic. Tries each successor in turn, because any of them may
    /// already have the batch.
    pub(crate) async fn append_to_successors(
        &self,
        mut topic: Arc<Topic>,
        from: PartitionIndex,
        batch: Batch,
        acks: Acks,
    ) -> Result<Option<Receipt>, PublishError> {
        let (first, header) = (Arc::clone(&topic), batch.header());
        let batch = with_derived_producer(first.partition_id(from), batch);
        loop {
            topic = self.topics.successor_of(&topic).await?;
            let index = index_in(&topic, first.places_keys().then_some(from), &batch);
            match Box::pin(self.append_in(&topic, index, batch.clone(), acks, None)).await {
                Err(PublishError::Superseded) => {}
                appended => {
                    // Releases the producer's next batch, which has waited so as not to overtake this one.
                    first
                        .partition(from)
                        .inspect(|it| it.sequencer.pass(&header));
                    return appended;
                }
            }
        }
    }

    /// Appends a batch that was meant for a provisional topic to the topic that it was merged into.
    pub(super) async fn append_to_merged(
        &self,
        name: &TopicName,
        meant: PartitionId,
        batch: Batch,
        acks: Acks,
        permit: Permit<'_>,
    ) -> Result<Option<Receipt>, PublishError> {
        let topic = self.topics.topic_to_publish(name, permit).await?;
        let batch = with_derived_producer(meant, batch);
        let index = index_in(&topic, None, &batch);
        self.append(name, Some(topic.id), index, batch, acks, permit)
            .await
    }

    /// Appends a republished batch to a successor topic. Does not wait for the successor to open, which may depend on
    /// this batch.
    pub(super) async fn append_again(
        &self,
        topic: &Arc<Topic>,
        index: PartitionIndex,
        batch: Batch,
    ) -> Result<(), PublishError> {
        let Some(partition) = topic.partition(index) else {
            return Err(PublishError::stopping());
        };
        let options = AppendOptions::new(Acks::All);
        let appended = self.append_and_wait(topic, partition, batch.clone(), options);
        match (appended.await.map(drop), topic.as_gossip()) {
            // An attempt before a crash already appended this batch and later ones.
            (Err(PublishError::OutOfOrder { .. }), _) => Ok(()),
            (Err(error), Some(topic)) if is_drained(&error) => {
                let taken = self.append_elsewhere(&topic, batch, Acks::Usual);
                taken.await.map(drop)
            }
            (appended, _) => appended,
        }
    }
}

/// Derives a producer id per source partition. Sequence numbers count per partition, so they would collide where
/// several partitions continue in one log.
pub(super) fn with_derived_producer(from: PartitionId, batch: Batch) -> Batch {
    let Some(producer) = batch.header().producer else {
        return batch;
    };
    let id = overlay::draw(from, producer.id.0);
    batch.produced_by(Producer {
        id: ProducerId::drawn(id),
        ..producer
    })
}

/// Chooses the successor's partition for a batch. With an unchanged partition count, each key keeps its partition.
/// Publishers see a gossip topic as one partition.
fn index_in(next: &Topic, keyed: Option<PartitionIndex>, batch: &Batch) -> PartitionIndex {
    if !next.places_keys() {
        return PartitionIndex(0);
    }
    let producer = batch.header().producer.map_or(0, |producer| producer.id.0);
    let number = keyed.map_or(producer, |index| index.0.into());
    let count = u64::from(next.partition_count().max(1));
    PartitionIndex((number % count) as u32)
}
