//! Publishes records that have message ids.
//!
//! The replicas deduplicate them. This module checks that all nodes can do so, and looks for repeats in the predecessors
//! of a topic whose mode or partition count has just changed. As in [`retries`](super::retries), a predecessor is asked
//! by appending to it.

use std::sync::Arc;
use std::time::Duration;

use broker_access::Permit;
use broker_api::error::{Outage, PublishError};
use broker_api::{Acks, ID_WINDOW, Publish, PublishOutcome, id_of};
use broker_partitions::partition::Partition;
use broker_partitions::replica::AppendOutcome;
use broker_partitions::replica::ids::marker::Fingerprint;
use broker_partitions::topic::Topic;
use broker_remote::version::VERSION_OF_QUEUES;
use futures_util::future::BoxFuture;
use links::prelude::*;
use model::limits::BATCH_BYTES_MAX;
use model::{PartitionIndex, Record};
use sorted::{SortedMap, SortedSet};
use tasks::join_all;

use super::PublishService;
use super::batches::with_id;
use super::check::AppendOptions;
use super::gossiped::is_drained;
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
            let earlier = self.find_ids_in_predecessors(topic, &publish).await?;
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
        let mut asked = SortedMap::<_, (Vec<usize>, Vec<[u8; 16]>)>::new();
        for (at, record) in publish.records.iter().enumerate() {
            let partition = self.partition_with_id(topic, publish.partition, record);
            if let Some((partition, message)) = partition.zip(Fingerprint::of_record(record)) {
                let (places, messages) = asked.entry(partition.index).or_default();
                places.push(at);
                messages.push(message.to_bytes());
            }
        }
        let answers = asked
            .into_iter()
            .map(|(index, (places, messages))| async move {
                let found = self.find_messages(topic, index, messages).await;
                let found = places.into_iter().zip(found.unwrap_or_default());
                Vec::from_iter(found.filter_map(|(at, is_found)| is_found.then_some(at)))
            });
        let found = SortedSet::from_iter(join_all(answers).await.into_iter().flatten());
        let earlier = self
            .find_ids_in_predecessors(topic, publish)
            .await
            .unwrap_or_default();
        let is_repeat = |at| found.contains(&at) || matches!(earlier.get(at), Some(Some(Ok(_))));
        (0..publish.records.len()).map(is_repeat).collect()
    }

    /// Asks a partition's leader which of these messages it has. Returns `None` if it cannot tell.
    async fn find_messages(
        &self,
        topic: &Topic,
        index: PartitionIndex,
        messages: Vec<[u8; 16]>,
    ) -> Option<Vec<bool>> {
        if topic.led(index).is_some() {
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
            match self.topics.by_id(id).filter(|link| link.is_closed()) {
                Some(link) => {
                    self.ask_for_ids(&link, publish, &mut found, is_required)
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

    /// Offers a closed topic the records that are not `found` yet. Unless `is_required`, skips unavailable partitions.
    async fn ask_for_ids(
        &self,
        link: &Topic,
        publish: &Publish,
        found: &mut [Option<AppendOutcome>],
        is_required: bool,
    ) -> Result<(), PublishError> {
        let options = AppendOptions::new(match link.needs_leaders() {
            true => Acks::All,
            false => Acks::Leader,
        });
        let is_up = |it: &&Partition| it.agreed().leader.is_some_and(|id| self.node.is_up(id));
        let mut asked = Vec::new();
        for (record, found) in publish.records.iter().zip(found) {
            let partition = self.partition_with_id(link, publish.partition, record);
            let partition = partition.filter(|it| found.is_none() && (is_required || is_up(it)));
            if let Some(partition) = partition {
                let batch = with_id(record, self.node.time(), BATCH_BYTES_MAX)?;
                let accepted = self.accept(link, partition, batch, options).await;
                asked.push((found, partition, accepted));
            }
        }
        for (found, partition, accepted) in asked {
            let outcome = match accepted {
                Ok(accepted) => self.outcome(link, partition, accepted, options).await,
                Err(error) => Err(error),
            };
            match outcome {
                Ok(_) | Err(PublishError::IdReused) => *found = Some(outcome),
                Err(error) if is_required && is_inconclusive(&error) => return Err(error),
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Returns the partition that would hold a record with an id, had this node published it to `link`.
    fn partition_with_id<'a>(
        &self,
        link: &'a Topic,
        requested: Option<PartitionIndex>,
        record: &Record,
    ) -> Option<&'a Partition> {
        let id = id_of(record)?;
        if !link.needs_leaders() {
            let own = link.partition(self.node.own_slot()?);
            return own.filter(|own| own.led().is_some());
        }
        let key = record.key.as_ref().unwrap_or(id);
        let by_key = || wire::partition_for_key(key, link.partition_count());
        link.partition(requested.unwrap_or_else(by_key))
    }
}

pub(crate) fn find_locally(
    topic: &Topic,
    index: PartitionIndex,
    messages: &[[u8; 16]],
) -> Vec<bool> {
    let replica = topic.led(index);
    let messages = messages.iter().map(|it| Fingerprint::from_bytes(*it));
    Vec::from_iter(messages.map(|it| replica.as_ref().is_some_and(|log| log.has_message(it))))
}

/// Returns true if a closed partition's error leaves open whether it knows the id.
const fn is_inconclusive(error: &PublishError) -> bool {
    use PublishError::{Full, LeaderUnavailable, OutcomeUnknown, Stopped, TooManyIds};
    let is_outage = matches!(
        error,
        LeaderUnavailable(_) | OutcomeUnknown(_) | Stopped(_) | Full | TooManyIds
    );
    is_outage && !is_drained(error)
}
