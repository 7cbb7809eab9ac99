//! Publishes records only if their key has the state that a [`Condition`] names. See
//! `docs/decisions/2027-01-05-conditional-publishes.md`.
//!
//! The client's node packs the records into one batch, so that all or none are stored. It sends the batch to the leader
//! of the key's partition, which checks the condition and appends it (`leader.rs`).

mod leader;

use std::sync::Arc;
use std::time::Duration;

use broker_access::Permit;
use broker_api::error::{ConditionMisuse, Outage, PublishError, TopicError};
use broker_api::{Acks, Condition, Publish, Receipt, check_id, id_of};
use broker_partitions::node::until_catalog_change;
use broker_partitions::replica::AppendOutcome;
use broker_partitions::replica::ids::marker::{content_of, mark};
use broker_partitions::topic::Topic;
use broker_remote::codec::RpcFormat;
use broker_remote::version::{VERSION_OF_CONDITIONS, VERSION_OF_QUEUES};
use broker_remote::{RpcError, unexpected};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use model::{Header, PartitionIndex, Record, Timestamp};
use tokio::time::Instant;
use wire::{Batch, BatchBuilder, partition_for_key};

use crate::PublishService;
use crate::batches::{RecordPosition, size_at_most, unfit};
use crate::check::AppendOptions;
use crate::rpc::{Request, Response};

/// The delay before another attempt, unless the catalog changes first.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The header of the first record that holds the checksum of the others.
const BATCH_HEADER: &[u8] = b"hark-batch";

/// The records of a conditional publish.
#[derive(Debug, Clone)]
pub struct ConditionalBatch {
    pub(crate) key: Bytes,
    pub(crate) condition: Condition,
    pub(crate) batch: Batch,
}

wire::coded! { RpcFormat:
    struct ConditionalBatch { key, condition, batch }
}

impl PublishService {
    /// Publishes records of one key if `condition` holds for that key, and returns their receipts in order. If the first
    /// record has an id, a repeat of the publish gets the original receipts.
    pub fn publish_if<'a>(
        &'a self,
        mut publish: Publish,
        condition: Condition,
        acks: Acks,
        permit: Permit<'a>,
    ) -> BoxFuture<'a, Result<Vec<Receipt>, PublishError>> {
        Box::pin(async move {
            let key = check_conditional(&publish, acks)?;
            let has_id = publish.records.first().and_then(id_of).is_some();
            let has_own_timestamps = publish.records.iter().any(|it| it.timestamp.is_some());
            let until = AppendOptions::new(acks).until;
            cover_with_id(&mut publish.records);

            let mut unknown = None;
            loop {
                let topic = self
                    .topic_for_condition(&publish, condition, permit)
                    .await?;
                if let Some(principal) = permit.principal() {
                    self.stamp(&topic, principal.user(), &mut publish.records);
                }

                let error = match self.attempt(&topic, &publish, &key, condition).await {
                    Ok(receipts) => return Ok(receipts),
                    Err(error) => self.with_root_cause(error, &topic),
                };
                match error {
                    // The leader looks for the id before it reports a conflict, so no earlier attempt is stored.
                    PublishError::ConditionFailed => return Err(error),
                    // The key's newest record is dated ahead of this node's clock.
                    PublishError::InvalidCondition(ConditionMisuse::Timestamp(newest))
                        if !has_own_timestamps =>
                    {
                        for record in &mut publish.records {
                            record.timestamp = Some(newest.after(Duration::from_millis(1)));
                        }
                    }
                    PublishError::OutcomeUnknown(_) if has_id => unknown = Some(error.clone()),
                    PublishError::LeaderUnavailable(_) | PublishError::Superseded => {}
                    _ => return Err(unknown.unwrap_or(error)),
                }

                if Instant::now() >= until || !self.node.can_propose() || self.node.is_closed() {
                    return Err(unknown.unwrap_or(error));
                }
                until_catalog_change(&*self.node.cluster, RETRY_DELAY).await;
            }
        })
    }

    async fn topic_for_condition(
        &self,
        publish: &Publish,
        condition: Condition,
        permit: Permit<'_>,
    ) -> Result<Arc<Topic>, PublishError> {
        // Do not create a topic for a publish that must fail.
        if !condition.holds(None)
            && let Err(TopicError::Unknown(_)) = self.topics.find_topic(&publish.topic).await
        {
            return Err(PublishError::ConditionFailed);
        }

        if self.topics.gossip_by_name(&publish.topic).is_some() {
            // The topic may just have changed to leader mode.
            let _ = self.read.confirm_topic(&publish.topic).await;
        }
        let topic = self.topics.topic_to_publish(&publish.topic, permit).await?;
        self.topics.until_open(&topic).await;
        Ok(topic)
    }

    async fn attempt(
        &self,
        topic: &Arc<Topic>,
        publish: &Publish,
        key: &Bytes,
        condition: Condition,
    ) -> Result<Vec<Receipt>, PublishError> {
        let now = self.node.time();
        let receipt = match self.find_earlier_attempt(topic, publish).await? {
            Some(outcome) => outcome,
            None if !topic.needs_leaders() => {
                Err(PublishError::InvalidCondition(ConditionMisuse::Gossip))
            }
            None => {
                if publish.records.first().and_then(id_of).is_some() {
                    self.remote.require_version(VERSION_OF_QUEUES).await?;
                }
                let append = ConditionalBatch {
                    key: key.clone(),
                    condition,
                    batch: build(&publish.records, now, topic.max_message_bytes())?,
                };
                let index = partition_for_key(key, topic.partition_count());
                self.send_to_leader(topic, index, append).await
            }
        };

        let outcomes = [Ok(receipt?)];
        let uses_append_time = topic.timestamp_rules().uses_append_time;
        let receipts = (0..).zip(&publish.records).filter_map(|(index, record)| {
            let position = RecordPosition::only(index, record.timestamp.unwrap_or(now));
            position.receipt(&outcomes, uses_append_time)
        });
        Ok(receipts.collect())
    }

    /// Looks for the id of a publish in the places where the topic stored its key before a change.
    async fn find_earlier_attempt(
        &self,
        topic: &Topic,
        publish: &Publish,
    ) -> Result<Option<AppendOutcome>, PublishError> {
        let Some(first) = publish.records.first().filter(|it| id_of(it).is_some()) else {
            return Ok(None);
        };

        let first = Publish::new(&publish.topic, vec![first.clone()]);
        let mut found = self.find_ids_in_predecessors(topic, &first).await?;
        self.find_ids_before_growth(topic, &first, &mut found)
            .await?;
        Ok(found.pop().flatten())
    }

    async fn send_to_leader(
        &self,
        topic: &Arc<Topic>,
        index: PartitionIndex,
        append: ConditionalBatch,
    ) -> AppendOutcome {
        if topic.led(index).is_some() {
            return self.append_if(topic, index, append).await;
        }

        let leader = self.remote.leader(topic.id, index);
        let (node, partition, revision) =
            leader.map_err(|it| PublishError::LeaderUnavailable(it.into_cause()))?;
        let catalog = self.node.catalog();
        if (catalog.node(node)).is_some_and(|it| !it.supports(VERSION_OF_CONDITIONS)) {
            return Err(PublishError::LeaderUnavailable(Outage::OlderRelease(node)));
        }

        let bytes = append.batch.bytes().len();
        let _memory = self.node.budget.reserve_remote(node, bytes).await?;
        let request = Request::AppendIf {
            topic: topic.id,
            partition,
            append,
        };
        let limit = self.remote.request_timeout(node);
        match self.remote.request(node, revision, request, limit).await {
            Ok(Response::Receipt(outcome)) => outcome,
            // A call that ends because its leader was replaced may have been executed.
            Err(RpcError::Moved(why @ Outage::FailedOver(_))) => {
                Err(PublishError::OutcomeUnknown(why))
            }
            Err(RpcError::Moved(why) | RpcError::Unavailable(why)) => {
                Err(PublishError::LeaderUnavailable(why))
            }
            other => Err(PublishError::OutcomeUnknown(unexpected(node, other))),
        }
    }
}

