//! The form of a message in a failed topic: the original record, with headers that describe the failure.

use broker_api::{
    DeadLetterSource, Delivered, FAILURE_PREFIX, ID_HEADER, MessageState, QueueMessage,
    failure_fact,
};
use bytes::Bytes;
use model::{Header, Offset, PartitionIndex, Record, Timestamp, TopicName};
use queue::OpenMessage;

/// Returns the record to publish to the failed topic for a failed message. Its message id is the message's last lease,
/// so it is deduplicated if it is published again after a failover.
pub(super) fn copy(
    queue: &str,
    topic: &TopicName,
    failed: &OpenMessage,
    original: Delivered,
) -> Record {
    let partition = original.partition;
    let offset = original.offset;
    let mut record = original.record;

    // The headers of an earlier failure are replaced, so that a message that fails repeatedly does not grow.
    remove_facts(&mut record);
    rename(&mut record, ID_HEADER, &format!("{FAILURE_PREFIX}id"));
    let timestamp = record.timestamp.take();

    let facts = [
        ("topic", Some(topic.to_string())),
        ("partition", Some(partition.to_string())),
        ("offset", Some(offset.to_string())),
        ("timestamp", timestamp.map(|it| it.to_string())),
        ("queue", Some(queue.to_owned())),
        ("attempts", Some(failed.attempts.to_string())),
        ("consumer", consumer_of(failed)),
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

/// Returns true if the copy belongs to this queue, which must be checked because several queues may share a failed
/// topic. A client can publish a record that passes this check only if it may also write to the queue's topic.
pub(super) fn is_of(queue: &str, topic: &TopicName, copy: &Record) -> bool {
    DeadLetterSource::of(copy).is_some_and(|it| it.queue == queue && it.topic == *topic)
}

pub(super) fn original_position(copy: &Delivered) -> (PartitionIndex, Offset) {
    let partition = failure_fact(&copy.record, "partition").map_or(copy.partition, PartitionIndex);
    let offset = failure_fact(&copy.record, "offset").and_then(Offset::new);
    (partition, offset.unwrap_or(copy.offset))
}

pub(super) fn original(mut copy: Delivered) -> Delivered {
    (copy.partition, copy.offset) = original_position(&copy);
    let record = &mut copy.record;
    let timestamp = failure_fact(record, "timestamp").and_then(Timestamp::from_millis);
    record.timestamp = timestamp.or(record.timestamp);
    record.headers.retain(|it| it.name != ID_HEADER);
    rename(record, &format!("{FAILURE_PREFIX}id"), ID_HEADER);
    remove_facts(record);
    copy
}

/// Converts a copy back to the original message, and adds the header `hark-failed-at`. The header's value is the copy's
/// own timestamp, which was assigned right after the failure.
pub(super) fn describe(copy: Delivered) -> QueueMessage {
    let attempts = failure_fact(&copy.record, "attempts").unwrap_or_default();
    let consumer = failure_fact(&copy.record, "consumer");
    let reason = failure_fact(&copy.record, "reason");
    let failed_at = copy.record.timestamp.map(|it| Header {
        name: format!("{FAILURE_PREFIX}at").into(),
        value: Some(it.to_string().into()),
    });
    let mut original = original(copy);
    original.record.headers.extend(failed_at);
    QueueMessage {
        partition: original.partition,
        offset: original.offset,
        record: Some(original.record),
        state: MessageState::Failed,
        attempts,
        consumer,
        reason,
        remaining: None,
        is_in_failed_topic: true,
    }
}

/// Returns the name of the message's last worker, if it gave one.
pub(super) fn consumer_of(message: &OpenMessage) -> Option<String> {
    let consumer = message.consumer.as_deref();
    consumer.filter(|it| !it.is_empty()).map(str::to_owned)
}

fn remove_facts(record: &mut Record) {
    let prefix = FAILURE_PREFIX.as_bytes();
    record.headers.retain(|it| !it.name.starts_with(prefix));
}

fn rename(record: &mut Record, from: &str, to: &str) {
    for header in record.headers.iter_mut().filter(|it| it.name == from) {
        header.name = Bytes::copy_from_slice(to.as_bytes());
    }
}
