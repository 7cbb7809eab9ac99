//! Publishes a *round*: the messages that a WebSocket or gRPC stream has received while its previous round was being
//! published.
//!
//! The messages of a round are combined into few broker calls, and keep their order within each partition. Concurrent
//! rounds could reorder messages, so a stream has only one round in flight.

use broker::{
    Acks, Client, DelayedMessage, DeliveryTime, KeyVersion, Publish, PublishOutcome, Receipt,
    ScheduleReceipt, ValueDigest,
};
use futures_util::future::{BoxFuture, join};
use model::{ErrorCode, Header, PartitionIndex, Record, TopicName};
use sorted::SortedMap;
use tasks::join_all;

use crate::Refusal;

#[derive(Debug)]
pub struct Message {
    pub topic: TopicName,
    pub partition: Option<PartitionIndex>,
    /// Never [`Acks::None`], because each message gets a receipt.
    pub acks: Acks,
    pub due: Option<DeliveryTime>,
    pub record: Record,
}

#[derive(Debug)]
pub enum MessageReceipt {
    /// Has a version if the message has a key.
    Published(TopicName, Receipt, Option<KeyVersion>),
    Scheduled(TopicName, ScheduleReceipt),
}

type Outcome = Result<MessageReceipt, Refusal>;

/// A set of messages whose broker calls can run concurrently, because no two calls write to the same partition.
#[derive(Debug, Default)]
struct ConcurrentPublishes(SortedMap<TopicName, TopicMessages>);

/// The messages for one topic that are published concurrently, by requested partition. Either all of them name a
/// partition, or none does.
#[derive(Debug)]
struct TopicMessages {
    acks: Acks,
    lanes: SortedMap<Option<PartitionIndex>, PartitionMessages>,
    /// The delayed messages, each with its index within the round.
    delayed: Vec<(usize, DelayedMessage)>,
}

#[derive(Debug, Default)]
struct PartitionMessages {
    /// The index of each record within the round.
    positions: Vec<usize>,
    records: Vec<Record>,
}

/// Publishes a round, and returns one outcome per message, in order. An input that is already an error becomes the outcome at
/// its position.
pub async fn publish<E: From<Refusal>>(
    client: &Client,
    mut messages: Vec<Result<Message, E>>,
) -> Vec<Result<MessageReceipt, E>> {
    if matches!(messages.as_slice(), [Ok(Message { due: None, .. })])
        && let Some(Ok(message)) = messages.pop()
    {
        return vec![publish_one(client, message).await.map_err(E::from)];
    }
    Box::pin(publish_waves(client, messages)).await
}

/// Publishes a round of one message. This is the fast path for a sender that waits for each receipt.
async fn publish_one(client: &Client, message: Message) -> Outcome {
    let digest = ValueDigest::of(&message.record);
    let publish = Publish {
        partition: message.partition,
        ..Publish::new(&message.topic, vec![message.record])
    };
    let receipt = client.publish(publish, message.acks).await?.pop();
    let receipt = receipt.ok_or_else(no_receipt)?;
    Ok(MessageReceipt::published(message.topic, receipt, digest))
}

async fn publish_waves<E: From<Refusal>>(
    client: &Client,
    messages: Vec<Result<Message, E>>,
) -> Vec<Result<MessageReceipt, E>> {
    let mut outcomes = Vec::with_capacity(messages.len());
    let mut waves = Vec::<ConcurrentPublishes>::new();
    for (position, message) in messages.into_iter().enumerate() {
        outcomes.push(match message {
            Err(refusal) => Some(Err(refusal)),
            Ok(message) => {
                match waves.last_mut().filter(|it| it.has_room_for(&message)) {
                    Some(wave) => wave.add(position, message),
                    None => waves
                        .push_mut(ConcurrentPublishes::default())
                        .add(position, message),
                }
                None
            }
        });
    }
    for wave in waves {
        for (position, outcome) in wave.publish(client).await.into_iter().flatten() {
            if let Some(place) = outcomes.get_mut(position) {
                *place = Some(outcome.map_err(E::from));
            }
        }
    }
    outcomes.into_iter().flatten().collect()
}

/// Returns the error for a message for which the publish produced neither a receipt nor a refusal.
pub fn no_receipt() -> Refusal {
    Refusal::new(ErrorCode::InternalError, "there is no receipt")
}

impl MessageReceipt {
    pub fn published(topic: TopicName, receipt: Receipt, digest: Option<ValueDigest>) -> Self {
        let version = digest.map(|it| receipt.version(it));
        Self::Published(topic, receipt, version)
    }
}

impl Message {
    /// Returns the message's approximate memory in bytes.
    pub fn size(&self) -> usize {
        size_of::<Self>() + self.record.size() + self.record.headers.len() * size_of::<Header>()
    }
}

