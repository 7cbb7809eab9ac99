//! Clients that publish through random nodes.

use std::time::Duration;

use broker::{Acks, Broker, ID_HEADER, ProducerGrant, Publish, PublishError, Receipt};
use bytes::Bytes;
use model::{Header, Offset, PartitionId, PartitionIndex, Record, Sequence, TopicId, TopicName};
use simcluster::{Machine, ProcessHandle};
use tokio::time::sleep;
use wire::batch::Producer;
use wire::{Batch, BatchBuilder};

use super::check::L3;
use super::contents::BatchNumber;
use super::world::World;
use crate::Violation;
use crate::batch::MARK;

/// The limit on attempts to publish a message with an id. It is low, so that the last attempt comes while the broker
/// still remembers the id.
const ATTEMPTS_WITH_ID: u32 = 15;

#[derive(Debug, Clone)]
pub(super) struct Topic {
    pub(super) name: TopicName,
    pub(super) id: TopicId,
    pub(super) partitions: u32,
}

impl Topic {
    pub(super) const fn partition(&self, index: PartitionIndex) -> PartitionId {
        PartitionId {
            topic: self.id,
            index,
        }
    }
}

impl World {
    /// Picks a random machine. Returns `None` if its broker is not serving.
    pub(super) fn any_broker(&self) -> Option<(Machine, ProcessHandle, Broker)> {
        let machine = self.below(self.machine_count() as u64) as Machine;
        let (life, broker) = self.broker_on(machine)?;
        Some((machine, life, broker))
    }

    /// Makes one attempt through a random node. Returns `None` if it is down or does not respond.
    pub(super) async fn request<F: Future>(
        &self,
        send: impl FnOnce(Broker) -> F,
    ) -> Option<F::Output> {
        let (_, life, broker) = self.any_broker()?;
        life.request(send(broker)).await
    }

    pub(super) async fn publish_idempotently(self, topic: Topic) {
        let grant = self.grant().await;
        let mut sequences = vec![Sequence::ZERO; topic.partitions as usize];
        loop {
            let index = self.below(topic.partitions.into()) as u32;
            let records = 1 + self.below(3) as u32;
            let number = self.next_batch();
            let sequence = &mut sequences[index as usize];
            let producer = Producer {
                id: grant.id,
                epoch: grant.epoch,
                base_sequence: *sequence,
            };
            let batch = self.batch(Some(producer), number, records);
            let partition = PartitionIndex(index);
            while !self.deliver(&topic, partition, number, &batch).await {
                self.think(100).await;
            }
            *sequence = sequence.wrapping_add(records);
            self.think(60).await;
        }
    }

    /// Publishes single records without a producer id. Only a record with a message id is retried.
    pub(super) async fn publish_singly(self, topic: Topic, has_ids: bool) {
        loop {
            let index = PartitionIndex(self.below(topic.partitions.into()) as u32);
            let number = self.next_batch();
            if has_ids {
                self.deliver_with_id(&topic, index, number).await;
            } else {
                let batch = self.batch(None, number, 1);
                self.deliver(&topic, index, number, &batch).await;
            }
            self.think(60).await;
        }
    }

    /// Publishes a record with a message id until it has been acknowledged twice, or the attempts run out. The history
    /// checks that both receipts and all readers show the same offset.
    async fn deliver_with_id(&self, topic: &Topic, index: PartitionIndex, number: BatchNumber) {
        let record = record_with_id(number);
        {
            let mut state = self.lock();
            let known = state.history.of(topic.partition(index));
            known.kept_from = Some(known.end());
        }
        let mut receipts = 0;
        for _ in 0..ATTEMPTS_WITH_ID {
            if let Some((_, life, broker)) = self.any_broker()
                && let publish = Publish::new(&topic.name, vec![record.clone()]).to(index)
                && let Some(Ok(all)) = life.request(broker.publish(publish, Acks::Usual)).await
            {
                let learned = self.acknowledged(topic.partition(index), number, 1, &all[0]);
                self.record_violation(learned);
                receipts += 1;
            }
            if receipts == 2 {
                return;
            }
            self.think(100).await;
        }
    }

