//! Publishes records and batches.
//!
//! ```text
//! records ─► check ─► batches ─► append ─► local replica, or its leader ─► receipts
//! ```

mod append;
pub(crate) mod check;
mod gossiped;
pub(crate) mod producer_ids;
pub(crate) mod sources;
mod stuck;
mod successor;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::limits::BATCH_RECORDS_MAX;
use model::{PartitionIndex, Record, Timestamp, TopicId, TopicName};
use wire::{Batch, BatchBuilder, BatchError};

use self::check::{Checked, Route, check_flags, check_size};
use self::gossiped::is_drained;
use self::producer_ids::ProducerIds;
use self::sources::Publishers;
use crate::api::{Acks, Publish, Receipt};
use crate::error::{PublishError, TopicError};
use crate::gossip::Gossip;
use crate::node::Node;
use crate::remote::Remote;
use crate::replica::Appended;
use crate::topic::Topic;
use crate::topics::Topics;

/// Takes what clients and other nodes publish.
#[derive(Debug)]
pub(crate) struct Publishing {
    node: Arc<Node>,
    remote: Remote,
    topics: Arc<Topics>,
    gossip: Arc<Gossip>,
    pub(crate) producer_ids: ProducerIds,
    pub(crate) publishers: Publishers,
}

impl Publishing {
    pub(crate) fn new(
        node: Arc<Node>,
        remote: Remote,
        topics: Arc<Topics>,
        gossip: Arc<Gossip>,
    ) -> Arc<Self> {
        Arc::new(Self {
            producer_ids: ProducerIds::new(Arc::clone(&node.cluster), node.metadata.clone()),
            publishers: Publishers::default(),
            node,
            remote,
            topics,
            gossip,
        })
    }

    /// Publishes records, and returns a receipt for each in their order; none with [`Acks::None`].
    pub(crate) async fn publish(
        &self,
        publish: Publish,
        acks: Acks,
    ) -> Result<Vec<Receipt>, PublishError> {
        if publish.records.is_empty() {
            return Err(PublishError::Empty);
        }
        let topic = self.topics.topic_to_publish(&publish.topic).await?;
        let checked = &self.check(&topic, acks).await?;
        let now = checked.time(self.node.time());
        let (batches, entries) =
            build(checked, &publish, now).inspect_err(|_| self.count_refusal())?;
        // Kept where another node may know that the topic has just changed its mode.
        let publish = topic.has_copies().then_some(publish);
        let outcomes = self.append_all(checked, batches).await;
        let refusal = outcomes.iter().find_map(|it| it.as_ref().err());
        if acks == Acks::None {
            return refusal.cloned().map_or(Ok(Vec::new()), Err);
        }
        let mut receipts: Vec<_> = entries.iter().map(|it| it.receipt(&outcomes)).collect();
        if let Some(last) = receipts.iter().flatten().next_back() {
            let copies = self.until_spread(checked, *last, 1).await?;
            receipts
                .iter_mut()
                .flatten()
                .for_each(|it| it.copies = it.copies.max(copies));
        }
        match (refusal, publish) {
            (None, _) => Ok(receipts.into_iter().flatten().collect()),
            (Some(PublishError::Succeeded), Some(publish)) => {
                self.topics.successor_of(&topic).await?;
                Box::pin(self.publish_rest(publish, receipts, acks)).await
            }
            (Some(cause), Some(publish)) if is_drained(cause) => {
                Box::pin(self.publish_rest(publish, receipts, acks)).await
            }
            (Some(cause), _) => Err(match receipts.iter().flatten().count() {
                0 => cause.clone(),
                acknowledged => PublishError::Partial {
                    acknowledged,
                    of: receipts.len(),
                    cause: cause.to_string(),
                },
            }),
        }
    }

    /// Publishes the records that have no receipt yet: another topic or another node takes them now.
    async fn publish_rest(
        &self,
        mut publish: Publish,
        receipts: Vec<Option<Receipt>>,
        acks: Acks,
    ) -> Result<Vec<Receipt>, PublishError> {
        let mut of_record = receipts.iter();
        publish.records.retain(|_| of_record.next() == Some(&None));
        let mut rest = self.publish(publish, acks).await?.into_iter();
        let all = receipts.into_iter();
        Ok(all.filter_map(|it| it.or_else(|| rest.next())).collect())
    }

    pub(crate) async fn append(
        &self,
        name: &TopicName,
        id: Option<TopicId>,
        index: PartitionIndex,
        batch: Batch,
        acks: Acks,
    ) -> Result<Option<Receipt>, PublishError> {
        check_flags(&batch)?;
        let topic = match id {
            Some(id) => self.topic_meant(name, id).await?,
            None => self.topics.topic_to_publish(name).await?,
        };
        // A batch that nobody else holds is given its place without being copied.
        let is_held = topic.is_former() || topic.has_copies();
        let again = is_held.then(|| batch.clone());
        match (self.append_in(&topic, index, batch, acks).await, again) {
            (Err(PublishError::Succeeded), Some(again)) => {
                Box::pin(self.append_to_successors(topic, index, again, acks)).await
            }
            (appended, _) => appended,
        }
    }

