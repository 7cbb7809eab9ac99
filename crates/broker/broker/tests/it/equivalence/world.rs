//! Runs requests against a cluster, and formats the responses for comparison.

use std::fmt::Debug;
use std::time::Duration;

use broker::{
    Acks, Broker, GroupPollRequest, GroupPollResponse, PartitionBatches, PollRequest, PollResponse,
    ProducerGrant, Publish, ReadRequest, ReadStart, Receipt,
};
use model::{PartitionIndex, Record, TopicName};
use proptest::sample::Index;
use test_broker::eventually;
use wire::cursor::Cursor;

use super::{GROUPS, PARTITIONS, Request, StartAt};
use crate::calls::Calls as _;
use crate::cluster::{ClusterNode, Hub};
use crate::fixtures::{fetch, new_topic, offset, producer_batch, record, time, topic};

/// Formats a result, with an error reduced to its code and message.
macro_rules! render {
    ($result:expr) => {{
        let result = $result.map_err(|error| (error.code().as_str(), error.to_string()));
        format!("{result:?}")
    }};
}

pub(super) struct World {
    nodes: Vec<ClusterNode>,
    name: TopicName,
    grant: ProducerGrant,
    cursor: Cursor,
    given: [Option<Cursor>; GROUPS],
}

impl World {
    pub(super) async fn of(count: u16) -> Self {
        let (_hub, nodes) = Hub::of(count).await;
        let name = topic("t");
        let new = new_topic(name.as_str(), PARTITIONS);
        let id = nodes[0].create(new).await.id;
        for node in &nodes {
            eventually("all know the topic", || node.topic(&name).is_ok()).await;
        }
        Self {
            grant: nodes[0].new_producer().await.unwrap(),
            nodes,
            name,
            cursor: Cursor::new(id, []),
            given: Default::default(),
        }
    }

    /// Sends a request to a node. Returns the response without the fields that may differ between clusters.
    pub(super) async fn execute(&mut self, request: &Request, node: &Index) -> String {
        let broker = node.get(&self.nodes).broker.clone();
        match request {
            Request::Publish { .. } => self.publish(&broker, request).await,
            Request::Append {
                partition,
                sequence,
            } => {
                let batch = producer_batch(self.grant, *sequence, &["x", "y"]);
                let appended = broker.append_to(&self.name, *partition, batch).await;
                render!(appended.map(receipt))
            }
            Request::Poll { .. }
            | Request::Fetch { .. }
            | Request::Resolve { .. }
            | Request::Last => self.read(&broker, request).await,
            Request::DeleteRecords { partition, before } => {
                let index = PartitionIndex(*partition);
                let left = broker
                    .delete_records(&self.name, index, offset(*before))
                    .await;
                let left = left.map(|left| left.held.map(|held| (held.start, held.end)));
                render!(left)
            }
            Request::Describe => {
                let described = broker.topic_detailed(&self.name).await.unwrap();
                let held = described.partitions.into_iter();
                let held = held.map(|p| (p.index, p.held.map(|held| (held.start, held.end))));
                format!("{:?}", held.collect::<Vec<_>>())
            }
            of_a_group => self.group(&broker, of_a_group).await,
        }
    }

    async fn publish(&self, broker: &Broker, request: &Request) -> String {
        let Request::Publish {
            key,
            partition,
            texts,
            millis,
        } = request
        else {
            unreachable!()
        };
        let record = |number: u8| Record {
            key: key.map(|key| vec![key].into()),
            timestamp: Some(time(*millis + u64::from(number))),
            ..record(&number.to_string())
        };
        let publish = Publish {
            topic: self.name.clone(),
            // Pin records without a key to partition 0, because each node spreads them differently.
            partition: partition.or(key.is_none().then_some(0)).map(PartitionIndex),
            records: (0..*texts).map(record).collect(),
        };
        let receipts = broker.publish(publish, Acks::Usual).await;
        let receipts = receipts.map(|all| all.into_iter().map(receipt).collect::<Vec<_>>());
        render!(receipts)
    }

