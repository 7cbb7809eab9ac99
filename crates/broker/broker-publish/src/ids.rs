//! Publishes records that have message ids.
//!
//! Each replica deduplicates the records that are appended to it. This module checks that all nodes support message ids, and
//! finds the duplicates whose originals are stored somewhere else.

mod after_pause;
mod earlier_places;
mod origin_logs;

use std::sync::Arc;

use broker_access::Permit;
use broker_api::error::PublishError;
use broker_api::{Acks, Publish, PublishOutcome, id_of};
use broker_partitions::replica::ids::marker::Fingerprint;
use broker_partitions::topic::Topic;
use broker_remote::version::VERSION_OF_QUEUES;
use futures_util::future::BoxFuture;
use model::{PartitionIndex, Record};
use sorted::SortedMap;
use tasks::join_all;

use super::PublishService;
use super::rpc::{QUERY_TIMEOUT, Request, Response};

impl PublishService {
    /// Publishes records in batches of up to `bytes_max`.
    pub fn publish_with_ids<'a>(
        &'a self,
        topic: &'a Arc<Topic>,
        mut publish: Publish,
        acks: Acks,
        bytes_max: usize,
        permit: Permit<'a>,
    ) -> BoxFuture<'a, Result<PublishOutcome, PublishError>> {
        Box::pin(async move {
            // Require the version only in leader mode. Raising the cluster version needs a majority, and a gossip topic
            // must accept records without one.
            if topic.needs_leaders() {
                self.remote.require_version(VERSION_OF_QUEUES).await?;
            }

            let mut earlier = self.find_ids_in_predecessors(topic, &publish).await?;
            self.find_ids_before_growth(topic, &publish, &mut earlier)
                .await?;
            self.find_ids_after_pause(topic, &publish.records, acks, &mut earlier)
                .await;

            let mut is_new = earlier.iter().map(Option::is_none);
            publish.records.retain(|_| is_new.next() == Some(true));
            let mut new = Vec::new().into_iter();
            let mut refusal = None;
            if !publish.records.is_empty() {
                let published = self
                    .publish_to(topic, publish, acks, bytes_max, permit)
                    .await?;
                new = published.receipts.into_iter();
                refusal = published.refusal;
            }

            let mut receipts = Vec::with_capacity(earlier.len());
            for outcome in earlier {
                receipts.push(match outcome {
                    None => new.next().flatten(),
                    Some(Ok(receipt)) => Some(receipt),
                    Some(Err(reused)) => {
                        refusal.get_or_insert(reused);
                        None
                    }
                });
            }
            if acks == Acks::None {
                receipts.clear();
            }
            Ok(PublishOutcome { receipts, refusal })
        })
    }

    /// Returns, for each record, whether the topic already has it under its message id, so that publishing it now would store
    /// nothing. A partition that cannot be queried counts as not having the record.
    pub async fn find_repeats(&self, topic: &Topic, publish: &Publish) -> Vec<bool> {
        let place = |record: &Record| partition_with_id(topic, publish.partition, record);
        let found = self.find_records(topic, &publish.records, &place).await;
        let earlier = self
            .find_ids_in_predecessors(topic, publish)
            .await
            .unwrap_or_default();
        let is_repeat =
            |at| found.contains_key(&at) || matches!(earlier.get(at), Some(Some(Ok(_))));
        (0..publish.records.len()).map(is_repeat).collect()
    }

    /// Looks up each record's message id in the partition that `place` returns for it. Returns the index and the partition of
    /// each record that is already stored.
    async fn find_records(
        &self,
        topic: &Topic,
        records: &[Record],
        place: &(dyn Fn(&Record) -> Option<PartitionIndex> + Sync),
    ) -> SortedMap<usize, PartitionIndex> {
        let mut asked = SortedMap::<_, (Vec<usize>, Vec<[u8; 16]>)>::new();
        for (at, record) in records.iter().enumerate() {
            if let Some(partition) = place(record)
                && let Some(message) = Fingerprint::of_record(record)
            {
                let (places, messages) = asked.entry(partition).or_default();
                places.push(at);
                messages.push(message.to_bytes());
            }
        }

        let answers = asked
            .into_iter()
            .map(|(index, (places, messages))| async move {
                let found = self.find_messages(topic, index, messages).await;
                let found = places.into_iter().zip(found.unwrap_or_default());
                Vec::from_iter(found.filter_map(|(at, is_found)| is_found.then_some((at, index))))
            });
        join_all(answers).await.into_iter().flatten().collect()
    }

    /// Returns, for each message fingerprint, whether the partition has it, or `None` if its leader does not respond.
    /// In a gossip topic, searches the local replicas of all origin logs.
    async fn find_messages(
        &self,
        topic: &Topic,
        index: PartitionIndex,
        messages: Vec<[u8; 16]>,
    ) -> Option<Vec<bool>> {
        if !topic.needs_leaders() || topic.led(index).is_some() {
            return Some(find_locally(topic, index, &messages));
        }
        let (node, partition, revision) = self.remote.leader(topic.id, index).ok()?;
        let request = Request::FindMessages {
            topic: topic.id,
            partition,
            messages,
        };
        let limit = QUERY_TIMEOUT + self.node.cluster.failure_grace();
        match self.remote.request(node, revision, request, limit).await {
            Ok(Response::FoundMessages(found)) => Some(found),
            _ => None,
        }
    }
}

/// Returns the partition of `link` (a topic or one of its predecessors) that would hold a record, or `None` if the
/// record has no message id. Publishers see a gossip topic as one partition.
fn partition_with_id(
    link: &Topic,
    requested: Option<PartitionIndex>,
    record: &Record,
) -> Option<PartitionIndex> {
    let id = id_of(record)?;
    if !link.places_keys() {
        return Some(PartitionIndex(0));
    }
    let key = record.key.as_ref().unwrap_or(id);
    let by_key = || wire::partition_for_key(key, link.partition_count());
    Some(link.partition(requested.unwrap_or_else(by_key))?.index)
}

pub(crate) fn find_locally(
    topic: &Topic,
    index: PartitionIndex,
    messages: &[[u8; 16]],
) -> Vec<bool> {
    let logs = if topic.needs_leaders() {
        Vec::from_iter(topic.led(index))
    } else {
        Vec::from_iter(topic.replicas())
    };
    let is_stored = |message: &[u8; 16]| {
        let message = Fingerprint::from_bytes(*message);
        logs.iter()
            .any(|log| matches!(log.receipt_of_message(message), Ok(Some(_))))
    };
    messages.iter().map(is_stored).collect()
}