    /// The topic of this name, which must have this identity. This node may know an older one.
    async fn topic_meant(&self, name: &TopicName, id: TopicId) -> Result<Arc<Topic>, TopicError> {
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
            Err(TopicError::Replaced(name.to_string()))
        }
    }

    async fn append_in(
        &self,
        topic: &Arc<Topic>,
        index: PartitionIndex,
        batch: Batch,
        acks: Acks,
    ) -> Result<Option<Receipt>, PublishError> {
        check_size(topic, &batch).inspect_err(|_| self.count_refusal())?;
        loop {
            let checked = &self.check(topic, acks).await?;
            return match &checked.route {
                Route::Leaders => self.append_one(checked, index, batch).await,
                Route::OwnLog { topic, .. } => {
                    Box::pin(self.append_own(checked, topic, index, batch)).await
                }
                Route::OtherNode(topic) => {
                    match Box::pin(self.append_elsewhere(topic, batch.clone(), acks)).await {
                        // All others run an older release, so this node takes it.
                        Err(error) if is_drained(&error) => continue,
                        taken => taken.map(|receipt| (acks != Acks::None).then_some(receipt)),
                    }
                }
            };
        }
    }

    /// Appends a batch after the earlier ones of its producer.
    async fn append_one(
        &self,
        checked: &Checked<'_>,
        index: PartitionIndex,
        batch: Batch,
    ) -> Result<Option<Receipt>, PublishError> {
        let Checked { topic, asked, .. } = *checked;
        let (partition, header) = (checked.partition(index)?, batch.header());
        partition.sequencer.wait(&header).await;
        let accepted = self.accept(topic, partition, batch, asked).await?;
        partition.sequencer.pass(&header);
        if asked.acks == Acks::None {
            return Ok(None);
        }
        let outcome = self.outcome(topic, partition, accepted, asked).await;
        outcome
            .map(Some)
            .map_err(|it| self.or_unknown_topic(it, topic))
    }

    /// Appends batches in order and waits for all of them. After a refusal, later batches are not tried.
    async fn append_all(&self, checked: &Checked<'_>, batches: Vec<Addressed>) -> Vec<Appended> {
        let Checked { topic, asked, .. } = *checked;
        let mut outcomes = Vec::with_capacity(batches.len());
        let mut accepted = Vec::with_capacity(batches.len());
        let accepting = async {
            for (index, batch) in batches {
                if let Route::OtherNode(topic) = &checked.route {
                    let taken = Box::pin(self.append_elsewhere(topic, batch, checked.acks));
                    outcomes.push(Ok(taken.await?));
                } else {
                    let partition = checked.partition(index)?;
                    accepted.push((
                        partition,
                        self.accept(topic, partition, batch, asked).await?,
                    ));
                }
            }
            Ok(())
        };
        let refusal = accepting.await.err();
        if asked.acks != Acks::None {
            for (partition, accepted) in accepted {
                outcomes.push(self.outcome(topic, partition, accepted, asked).await);
            }
        }
        outcomes.extend(refusal.map(Err));
        let named = |it: Appended| it.map_err(|error| self.or_unknown_topic(error, topic));
        outcomes.into_iter().map(named).collect()
    }

    fn count_refusal(&self) {
        self.node.counts.publishes_failed.add(1);
    }
}

/// A batch and its partition.
type Addressed = (PartitionIndex, Batch);

/// In which batch of a publish a record is, and as which of its records.
struct Entry {
    batch: usize,
    index: u32,
    timestamp: Timestamp,
}

impl Entry {
    fn receipt(&self, outcomes: &[Appended]) -> Option<Receipt> {
        let of_batch = *outcomes.get(self.batch)?.as_ref().ok()?;
        Some(Receipt {
            offset: of_batch.offset.saturating_add(self.index.into()),
            timestamp: self.timestamp,
            ..of_batch
        })
    }
}

/// Builds the batches of a publish, so that nothing is written unless all records fit. `now` is the time of records
/// that have none.
fn build(
    checked: &Checked<'_>,
    publish: &Publish,
    now: Timestamp,
) -> Result<(Vec<Addressed>, Vec<Entry>), PublishError> {
    let (max, mut spread) = (checked.topic.max_message_bytes(), checked.topic.spread());
    let mut entries = Vec::with_capacity(publish.records.len());
    let (mut open, mut full) = (BTreeMap::new(), Vec::new());
    for record in &publish.records {
        let partition = checked.choose(publish.partition, record, &mut spread)?;
        let (size, number) = (size_at_most(record), open.len() + full.len());
        let new = || (number, BatchBuilder::with_capacity(now, size, max));
        let current = open.entry(partition).or_insert_with(new);
        let count = current.1.record_count() as usize;
        if count >= BATCH_RECORDS_MAX || count > 0 && current.1.size() + size > max {
            full.push((partition, std::mem::replace(current, new())));
        }
        let (batch, builder) = current;
        entries.push(Entry {
            batch: *batch,
            index: builder.record_count(),
            timestamp: record.timestamp.unwrap_or(now),
        });
        builder.push(record).map_err(|error| unfit(error, max))?;
    }
    full.extend(open);
    full.sort_unstable_by_key(|(_, (number, _))| *number);
    let built = full.into_iter();
    let built = built.filter_map(|(partition, (_, builder))| Some((partition, builder.build()?)));
    Ok((built.collect(), entries))
}

/// A record that no batch of any topic can hold is too large, like one that this topic does not take.
fn unfit(error: BatchError, max: usize) -> PublishError {
    match error {
        BatchError::TooLarge { bytes } => PublishError::TooLarge { size: bytes, max },
        other => PublishError::Invalid(other),
    }
}

/// No record takes more bytes in a batch: each length is at most five bytes long, each delta ten.
fn size_at_most(record: &Record) -> usize {
    let headers = record.headers.len() * 10;
    record.size() + headers + 40
}