    pub(super) async fn grant(&self) -> ProducerGrant {
        loop {
            if let Some((_, life, broker)) = self.any_broker()
                && let Some(Ok(grant)) = life.run_until_exit(broker.new_producer()).await
            {
                return grant;
            }
            self.think(200).await;
        }
    }

    /// Makes one attempt. Returns whether the batch was acknowledged.
    async fn deliver(
        &self,
        topic: &Topic,
        index: PartitionIndex,
        number: BatchNumber,
        batch: &Batch,
    ) -> bool {
        let Some((machine, life, broker)) = self.any_broker() else {
            return false;
        };
        let asked = append(&broker, &topic.name, topic.id, index, batch.clone());
        let Some(answer) = life.request(asked).await else {
            return false;
        };
        let records = batch.header().record_count;
        let partition = topic.partition(index);
        self.note(format_args!(
            "publish {number} to {partition} through {machine}: {answer:?}"
        ));
        match answer {
            Ok(receipt) => {
                let learned = self.acknowledged(partition, number, records, &receipt);
                self.record_violation(learned);
                true
            }
            Err(error @ (PublishError::Fenced | PublishError::OutOfOrder { .. })) => {
                let text =
                    format!("{partition}: batch {number} of an idempotent producer: {error}");
                self.record_violation::<()>(Err(Violation::new(L3, text)));
                false
            }
            Err(_) => false,
        }
    }

    fn acknowledged(
        &self,
        partition: PartitionId,
        number: BatchNumber,
        records: u32,
        receipt: &Receipt,
    ) -> Result<(), Violation> {
        let mut state = self.lock();
        state.history.acknowledged += 1;
        let end = receipt.offset.saturating_add(records.into());
        let known = state.history.of(partition);
        let learned = known.learn(receipt.offset, number, end);
        state.check_replicas();
        learned.map_err(|it| it.at(partition))
    }

    pub(super) fn batch(
        &self,
        producer: Option<Producer>,
        number: BatchNumber,
        records: u32,
    ) -> Batch {
        let mut builder = BatchBuilder::new(self.wall());
        if let Some(producer) = producer {
            builder = builder.producer(producer);
        }
        for place in 0..records {
            let record = Record {
                value: Some(value(number, place)),
                ..Record::default()
            };
            builder
                .push(&record)
                .unwrap_or_else(|error| panic!("a workload batch: {error}"));
        }
        let batch = builder.build();
        batch.unwrap_or_else(|| panic!("a workload batch has at least one record"))
    }

    /// Sleeps for a random think time that averages `millis`.
    pub(super) async fn think(&self, millis: u64) {
        let time = self.below(2 * millis);
        sleep(Duration::from_millis(1 + time)).await;
    }
}

pub(super) fn record_with_id(number: BatchNumber) -> Record {
    let id = Header {
        name: ID_HEADER.into(),
        value: Some(number.to_string().into()),
    };
    Record {
        value: Some(value(number, 0)),
        headers: vec![id],
        ..Record::default()
    }
}

fn value(number: BatchNumber, place: u32) -> Bytes {
    let mut value = MARK.to_vec();
    value.extend(number.to_be_bytes());
    value.extend(place.to_be_bytes());
    value.into()
}

/// Returns the number and base offset of the batch that contains `record`.
pub(super) fn batch_of(record: &Record, at: Offset) -> Option<(BatchNumber, Offset)> {
    let value = record.value.as_ref()?;
    let number = super::contents::number_in(value)?;
    let place = u32::from_be_bytes(*value.get(MARK.len() + 8..)?.first_chunk()?);
    let base = Offset::new(at.get().checked_sub(place.into())?)?;
    Some((number, base))
}

pub(super) async fn append(
    broker: &Broker,
    topic: &TopicName,
    id: TopicId,
    index: PartitionIndex,
    batch: Batch,
) -> Result<Receipt, PublishError> {
    let appended = broker.append(topic, Some(id), index, batch, Acks::Usual);
    let missing = || PublishError::OutcomeUnknown(broker::Outage::LeaderTimeout);
    appended.await?.ok_or_else(missing)
}