impl ConcurrentPublishes {
    fn has_room_for(&self, message: &Message) -> bool {
        self.0.get(&message.topic).is_none_or(|topic| {
            topic.acks == message.acks
                && (message.due.is_some()
                    || topic.lanes.is_empty()
                    || topic.lanes.contains_key(&None) == message.partition.is_none())
        })
    }

    fn add(&mut self, position: usize, message: Message) {
        let topic = self
            .0
            .entry(message.topic)
            .or_insert_with(|| TopicMessages {
                acks: message.acks,
                lanes: SortedMap::new(),
                delayed: Vec::new(),
            });
        if let Some(due) = message.due {
            let delayed = DelayedMessage {
                due,
                partition: message.partition,
                record: message.record,
            };
            return topic.delayed.push((position, delayed));
        }
        let lane = topic.lanes.entry(message.partition).or_default();
        lane.positions.push(position);
        lane.records.push(message.record);
    }

    /// Runs the broker calls concurrently. Returns the outcomes of each call, with the index of each message in the
    /// round.
    fn publish<'a>(&'a self, client: &'a Client) -> BoxFuture<'a, Vec<Vec<(usize, Outcome)>>> {
        let mut calls = Vec::new();
        let mut schedules = Vec::new();
        for (name, topic) in &self.0 {
            if !topic.delayed.is_empty() {
                schedules.push(schedule(client, name, &topic.delayed, topic.acks));
            }
            for (partition, lane) in &topic.lanes {
                calls.push(lane.publish(client, name, *partition, topic.acks));
            }
        }
        Box::pin(async {
            let (mut outcomes, scheduled) = join(join_all(calls), join_all(schedules)).await;
            outcomes.extend(scheduled);
            outcomes
        })
    }
}

impl PartitionMessages {
    async fn publish(
        &self,
        client: &Client,
        topic: &TopicName,
        partition: Option<PartitionIndex>,
        acks: Acks,
    ) -> Vec<(usize, Outcome)> {
        let mut outcomes = Vec::with_capacity(self.records.len());
        let mut parts = vec![&self.records[..]];
        while let Some(part) = parts.pop() {
            let publish = Publish {
                partition,
                ..Publish::new(topic, part.to_vec())
            };
            let PublishOutcome { receipts, refusal } =
                match client.publish_each(publish, acks).await {
                    Ok(published) => published,
                    // The broker rejected the whole call and wrote nothing. Retry each half separately, so that in the
                    // end only the offending record fails.
                    Err(error)
                        if matches!(
                            error.code(),
                            ErrorCode::MessageTooLarge | ErrorCode::InvalidBatch
                        ) && part.len() > 1 =>
                    {
                        let (first, second) = part.split_at(part.len() / 2);
                        parts.extend([second, first]);
                        continue;
                    }
                    Err(refusal) => PublishOutcome {
                        receipts: vec![None; part.len()],
                        refusal: Some(refusal),
                    },
                };

            let refusal = refusal.map(Refusal::from);
            let refused = || refusal.clone().unwrap_or_else(no_receipt);
            outcomes.extend(receipts.into_iter().zip(part).map(|(receipt, record)| {
                let receipt = receipt.ok_or_else(refused)?;
                Ok(MessageReceipt::published(
                    topic.clone(),
                    receipt,
                    ValueDigest::of(record),
                ))
            }));
        }

        self.positions.iter().copied().zip(outcomes).collect()
    }
}

async fn schedule(
    client: &Client,
    topic: &TopicName,
    messages: &[(usize, DelayedMessage)],
    acks: Acks,
) -> Vec<(usize, Outcome)> {
    use ErrorCode::{IdReused, InvalidBatch, InvalidRequest, MessageTooLarge, UnknownPartition};

    let mut outcomes = Vec::with_capacity(messages.len());
    let mut parts = vec![messages];
    let receipt = |it| MessageReceipt::Scheduled(topic.clone(), it);

    while let Some(part) = parts.pop() {
        let positions = part.iter().map(|(position, _)| *position);
        let delayed = part.iter().map(|(_, it)| it.clone()).collect();
        match client.schedule(topic, delayed, acks).await {
            Ok(receipts) => {
                outcomes.extend(positions.zip(receipts.into_iter().map(receipt).map(Ok)));
            }
            // Nothing was stored. Retry each half separately, so that in the end only the offending message fails.
            Err(error)
                if matches!(
                    error.code(),
                    IdReused | InvalidBatch | InvalidRequest | MessageTooLarge | UnknownPartition
                ) && part.len() > 1 =>
            {
                let (first, second) = part.split_at(part.len() / 2);
                parts.extend([second, first]);
            }
            Err(error) => {
                let refusal = Refusal::from(error);
                outcomes.extend(positions.map(|position| (position, Err(refusal.clone()))));
            }
        }
    }

    outcomes
}
