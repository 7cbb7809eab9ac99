//! Publishes records that have message ids.
//!
//! The replicas deduplicate them. This module checks that all nodes can do so, and looks for repeats in the predecessors
//! of a topic whose mode or partition count has just changed. They are asked as for the [`retries`](super::retries) of
//! a producer.

use std::sync::Arc;
use std::time::Duration;

use broker_access::Permit;
use broker_api::error::{Outage, PublishError};
use broker_api::{Acks, ID_WINDOW, Publish, PublishOutcome, id_of};
use broker_partitions::replica::AppendOutcome;
use broker_partitions::replica::ids::marker::Fingerprint;
use broker_partitions::topic::Topic;
use broker_remote::version::VERSION_OF_QUEUES;
use catalog::SuccessorLink;
use futures_util::future::BoxFuture;
use links::prelude::*;
use model::limits::BATCH_BYTES_MAX;
use model::{PartitionIndex, Record};
use sorted::{SortedMap, SortedSet};
use tasks::join_all;

use super::PublishService;
use super::batches::with_id;
use super::check::AppendOptions;
use super::rpc::{QUERY_TIMEOUT, Request, Response};

/// The time after a change in which the predecessor is asked. It allows for partitions that close late.
const LOOKUP_PERIOD: Duration = ID_WINDOW.saturating_mul(2);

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
            // A gossip topic accepts records without a majority, which raising the version needs.
            if topic.needs_leaders() {
                self.remote.require_version(VERSION_OF_QUEUES).await?;
            }
            let mut earlier = self.find_ids_in_predecessors(topic, &publish).await?;
            self.find_ids_before_growth(topic, &publish, &mut earlier)
                .await?;
            let mut is_new = earlier.iter().map(Option::is_none);
            publish.records.retain(|_| is_new.next() == Some(true));
            let (mut new, mut refusal) = (Vec::new().into_iter(), None);
            if !publish.records.is_empty() {
                let published = self
                    .publish_to(topic, publish, acks, bytes_max, permit)
                    .await?;
                (new, refusal) = (published.receipts.into_iter(), published.refusal);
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

    /// Returns, for each record, whether publishing it now would store nothing, because the topic has it under its id. A
    /// partition that cannot be asked counts as not having it.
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

    /// Adds the receipts of the repeats whose keys or ids have belonged to other partitions, before some were added in place.
    async fn find_ids_before_growth(
        &self,
        topic: &Topic,
        publish: &Publish,
        found: &mut [Option<AppendOutcome>],
    ) -> Result<(), PublishError> {
        if publish.partition.is_some() || !topic.places_keys() {
            return Ok(());
        }
        let mut counts = SortedSet::from_iter(topic.former_counts(self.node.now(), LOOKUP_PERIOD));
        if topic.opened.elapsed() < LOOKUP_PERIOD {
            // The node may have been down when the partitions were added.
            counts.extend(self.node.catalog().initial_partitions(topic.id));
        }

        for count in counts {
            let place = |record: &Record| {
                let id = id_of(record)?;
                let former = wire::partition_for_key(record.key.as_ref().unwrap_or(id), count);
                let leader = topic.partition(former)?.agreed().leader?;
                let has_moved = partition_with_id(topic, None, record)? != former;
                (has_moved && self.node.is_up(leader)).then_some(former)
            };
            let repeats = self.find_records(topic, &publish.records, &place).await;

            // The former partition answers a repeat with its receipt.
            for (at, index) in repeats {
                if let Some((record, found @ None)) = publish.records.get(at).zip(found.get_mut(at))
                    && let Some(partition) = topic.partition(index)
                {
                    let batch = with_id(record, self.node.time(), BATCH_BYTES_MAX)?;
                    let options = AppendOptions::new(Acks::All);
                    let receipt = self.append_and_wait(topic, partition, batch, options);
                    *found = Some(Ok(receipt.await?));
                }
            }
        }
        Ok(())
    }

    /// Returns the indexes of the records that are stored under their ids in the partitions that `place` names, with those.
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

    /// Asks a partition's leader which of these messages it has. Returns `None` if it cannot tell.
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

    /// Returns, for each record whose id a predecessor knows, the first receipt or [`PublishError::IdReused`].
    async fn find_ids_in_predecessors(
        &self,
        topic: &Topic,
        publish: &Publish,
    ) -> Result<Vec<Option<AppendOutcome>>, PublishError> {
        let mut found = vec![None; publish.records.len()];
        let (catalog, now) = (self.node.catalog(), self.node.time());
        for id in catalog.before(topic.id).into_iter().rev() {
            let since = catalog.succession(id).map(|it| it.since);
            let is_recent = since.is_some_and(|since| now < since.after(LOOKUP_PERIOD));
            // The monotonic clock covers a wall clock that is wrong.
            if !is_recent && topic.opened.elapsed() >= LOOKUP_PERIOD {
                break;
            }
            self.topics.until_open(topic).await;
            // A gossip topic accepts records whichever nodes are unreachable.
            let is_required = is_recent && topic.needs_leaders();
            let link = self.topics.by_id(id).filter(|link| link.is_closed());
            match link.zip(catalog.succession(id)) {
                Some((link, succession)) => {
                    self.ask_for_ids(&link, succession, publish, &mut found, is_required)
                        .await?;
                }
                None if is_required => {
                    return Err(PublishError::LeaderUnavailable(Outage::TopicNotOpen));
                }
                None => {}
            }
        }
        Ok(found)
    }

    /// Asks a closed topic for the records that are not `found` yet. Unless `is_required`, skips unavailable partitions.
    async fn ask_for_ids(
        &self,
        link: &Arc<Topic>,
        succession: &SuccessorLink,
        publish: &Publish,
        found: &mut [Option<AppendOutcome>],
        is_required: bool,
    ) -> Result<(), PublishError> {
        let mut places = Vec::new();
        let mut lookups = Vec::new();
        for (record, found) in publish.records.iter().zip(found) {
            let index = partition_with_id(link, publish.partition, record);
            if let Some(index) = index.filter(|_| found.is_none()) {
                let batch = with_id(record, self.node.time(), BATCH_BYTES_MAX)?;
                lookups.push(self.ask_link(link, succession, index, batch, is_required));
                places.push(found);
            }
        }

        for (found, lookup) in places.into_iter().zip(join_all(lookups).await) {
            match lookup {
                Ok(receipt) => *found = receipt.map(Ok),
                Err(PublishError::IdReused) => *found = Some(Err(PublishError::IdReused)),
                Err(error) if is_required => return Err(error),
                Err(_) => {}
            }
        }
        Ok(())
    }
}

/// Returns the partition of `link` that would hold a record, or `None` if it has no id. Publishers see a gossip topic as one
/// partition.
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