/// Checks that a publish can have a condition, and returns its key.
fn check_conditional(publish: &Publish, acks: Acks) -> Result<Bytes, PublishError> {
    let first = publish.records.first().ok_or(PublishError::Empty)?;
    for record in &publish.records {
        check_id(record)?;
    }

    let has_one_key = publish.records.iter().all(|it| it.key == first.key);
    let misuse = match &first.key {
        _ if publish.partition.is_some() => ConditionMisuse::Partition,
        _ if !matches!(acks, Acks::Usual | Acks::All) => ConditionMisuse::Acks,
        Some(key) if has_one_key => return Ok(key.clone()),
        _ => ConditionMisuse::Key,
    };
    Err(PublishError::InvalidCondition(misuse))
}

/// Makes the id of the first record stand for all records, so that a repeat of the id with other records is refused. An
/// id is compared together with its record's headers, so it suffices to add a checksum of the others there.
fn cover_with_id(records: &mut [Record]) {
    let Some((first, others)) = records.split_first_mut() else {
        return;
    };
    if others.is_empty() || id_of(first).is_none() {
        return;
    }

    let contents = others.iter().map(|it| u64::from(content_of(it)));
    let checksum = contents.fold(0, |sum, content| model::mix(sum ^ content));
    first.headers.push(Header {
        name: Bytes::from_static(BATCH_HEADER),
        value: Some(format!("{checksum:016x}").into()),
    });
}

/// Builds one batch of all records. It is deduplicated by the id of the first.
fn build(records: &[Record], now: Timestamp, max: usize) -> Result<Batch, PublishError> {
    let size = records.iter().map(size_at_most).sum();
    let mut builder = BatchBuilder::with_capacity(now, size, max).based_on_now();
    for record in records {
        builder.push(record).map_err(|error| unfit(error, max))?;
    }

    let batch = builder.build().ok_or(PublishError::Empty)?;
    match records.first().and_then(id_of) {
        Some(_) => Ok(mark(&batch)?),
        None => Ok(batch),
    }
}
