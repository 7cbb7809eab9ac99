//! The form of a message in a failed topic: the original record, with headers that describe the failure.

use broker_api::{
    CopySource, Delivered, FAILURE_PREFIX, ID_HEADER, MessageState, QueueMessage, failure_fact,
};
use bytes::Bytes;
use model::{Header, Offset, PartitionIndex, Record, Timestamp, TopicName};
use queue::OpenMessage;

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
        .retain(|it| !it.name.starts_with(FAILURE_PREFIX.as_bytes()));
    rename(&mut record, ID_HEADER, &format!("{FAILURE_PREFIX}id"));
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
        .filter_map(|(name, value)| Some((format!("{FAILURE_PREFIX}{name}"), value?)));
    let added = facts.chain([(ID_HEADER.to_owned(), failed.lease.to_string())]);
    record.headers.extend(added.map(|(name, value)| Header {
        name: name.into(),
        value: Some(value.into()),
    }));
    record
}

/// Returns true if the copy belongs to this queue. Several queues may share a failed topic. A client can publish such a
/// record only if it may also write to the queue's topic.
pub(super) fn is_of(queue: &str, topic: &TopicName, copy: &Record) -> bool {
    CopySource::of(copy).is_some_and(|it| it.queue == queue && it.topic == *topic)
}

pub(super) fn original(copy: Delivered) -> Delivered {
    let Delivered {
        partition,
        offset,
        mut record,
    } = copy;
    let partition = failure_fact(&record, "partition").map_or(partition, PartitionIndex);
    let offset = failure_fact(&record, "offset")
        .and_then(Offset::new)
        .unwrap_or(offset);
    record.timestamp = failure_fact(&record, "timestamp")
        .and_then(Timestamp::from_millis)
        .or(record.timestamp);
    record.headers.retain(|it| it.name != ID_HEADER);
    rename(&mut record, &format!("{FAILURE_PREFIX}id"), ID_HEADER);
    record
        .headers
        .retain(|it| !it.name.starts_with(FAILURE_PREFIX.as_bytes()));
    Delivered {
        partition,
        offset,
        record,
    }
}

pub(super) fn describe(copy: Delivered) -> QueueMessage {
    let attempts = failure_fact(&copy.record, "attempts").unwrap_or_default();
    let (consumer, reason) = (
        failure_fact(&copy.record, "consumer"),
        failure_fact(&copy.record, "reason"),
    );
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

fn rename(record: &mut Record, from: &str, to: &str) {
    for header in record.headers.iter_mut().filter(|it| it.name == from) {
        header.name = Bytes::copy_from_slice(to.as_bytes());
    }
}
