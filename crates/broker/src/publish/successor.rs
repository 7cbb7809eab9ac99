//! Publishers to a topic that has changed its mode are passed on to the topic that has its name now.

use std::sync::Arc;

use model::{PartitionId, PartitionIndex, ProducerId, TopicId, TopicName};
use wire::Batch;
use wire::batch::Producer;

use super::Publishing;
use super::check::Asked;
use super::gossiped::is_drained;
use crate::access::Permit;
use crate::api::{Acks, Publish, Receipt};
use crate::error::{PublishError, TopicError};
use crate::topic::Topic;

impl Publishing {
    /// The topic of this name, which must have this identity. This node may know an older one.
    pub(super) async fn topic_meant(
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
        if topic.id == id {
            Ok(topic)
        } else {
            Err(TopicError::Replaced(name.into()))
        }
    }

    /// Publishes the records that have no receipt yet: the successor of a `former` topic or another node takes them now.
    pub(super) async fn publish_rest(
        &self,
        former: Option<&Arc<Topic>>,
        mut publish: Publish,
        receipts: &mut [Option<Receipt>],
        acks: Acks,
        permit: Permit<'_>,
    ) -> Result<(), PublishError> {
        if let Some(topic) = former {
            self.topics.successor_of(topic).await?;
        }
        let mut of_record = receipts.iter();
        publish.records.retain(|_| of_record.next() == Some(&None));
        let rest = self.publish_each(publish, acks, permit).await?;
        let lacking = receipts.iter_mut().filter(|it| it.is_none());
        lacking.zip(rest.receipts).for_each(|(it, new)| *it = new);
        rest.refusal.map_or(Ok(()), Err)
    }

    /// Appends a batch that was meant for a topic from before a change of its mode. Each topic that came after is asked in turn, for
    /// it may have taken the batch already.
    pub(crate) async fn append_to_successors(
        &self,
        mut topic: Arc<Topic>,
        from: PartitionIndex,
        batch: Batch,
        acks: Acks,
    ) -> Result<Option<Receipt>, PublishError> {
        let (first, header) = (Arc::clone(&topic), batch.header());
        let batch = as_another_producer(first.partition_id(from), batch);
        loop {
            topic = self.topics.successor_of(&topic).await?;
            let index = index_in(&topic, first.places_keys().then_some(from), &batch);
            match Box::pin(self.append_in(&topic, index, batch.clone(), acks)).await {
                Err(PublishError::Superseded) => {}
                appended => {
                    // The next one of this publisher has waited, so that it does not overtake.
                    first
                        .partition(from)
                        .iter()
                        .for_each(|partition| partition.sequencer.pass(&header));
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
        let batch = as_another_producer(meant, batch);
        let index = index_in(&topic, None, &batch);
        self.append(name, Some(topic.id), index, batch, acks, permit)
            .await
    }

    /// Appends a batch that is published again to the topic that came after the one it was in. Does not wait until that one is
    /// complete, which may depend on this batch.
    pub(super) async fn append_again(
        &self,
        topic: &Arc<Topic>,
        index: PartitionIndex,
        batch: Batch,
    ) -> Result<(), PublishError> {
        let Some(partition) = topic.partition(index) else {
            return Err(PublishError::stopping());
        };
        // An origin log has no other copies to wait for.
        let asked = Asked::new(Acks::All);
        let appended = match self.accept(topic, partition, batch.clone(), asked).await {
            Ok(accepted) => self
                .outcome(topic, partition, accepted, asked)
                .await
                .map(drop),
            Err(error) => Err(error),
        };
        match (appended, topic.gossiped()) {
            // It was taken before a crash, and later ones too.
            (Err(PublishError::OutOfOrder { .. }), _) => Ok(()),
            (Err(error), Some(topic)) if is_drained(&error) => {
                let taken = self.append_elsewhere(&topic, batch, Acks::Usual);
                taken.await.map(drop)
            }
            (appended, _) => appended,
        }
    }
}

/// A producer counts its batches for each partition. Where several partitions go on in one log, each needs an identity of its own.
fn as_another_producer(from: PartitionId, batch: Batch) -> Batch {
    let Some(producer) = batch.header().producer else {
        return batch;
    };
    let id = overlay::draw(from, producer.id.0);
    batch.produced_by(Producer {
        id: ProducerId::drawn(id),
        ..producer
    })
}

/// Where the batches of one publisher go on. With the same number of partitions, each key keeps its own; to publishers a gossiped topic
/// has one.
fn index_in(next: &Topic, keyed: Option<PartitionIndex>, batch: &Batch) -> PartitionIndex {
    if !next.places_keys() {
        return PartitionIndex(0);
    }
    let producer = batch.header().producer.map_or(0, |producer| producer.id.0);
    let number = keyed.map_or(producer, |index| index.0.into());
    let count = u64::from(next.partition_count().max(1));
    // Below the count, which is a u32.
    PartitionIndex((number % count) as u32)
}
