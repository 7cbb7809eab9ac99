//! Publishes the messages of one round in few broker calls, preserving their order within each partition.

use std::collections::BTreeMap;

use broker::{Acks, Client, Publish, Published};
use futures_util::future::join_all;
use model::{ErrorCode, PartitionIndex, Record, TopicName};

use super::{Message, no_receipt, receipt};
use crate::error::GrpcError;

type Outcome = Result<grpc_api::Receipt, GrpcError>;

/// A set of messages whose broker calls can run concurrently, because no two calls write to the same partition.
#[derive(Debug, Default)]
struct Wave(BTreeMap<TopicName, TopicLanes>);

/// A wave's messages for one topic, by requested partition. Either all of them name a partition, or none does.
#[derive(Debug)]
struct TopicLanes {
    acks: Acks,
    lanes: BTreeMap<Option<PartitionIndex>, Lane>,
}

#[derive(Debug, Default)]
struct Lane {
    /// The index of each record within the round.
    positions: Vec<usize>,
    records: Vec<Record>,
}

/// Publishes a round, and returns one outcome per message, in order.
pub(super) async fn publish(
    client: &Client,
    messages: Vec<Result<Message, GrpcError>>,
) -> Vec<Outcome> {
    let mut outcomes = Vec::with_capacity(messages.len());
    let mut wave = Wave::default();
    for (position, message) in messages.into_iter().enumerate() {
        match message {
            Err(refusal) => outcomes.push((position, Err(refusal))),
            Ok(message) => {
                if !wave.has_room_for(&message) {
                    std::mem::take(&mut wave)
                        .publish(client, &mut outcomes)
                        .await;
                }
                wave.add(position, message);
            }
        }
    }
    wave.publish(client, &mut outcomes).await;
    outcomes.sort_unstable_by_key(|(position, _)| *position);
    outcomes.into_iter().map(|(_, outcome)| outcome).collect()
}

impl Wave {
    fn has_room_for(&self, message: &Message) -> bool {
        self.0.get(&message.topic).is_none_or(|topic| {
            topic.acks == message.acks
                && topic.lanes.contains_key(&None) == message.partition.is_none()
        })
    }

    fn add(&mut self, position: usize, message: Message) {
        let topic = self.0.entry(message.topic).or_insert_with(|| TopicLanes {
            acks: message.acks,
            lanes: BTreeMap::new(),
        });
        let lane = topic.lanes.entry(message.partition).or_default();
        lane.positions.push(position);
        lane.records.push(message.record);
    }

    async fn publish(self, client: &Client, to: &mut Vec<(usize, Outcome)>) {
        let mut calls = Vec::new();
        for (topic, TopicLanes { acks, lanes }) in &self.0 {
            for (partition, lane) in lanes {
                calls.push(lane.publish(client, topic, *partition, *acks));
            }
        }
        to.extend(join_all(calls).await.into_iter().flatten());
    }
}

impl Lane {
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
            let Published { receipts, refusal } = match client.publish_each(publish, acks).await {
                Ok(published) => published,
                // The broker rejected the whole call and wrote nothing. Bisect, so that only the offending record
                // fails.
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
                Err(refusal) => Published {
                    receipts: vec![None; part.len()],
                    refusal: Some(refusal),
                },
            };
            let refusal = refusal.map(GrpcError::from);
            let refused = || refusal.clone().unwrap_or_else(no_receipt);
            let outcome =
                |it: &Option<_>| it.as_ref().map(|it| receipt(topic, it)).ok_or_else(refused);
            outcomes.extend(receipts.iter().map(outcome));
        }
        self.positions.iter().copied().zip(outcomes).collect()
    }
}
