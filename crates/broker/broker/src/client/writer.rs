//! Appends for clients that choose partitions themselves, and see a topic and its predecessors as one topic.

use broker_api::error::{PublishError, TopicError, TransactionError};
use broker_api::{DeadLetterSources, PartitionRoute, Receipt, TimestampRules, TransactionContext};
use broker_publish::chain::ChainAppend;
use broker_topics::chain::Chain;
use broker_topics::lookup::TopicLookup;
use futures_util::future::BoxFuture;
use links::prelude::*;
use model::{Offset, PartitionIndex, TopicId, TopicName};
use wire::Batch;

use super::Operation::Write;
use super::Resource::Topic;
use super::transactions::resource;
use super::{Call, Client};
use crate::services::Services;

/// An existing topic that the caller may write to. The right is checked once, so keep it for one request only.
#[derive(Debug)]
pub struct TopicWriter<'a> {
    client: &'a Client,
    services: &'a Services,
    chain: Chain,
    partitions: u32,
}

impl Client {
    /// Looks up topics, in the order of `names`. Never creates a topic, and asks the cluster at most once about unknown
    /// names.
    pub fn writers<'a>(
        &'a self,
        names: Vec<&'a TopicName>,
    ) -> BoxFuture<'a, Vec<Result<TopicWriter<'a>, TopicError>>> {
        Box::pin(async move {
            let mut writers = Vec::with_capacity(names.len());
            let mut lookup = TopicLookup::default();
            for name in names {
                writers.push(self.writer(name, &mut lookup).await);
            }
            writers
        })
    }

    pub(super) async fn writer(
        &self,
        name: &TopicName,
        lookup: &mut TopicLookup,
    ) -> Result<TopicWriter<'_>, TopicError> {
        let services = self.authorize(Write, Topic(name))?;
        let topic = lookup.find(&services.topics, name).await?;
        let chain = services.topics.chain(&topic);
        Ok(TopicWriter {
            client: self,
            services,
            partitions: chain.partitions(),
            chain,
        })
    }
}

impl TopicWriter<'_> {
    pub(super) fn current(&self) -> &broker_partitions::topic::Topic {
        self.chain.current()
    }

    /// Checks that the partition exists and accepts a batch of this size. A door can call it before it decodes the
    /// batch.
    pub fn check(&self, partition: PartitionIndex, size: usize) -> Result<(), PublishError> {
        let topic = self.chain.current();
        if partition.0 >= self.partitions {
            let topic = topic.name.to_string();
            return Err(PublishError::Partition { topic, partition });
        }
        match topic.max_message_bytes() {
            max if size > max => Err(PublishError::TooLarge { size, max }),
            _ => Ok(()),
        }
    }

    /// Checks the rights that a batch's records need in addition to the right to write to the topic. A door calls it
    /// before it appends the batch.
    pub async fn check_records(
        &self,
        batch: &Batch,
        copies: &DeadLetterSources,
    ) -> Result<(), PublishError> {
        let topic = &self.chain.current().name;
        self.client.check_batch_keys(topic, batch).await?;
        self.client.check_failed_copies(topic, copies).await
    }

    pub fn timestamp_rules(&self) -> TimestampRules {
        self.chain.current().timestamp_rules()
    }

    pub fn is_compacted(&self) -> bool {
        let catalog = self.services.node.catalog();
        catalog.is_compacted(self.chain.current().id)
    }

    /// Returns the id of the current topic and the partition's route, unless this node writes the partition itself.
    pub fn remote_route(&self, partition: PartitionIndex) -> Option<(TopicId, PartitionRoute)> {
        let topic = self.chain.current();
        if topic.is_local(partition) {
            return None;
        }
        let route = self.services.topics.router().led(topic, partition)?;
        Some((topic.id, route))
    }

    /// Returns the first retained offset of a partition, if this node has the replicas that determine it.
    pub fn log_start(&self, partition: PartitionIndex) -> Option<Offset> {
        let links = self.chain.links().iter();
        let mut start = None;
        for link in links.filter(|link| partition.0 < self.chain.partitions_in(link)) {
            let replica = link.replica(partition)?;
            start = Some(replica.start());
            if replica.start() < replica.end() {
                break;
            }
        }
        start
    }

    /// Appends a batch to the topic or its successor, forwarding it if necessary. An idempotent producer's retry is
    /// stored once, also across a change of mode or partition count.
    pub fn append<'a>(
        &'a self,
        append: ChainAppend<'a>,
    ) -> Call<'a, Option<Receipt>, PublishError> {
        Box::pin(async move {
            let append = self.stamped(append).await?;
            let topic = self.chain.current();
            let header = append.batch.header();
            self.check(append.partition, header.size)?;
            let appended = self.services.publish.append_to_chain(topic, append, false);
            let receipt = appended.await?;
            let producer = header.producer.map(|it| it.id);
            let count = header.record_count.into();
            self.client
                .record_publish(self.services, &topic.name, producer, count);
            Ok(receipt)
        })
    }

    /// Like [`Self::append`], for a batch of a transaction.
    pub fn append_in<'a>(
        &'a self,
        transaction: &'a TransactionContext,
        append: ChainAppend<'a>,
    ) -> Call<'a, Option<Receipt>, TransactionError> {
        Box::pin(async move {
            self.client.check(Write, resource(&transaction.id))?;
            let append = self.stamped(append).await?;
            let topic = self.chain.current();
            let header = append.batch.header();
            self.check(append.partition, header.size)?;
            let transactions = &self.services.transactions;
            let receipt = transactions.append(topic, append, transaction).await?;
            let producer = Some(transaction.producer.id);
            let count = header.record_count.into();
            self.client
                .record_publish(self.services, &topic.name, producer, count);
            Ok(receipt)
        })
    }

    async fn stamped<'a>(
        &self,
        mut append: ChainAppend<'a>,
    ) -> Result<ChainAppend<'a>, PublishError> {
        let topic = self.chain.current();
        let publish = &self.services.publish;
        let permit = self.client.creation_permit(&topic.name);
        append.batch = publish.stamp_batch(topic, permit, append.batch).await?;
        Ok(append)
    }
}
