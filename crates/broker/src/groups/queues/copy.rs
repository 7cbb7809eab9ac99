//! The form of a message in a failed topic: the original record, with headers that describe the failure.

use std::str::FromStr;

use bytes::Bytes;
use model::{Header, Offset, PartitionIndex, Record, Timestamp, TopicName};
use queue::OpenMessage;

use crate::api::{Delivered, ID_HEADER, MessageState, QueueMessage};

const PREFIX: &str = "hark-failed-";

/// Returns the copy of a failed message. Its id is the last lease, so that a copy repeated after a failover is stored once.
pub(super) fn copy(
    queue: &str,
    topic: &TopicName,
    failed: &OpenMessage,
    original: Delivered,
) -> Record {
    let Delivered {
        partition,
        offset,
        mut record,
    } = original;
    // The headers of an earlier failure are replaced, so that a message that fails repeatedly does not grow.
    record
        .headers
        .retain(|it| !it.name.starts_with(PREFIX.as_bytes()));
    rename(&mut record, ID_HEADER, &format!("{PREFIX}id"));
    let facts = [
        ("topic", Some(topic.to_string())),
        ("partition", Some(partition.to_string())),
        ("offset", Some(offset.to_string())),
        (
            "timestamp",
            record.timestamp.take().map(|it| it.to_string()),
        ),
        ("queue", Some(queue.to_owned())),
        ("attempts", Some(failed.attempts.to_string())),
        (
            "consumer",
            failed
                .consumer
                .as_deref()
                .filter(|it| !it.is_empty())
                .map(str::to_owned),
        ),
        ("reason", failed.reason.as_deref().map(str::to_owned)),
    ];
    let facts = facts
        .into_iter()
        .filter_map(|(name, value)| Some((format!("{PREFIX}{name}"), value?)));
    let added = facts.chain([(ID_HEADER.to_owned(), failed.lease.to_string())]);
    record.headers.extend(added.map(|(name, value)| Header {
        name: name.into(),
        value: Some(value.into()),
    }));
    record
}

/// Returns true if this queue wrote the copy. Several queues may share a failed topic.
pub(super) fn is_of(queue: &str, topic: &TopicName, copy: &Record) -> bool {
    fact::<String>(copy, "queue").is_some_and(|it| it == queue)
        && fact(copy, "topic").as_ref() == Some(topic)
}

pub(super) fn original(copy: Delivered) -> Delivered {
    let Delivered {
        partition,
        offset,
        mut record,
    } = copy;
    let partition = fact(&record, "partition").map_or(partition, PartitionIndex);
    let offset = fact(&record, "offset")
        .and_then(Offset::new)
        .unwrap_or(offset);
    record.timestamp = fact(&record, "timestamp")
        .and_then(Timestamp::from_millis)
        .or(record.timestamp);
    record.headers.retain(|it| it.name != ID_HEADER);
    rename(&mut record, &format!("{PREFIX}id"), ID_HEADER);
    record
        .headers
        .retain(|it| !it.name.starts_with(PREFIX.as_bytes()));
    Delivered {
        partition,
        offset,
        record,
    }
}

pub(super) fn describe(copy: Delivered) -> QueueMessage {
    let attempts = fact(&copy.record, "attempts").unwrap_or_default();
    let (consumer, reason) = (fact(&copy.record, "consumer"), fact(&copy.record, "reason"));
    let Delivered {
        partition,
        offset,
        record,
    } = original(copy);
    QueueMessage {
        partition,
        offset,
        record: Some(record),
        state: MessageState::Failed,
        attempts,
        consumer,
        reason,
        remaining: None,
        is_in_failed_topic: true,
    }
}

fn fact<T: FromStr>(copy: &Record, name: &str) -> Option<T> {
    let is_named = |it: &&Header| it.name.strip_prefix(PREFIX.as_bytes()) == Some(name.as_bytes());
    let value = copy.headers.iter().rfind(is_named)?.value.as_ref()?;
    str::from_utf8(value).ok()?.parse().ok()
}

fn rename(record: &mut Record, from: &str, to: &str) {
    for header in record.headers.iter_mut().filter(|it| it.name == from) {
        header.name = Bytes::copy_from_slice(to.as_bytes());
    }
}
