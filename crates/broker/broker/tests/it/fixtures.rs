//! Values, requests and assertions that many tests use.

use std::fmt::Display;
use std::future::poll_fn;
use std::ops::Range;
use std::task;
use std::time::Duration;

use broker::{
    BrokerOptions, Delivered, Gap, GapReason, GroupCommit, GroupJoinRequest, GroupPollRequest,
    GroupPollResponse, NewTopic, PollRequest, PollResponse, ProducerGrant, Publish, ReadOrder,
    ReadPositions, ReadRequest, ReadStart, TopicSettings,
};
use bytes::Bytes;
use futures_util::FutureExt as _;
use model::{Mode, NodeId, Offset, PartitionIndex, Record, Sequence, Timestamp, TopicName};
use test_broker::options;
use wire::batch::Producer;
use wire::cursor::Cursor;
use wire::{Batch, BatchBuilder};

/// Awaits a call that must fail, and returns its error code.
macro_rules! error_code {
    ($call:expr) => {
        $call.await.unwrap_err().code().as_str()
    };
}
pub(crate) use error_code;

/// Asserts that a result is an error with this code.
macro_rules! assert_code {
    ($result:expr, $code:expr) => {{
        let error = $result.unwrap_err();
        assert_eq!(error.code().as_str(), $code, "{error}");
    }};
}
pub(crate) use assert_code;

#[track_caller]
pub(crate) fn assert_mentions(error: impl Display, words: &str) {
    assert!(error.to_string().contains(words), "{error}");
}

pub(crate) fn topic(name: &str) -> TopicName {
    name.parse().unwrap()
}

pub(crate) fn record(text: &str) -> Record {
    Record {
        value: Some(Bytes::copy_from_slice(text.as_bytes())),
        ..Record::default()
    }
}

pub(crate) fn offset(value: u64) -> Offset {
    Offset::new(value).unwrap()
}

pub(crate) fn time(millis: u64) -> Timestamp {
    Timestamp::from_millis(millis.cast_signed()).unwrap()
}

pub(crate) fn gap(partition: PartitionIndex, missing: Range<u64>, reason: GapReason) -> Gap {
    Gap {
        partition,
        from: offset(missing.start),
        to: offset(missing.end),
        reason,
    }
}

pub(crate) fn after(polled: &PollResponse) -> ReadStart {
    ReadStart::Cursor(polled.cursor.clone())
}

pub(crate) fn texts(records: &[Delivered]) -> Vec<String> {
    let text = |d: &Delivered| String::from_utf8(d.record.value.clone().unwrap().to_vec()).unwrap();
    records.iter().map(text).collect()
}

pub(crate) fn at(cursor: &Cursor, partition: u32) -> Option<u64> {
    cursor.position(PartitionIndex(partition)).map(Offset::get)
}

pub(crate) fn poll(topic: &TopicName, start: ReadStart) -> PollRequest {
    PollRequest {
        topic: topic.clone(),
        partitions: None,
        start,
        max_records: 500,
        wait: Duration::from_secs(2),
    }
}

pub(crate) fn peek(name: &TopicName, start: ReadStart) -> PollRequest {
    PollRequest {
        wait: Duration::ZERO,
        ..poll(name, start)
    }
}

pub(crate) fn new_topic(name: &str, partitions: u32) -> NewTopic {
    NewTopic {
        partitions: Some(partitions),
        ..NewTopic::named(topic(name))
    }
}

pub(crate) fn group_poll(topic: &TopicName, consumer: &str) -> GroupPollRequest {
    GroupPollRequest {
        group: "g".to_owned(),
        consumer: consumer.to_owned(),
        topic: topic.clone(),
        done: None,
        start: ReadStart::Earliest,
        auto_commit: false,
        max_records: 100,
        wait: Duration::ZERO,
        session_timeout: Duration::from_secs(10),
    }
}

pub(crate) fn fetch(topic: &TopicName, positions: &[(u32, u64)]) -> ReadRequest {
    let position = |(index, at): &(u32, u64)| (PartitionIndex(*index), offset(*at));
    let positions = ReadPositions::Exact(positions.iter().map(position).collect());
    ReadRequest::new(topic.clone(), positions, Duration::from_secs(2))
}

