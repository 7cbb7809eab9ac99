//! Redirects publishes from a superseded topic to its successor.

use std::cmp::Ordering;
use std::sync::Arc;

use broker_access::Permit;
use broker_api::error::{PublishError, TopicError};
use broker_api::{Acks, ExpectedTopic, Publish, Receipt};
use broker_partitions::topic::Topic;
use model::{PartitionId, PartitionIndex, ProducerId, TopicId, TopicName};
use wire::Batch;
use wire::batch::Producer;

use super::PublishService;
use super::check::AppendOptions;
use super::gossiped::is_drained;
use super::retries::written_partition;

impl PublishService {
    /// Returns the topic with this name and id. Refreshes the catalog if the local catalog maps the name to another id.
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
        if topic.id == id {
            Ok(topic)
        } else {
            Err(TopicError::Replaced(name.into()))
        }
    }

    /// Retries the records that have no receipt yet: on the successor of `predecessor` if that is given, otherwise through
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

    /// Returns the receipt of a batch that a superseded topic has stored. Fails with `Superseded` if the topic does not
    /// have the batch.
    pub(super) async fn find_original(
        &self,
        topic: &Arc<Topic>,
        index: PartitionIndex,
        batch: &Batch,
    ) -> Result<Receipt, PublishError> {
        let successor = self.topics.successor_of(topic).await?;
        let place = |link: &Topic| {
            (link.id == topic.id && batch.header().producer.is_some())
                .then(|| (index, batch.clone()))
        };
        let found = self.find_in_predecessors(&successor, &place).await?;
        found.ok_or(PublishError::Superseded)
    }

    /// Redirects a batch that was addressed to a superseded topic, and appends it to the current topic. A batch that is
    /// already stored is not appended again.
    pub(super) async fn append_to_successors(
        &self,
        first: &Arc<Topic>,
        from: PartitionIndex,
        batch: Batch,
        acks: Acks,
    ) -> Result<Option<Receipt>, PublishError> {
        let derived = with_derived_producer(first.partition_id(from), batch.clone());
        let keyed = first.places_keys().then_some(from);
        let place = |link: &Topic| match link.created.cmp(&first.created) {
            Ordering::Less => None,
            Ordering::Equal => Some((from, batch.clone())),
            Ordering::Greater => Some((index_in(link, keyed, &derived), derived.clone())),
        };
        let header = batch.header();
        let sequencer = written_partition(first, from).map(|it| &it.sequencer);

        let mut topic = Arc::clone(first);
        loop {
            while topic.id == first.id || topic.is_closed() {
                topic = self.topics.successor_of(&topic).await?;
            }

            let index = index_in(&topic, keyed, &derived);
            let is_ordered = written_partition(&topic, index)
                .is_some_and(|it| it.sequencer.knows(&derived.header()));
            // The successor accepts any sequence number from a new producer, so the first batches must arrive in order.
            if let Some(sequencer) = sequencer.filter(|_| !is_ordered) {
                sequencer.wait(&header).await;
            }

            let mut appended = Ok(None);
            if acks != Acks::None && self.may_be_in_predecessor(&topic, index, &derived) {
                appended = self.find_in_predecessors(&topic, &place).await;
            }
            if appended == Ok(None) {
                appended =
                    Box::pin(self.append_in(&topic, index, derived.clone(), acks, None)).await;
            }

            if appended != Err(PublishError::Superseded) {
                sequencer.inspect(|it| it.pass(&header));
                return appended;
            }
            topic = self.topics.successor_of(&topic).await?;
        }
    }

    /// Redirects a batch that was addressed to a provisional topic, and appends it to the topic into which the
    /// provisional topic was merged.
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
        let expected = ExpectedTopic::OrSuccessor(topic.id);
        self.append(name, expected, index, batch, acks, permit)
            .await
    }

    /// Appends a republished batch to its target topic. Does not wait for the target to open, because the target may
    /// itself be waiting for the republishing to finish.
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
            // The sequence number is old, so an attempt before a crash has already appended this batch and later ones.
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
    let id = derived_id(from, producer.id);
    batch.produced_by(Producer { id, ..producer })
}

pub(super) fn derived_id(from: PartitionId, id: ProducerId) -> ProducerId {
    ProducerId::drawn(overlay::draw(from, id.0))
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
