//! Operations that publish records and batches, and that allocate idempotent producers.

use broker_access::{Permit, Right};
use broker_api::error::PublishError;
use broker_api::{
    Acks, Condition, DeadLetterSources, ExpectedTopic, ProducerGrant, Publish, PublishOutcome,
    Receipt, TimestampRules, TopicDescription,
};
use broker_publish::check::extreme_timestamps;
use broker_publish::sources::PublisherIdentity;
use model::{Mode, PartitionIndex, ProducerId, Timestamp, TopicId, TopicName};
use wire::Batch;

use super::Operation::{IdempotentWrite, Write};
use super::Resource::{Cluster, Topic};
use super::{Call, Client, call};
use crate::services::Services;

#[derive(Debug, Clone)]
pub struct TopicProducerGrant {
    pub grant: ProducerGrant,
    pub topic: TopicDescription,
    pub is_new: bool,
}

impl<'a> Client {
    /// Publishes records. Returns one receipt per record in order, or none with [`Acks::None`].
    pub fn publish(&'a self, publish: Publish, acks: Acks) -> Call<'a, Vec<Receipt>, PublishError> {
        let topic = publish.topic.clone();
        let count = publish.records.len();
        let granted = self.authorize(Write, Topic(&topic));
        call(granted, |services| async move {
            self.check_records(services, &publish).await?;
            let permit = self.creation_permit(&topic);
            let receipts = services.publish.publish(publish, acks, permit).await?;
            self.record_publish(services, &topic, None, count as u64);
            Ok(receipts)
        })
    }

    /// Publishes records like [`publish`](Self::publish), but reports partial success record by record.
    pub fn publish_each(
        &'a self,
        publish: Publish,
        acks: Acks,
    ) -> Call<'a, PublishOutcome, PublishError> {
        let topic = publish.topic.clone();
        let granted = self.authorize(Write, Topic(&topic));
        call(granted, |services| async move {
            self.check_records(services, &publish).await?;
            let permit = self.creation_permit(&topic);
            let published = services.publish.publish_each(publish, acks, permit).await?;
            let count = published.receipts.iter().flatten().count();
            self.record_publish(services, &topic, None, count as u64);
            Ok(published)
        })
    }

    /// Publishes records of one key, all or none, if `condition` holds for that key. The outcome reveals the key's state,
    /// so the caller also needs the right to read it.
    pub fn publish_if(
        &'a self,
        publish: Publish,
        condition: Condition,
        acks: Acks,
    ) -> Call<'a, Vec<Receipt>, PublishError> {
        let topic = publish.topic.clone();
        let granted = self.authorize(Write, Topic(&topic));
        call(granted, move |services| async move {
            if let Some(key) = publish.records.first().and_then(|it| it.key.as_ref()) {
                self.authorize_key(&topic, key)?;
            }
            self.check_records(services, &publish).await?;

            let permit = self.creation_permit(&topic);
            let published = services
                .publish
                .publish_if(publish, condition, acks, permit);
            let receipts = published.await?;
            self.record_publish(services, &topic, None, receipts.len() as u64);
            Ok(receipts)
        })
    }

    /// Appends one batch; there is no receipt with [`Acks::None`]. Once the topic exists, batches keep the order in
    /// which the calls were first polled.
    pub fn append(
        &'a self,
        topic: &'a TopicName,
        expected: impl Into<ExpectedTopic>,
        partition: PartitionIndex,
        batch: Batch,
        acks: Acks,
    ) -> Call<'a, Option<Receipt>, PublishError> {
        let expected = expected.into();
        let count = batch.header().record_count;
        let producer = batch.header().producer;
        call(self.authorize(Write, Topic(topic)), |services| async move {
            self.check_batch_keys(topic, &batch).await?;
            check_batch_timestamps(services, topic, &batch).await?;
            let permit = self.creation_permit(topic);
            let receipt = services
                .publish
                .append(topic, expected, partition, batch, acks, permit)
                .await?;
            self.record_publish(services, topic, producer.map(|it| it.id), count.into());
            Ok(receipt)
        })
    }

    /// Returns a topic's partition count if partitions were added in place. Such a change keeps the topic's id, so
    /// producers have no other way to learn of it.
    pub fn grown_partitions(&self, name: &TopicName, id: TopicId) -> Option<u32> {
        let services = self.authorize(Write, Topic(name)).ok()?;
        services.node.catalog().initial_partitions(id)?;
        let topic = services.topics.by_id(id).filter(|it| it.name == *name)?;
        Some(topic.partition_count())
    }

    pub fn new_producer(&'a self) -> Call<'a, ProducerGrant, PublishError> {
        call(self.authorize(IdempotentWrite, Cluster), |services| {
            services.publish.new_producer()
        })
    }

    /// Allocates a producer id for a caller who may write to at least one topic. Works without a majority.
    pub fn new_producer_for_any_topic(&'a self) -> Call<'a, ProducerGrant, PublishError> {
        call(self.authorize_producer(), |services| {
            services.publish.new_producer_promptly()
        })
    }

    /// Allocates a producer id for one topic, and creates the topic as a publish would. For a gossip topic this works
    /// without a majority.
    pub fn new_producer_for(
        &'a self,
        name: &'a TopicName,
    ) -> Call<'a, TopicProducerGrant, PublishError> {
        call(self.authorize(Write, Topic(name)), |services| async move {
            let (topic, is_new) = services
                .topics
                .topic_found_or_created(name, self.creation_permit(name))
                .await?;
            let topic = services.topics.described(&topic);
            let grant = match topic.mode {
                Mode::Gossip => services.publish.new_gossip_producer().await?,
                Mode::Leader => services.publish.new_producer().await?,
            };
            Ok(TopicProducerGrant {
                grant,
                topic,
                is_new,
            })
        })
    }

    async fn check_records(
        &self,
        services: &Services,
        publish: &Publish,
    ) -> Result<(), PublishError> {
        self.check_keys(&publish.topic, &publish.records)?;
        let copies = DeadLetterSources::among(&publish.records);
        self.check_failed_copies(&publish.topic, &copies).await?;
        let timestamps = publish.records.iter().filter_map(|it| it.timestamp);
        check_timestamps(services, &publish.topic, timestamps)
    }

    pub(super) fn creation_permit(&'a self, topic: &'a TopicName) -> Permit<'a> {
        self.permit(Right::ToCreateByPublishing(topic))
    }

    /// Logs a publish, and adds the caller to the topic's recent publishers.
    pub(super) fn record_publish(
        &self,
        services: &Services,
        topic: &TopicName,
        producer: Option<ProducerId>,
        count: u64,
    ) {
        if count == 0 {
            return;
        }
        let address = self.caller().address;
        let client = || address.map(broker_partitions::address::describe);
        tracing::debug!(%topic, messages = count, client = client().map(tracing::field::display), "published");
        if let Some(address) = address {
            let source = PublisherIdentity {
                // An IPv4 client of an IPv6 socket is shown with its IPv4 address.
                client: address.ip().to_canonical(),
                agent: self.caller().agent.as_deref(),
                producer,
            };
            services.publish.note_publisher(topic, &source, count);
        }
    }
}

/// Checks a client's timestamps against the topic's bounds. The bounds do not apply to the broker's own publishes, such
/// as delayed messages.
pub(super) fn check_timestamps(
    services: &Services,
    topic: &TopicName,
    mut timestamps: impl Iterator<Item = Timestamp>,
) -> Result<(), PublishError> {
    let Some(rules) = timestamp_bounds(services, topic) else {
        return Ok(());
    };
    let now = services.node.time();
    Ok(timestamps.try_for_each(|it| rules.check(it, now))?)
}

async fn check_batch_timestamps(
    services: &Services,
    topic: &TopicName,
    batch: &Batch,
) -> Result<(), PublishError> {
    if timestamp_bounds(services, topic).is_none() {
        return Ok(());
    }
    let batch = batch.clone();
    let extremes = services
        .node
        .on_disk(move |_| extreme_timestamps(&batch))
        .await;
    let extremes = extremes.map_err(|_| PublishError::stopping())?;
    check_timestamps(services, topic, extremes.into_iter().flatten())
}

fn timestamp_bounds(services: &Services, topic: &TopicName) -> Option<TimestampRules> {
    Some(services.topics.by_name(topic)?.timestamp_rules()).filter(TimestampRules::has_bounds)
}