pub(crate) fn by_time(poll: PollRequest) -> ReadRequest {
    ReadRequest {
        order: ReadOrder::Time,
        ..poll.into()
    }
}

pub(crate) fn from_replica(node: NodeId, poll: PollRequest) -> ReadRequest {
    ReadRequest {
        copy: Some(node),
        ..poll.into()
    }
}

pub(crate) fn numbered_texts(node: usize, range: Range<usize>) -> Vec<String> {
    range.map(|number| format!("{node}:{number:04}")).collect()
}

pub(crate) fn keyed(key: &str, text: &str) -> Record {
    Record {
        key: Some(key.to_owned().into()),
        ..record(text)
    }
}

pub(crate) fn timed(millis: u64, text: &str) -> Record {
    Record {
        timestamp: Some(time(millis)),
        ..record(text)
    }
}

pub(crate) fn publish_of(topic: &TopicName, texts: &[impl AsRef<str>]) -> Publish {
    Publish::new(topic, texts.iter().map(|it| record(it.as_ref())).collect())
}

pub(crate) fn batch_builder(texts: &[impl AsRef<str>]) -> BatchBuilder {
    let mut builder = BatchBuilder::new(time(7));
    for text in texts {
        builder.push(&record(text.as_ref())).unwrap();
    }
    builder
}

pub(crate) fn plain_batch(texts: &[&str]) -> Batch {
    batch_builder(texts).build().unwrap()
}

/// Returns an idempotent producer's batch, whose first record has the sequence number `base`.
pub(crate) fn producer_batch(grant: ProducerGrant, base: i32, texts: &[&str]) -> Batch {
    let producer = Producer {
        id: grant.id,
        epoch: grant.epoch,
        base_sequence: Sequence::from_wire(base).unwrap(),
    };
    batch_builder(texts).producer(producer).build().unwrap()
}

pub(crate) fn replicated_topic(name: &str, partitions: u32, replicas: u16) -> NewTopic {
    NewTopic {
        replication_factor: Some(replicas),
        ..new_topic(name, partitions)
    }
}

pub(crate) fn topic_in_mode(name: &str, mode: Mode, replicas: Option<u16>) -> NewTopic {
    NewTopic {
        mode,
        replication_factor: replicas,
        ..NewTopic::named(topic(name))
    }
}

/// Returns a poll of the group "g" that also commits `done`.
pub(crate) fn group_poll_after(
    topic: &TopicName,
    consumer: &str,
    done: Cursor,
) -> GroupPollRequest {
    GroupPollRequest {
        done: Some(done),
        ..group_poll(topic, consumer)
    }
}

/// Returns the subscription of the consumer "one".
pub(crate) fn subscription(group: &str, topics: &[&TopicName]) -> GroupJoinRequest {
    GroupJoinRequest {
        group: group.to_owned(),
        consumer: "one".to_owned(),
        topics: topics.iter().copied().cloned().collect(),
        session_timeout: Duration::from_secs(10),
    }
}

pub(crate) fn frequent_retention(millis: u64) -> BrokerOptions {
    BrokerOptions {
        retention_interval: Duration::from_millis(millis),
        ..options()
    }
}

pub(crate) fn three_replicas() -> BrokerOptions {
    BrokerOptions {
        default_copies: 3,
        ..options()
    }
}

pub(crate) fn message_limit(bytes: usize) -> TopicSettings {
    TopicSettings {
        max_message_bytes: Some(bytes),
        ..TopicSettings::default()
    }
}

/// Returns the partition, the offset and the lag of each commit.
pub(crate) fn lags(commits: &[GroupCommit]) -> Vec<(u32, u64, Option<u64>)> {
    let lag = |it: &GroupCommit| (it.partition.0, it.offset.get(), it.lag);
    commits.iter().map(lag).collect()
}

/// Returns the partitions of a member.
pub(crate) fn assigned(polled: &GroupPollResponse) -> Vec<u32> {
    let partitions = polled
        .assignment
        .partitions
        .iter()
        .flat_map(|(_, indexes)| indexes);
    partitions.map(|index| index.0).collect()
}

/// Polls a future once, with the waker of the current task.
pub(crate) async fn poll_once<F: Future + Unpin>(future: &mut F) -> task::Poll<F::Output> {
    poll_fn(|context| task::Poll::Ready(future.poll_unpin(context))).await
}