    async fn read(&mut self, broker: &Broker, request: &Request) -> String {
        match request {
            Request::Poll { from, only } => {
                let poll = PollRequest {
                    topic: self.name.clone(),
                    partitions: only
                        .clone()
                        .map(|all| all.into_iter().map(PartitionIndex).collect()),
                    start: self.start(from),
                    max_records: 10_000,
                    wait: Duration::ZERO,
                };
                let polled = broker.poll(poll).await;
                if let Ok(polled) = &polled {
                    self.cursor = polled.cursor.clone();
                }
                render!(polled.map(found))
            }
            Request::Fetch { positions } => {
                let fetch = ReadRequest {
                    wait: Duration::ZERO,
                    ..fetch(&self.name, positions)
                };
                let fetched = broker.batches(fetch).await;
                let fetched = fetched.map(|all| Vec::from_iter(all.parts.into_iter().map(part)));
                render!(fetched)
            }
            Request::Resolve { from } => {
                let resolved = broker.resolve(&self.name, &self.start(from)).await;
                let resolved = resolved.map(|cursor| cursor.positions().to_vec());
                render!(resolved)
            }
            _ => {
                let last = broker.last(&self.name).await.map(|it| it.record);
                render!(last)
            }
        }
    }

    async fn group(&mut self, broker: &Broker, request: &Request) -> String {
        match request {
            Request::GroupPoll {
                group,
                from,
                done,
                auto_commit,
            } => {
                let given = &self.given[usize::from(*group)];
                let poll = GroupPollRequest {
                    group: name_of(*group),
                    consumer: "one".to_owned(),
                    topic: self.name.clone(),
                    done: given.clone().filter(|_| *done),
                    start: self.start(from),
                    auto_commit: *auto_commit,
                    max_records: 10_000,
                    wait: Duration::ZERO,
                    session_timeout: Duration::from_secs(60),
                };
                let polled = broker.group_poll(poll, None).await;
                if let Ok(polled) = &polled {
                    self.given[usize::from(*group)] = Some(polled.polled.cursor.clone());
                }
                let polled = polled
                    .map(|GroupPollResponse { polled, assignment }| (found(polled), assignment));
                render!(polled)
            }
            Request::Commit { group } => {
                let group = name_of(*group);
                let cursor = self.cursor.clone();
                render!(broker.try_commit(&group, Some("one"), cursor).await)
            }
            Request::Reset { group, from } => {
                let from = self.start(from);
                let reset = broker
                    .reset_group(&name_of(*group), &self.name, &from)
                    .await;
                render!(reset.map(described))
            }
            Request::Group { group } => {
                let group = broker.group(&name_of(*group)).await;
                render!(group.map(described))
            }
            Request::Leave { group } => {
                let left = broker.group_unsubscribe(&name_of(*group), "one").await;
                render!(left)
            }
            Request::DeleteGroup { group } => {
                let deleted = broker.delete_group(&name_of(*group)).await;
                render!(deleted)
            }
            _ => {
                let groups = broker.groups().await.groups.into_iter().map(described);
                format!("{:?}", groups.collect::<Vec<_>>())
            }
        }
    }

    fn start(&self, from: &StartAt) -> ReadStart {
        match from {
            StartAt::Earliest => ReadStart::Earliest,
            StartAt::Latest => ReadStart::Latest,
            StartAt::Offset(at) => ReadStart::Offset(offset(*at)),
            StartAt::Time(millis) => ReadStart::Time(time(*millis)),
            StartAt::Cursor => ReadStart::Cursor(self.cursor.clone()),
        }
    }
}

fn name_of(group: u8) -> String {
    format!("group {group}")
}

fn receipt(receipt: Receipt) -> (u32, u64, u64, bool) {
    let millis = receipt.timestamp.as_millis().cast_unsigned();
    (
        receipt.partition.0,
        receipt.offset.get(),
        millis,
        receipt.duplicate,
    )
}

/// Sorts a poll response by partition, because the order of partitions is unspecified.
fn found(polled: PollResponse) -> impl Debug {
    let mut records = polled.records;
    let mut gaps = polled.gaps;
    let cursor = polled.cursor;
    records.sort_by_key(|it| (it.partition, it.offset));
    gaps.sort_by_key(|gap| (gap.partition, gap.from));
    (records, gaps, cursor.positions().to_vec())
}

fn part(part: PartitionBatches) -> impl Debug {
    let batches = part.batches.map(|batches| {
        let headers = batches.iter().map(|batch| batch.header());
        headers
            .map(|header| (header.base_offset, header.record_count))
            .collect::<Vec<_>>()
    });
    (part.index, part.start, part.end, batches)
}

/// Returns a group description without its random member ids and timestamps.
fn described(group: broker::GroupDescription) -> impl Debug {
    let members: Vec<_> = group
        .members
        .into_iter()
        .map(|m| (m.consumer, m.partitions))
        .collect();
    (
        group.name,
        group.state,
        group.generation,
        members,
        group.commits,
    )
}
