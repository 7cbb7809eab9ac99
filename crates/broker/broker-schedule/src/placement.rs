//! Finds the partitions that due messages go to.

use broker_api::ScheduledMessage;
use broker_partitions::topic::Topic;
use model::PartitionIndex;
use sorted::{SortedMap, SortedSet};
use wire::partition_for_key;

use super::log::StoredMessage;

/// Splits messages into publishes that share no partition, so that the publishes can run concurrently without
/// reordering messages.
///
/// Each partition that some publisher has chosen explicitly gets its own publish, with all messages for that partition.
/// The other messages go under `None`, so that they are placed by key when they are published, even if the partition
/// count changes in the meantime.
pub(super) fn by_partition(
    topic: &Topic,
    messages: Vec<StoredMessage>,
) -> SortedMap<Option<PartitionIndex>, Vec<StoredMessage>> {
    let named = SortedSet::from_iter(messages.iter().filter_map(|it| chosen(topic, &it.message)));
    let mut publishes: SortedMap<_, Vec<StoredMessage>> = SortedMap::new();
    for stored in messages {
        let partition = (!named.is_empty()).then(|| partition_of(topic, &stored.message));
        let partition = partition.filter(|it| named.contains(it));
        publishes.entry(partition).or_default().push(stored);
    }
    publishes
}

/// Returns a message's partition in a leader-mode topic.
pub(super) fn partition_of(topic: &Topic, message: &ScheduledMessage) -> PartitionIndex {
    let key = message.record.key.as_deref();
    let key = key.unwrap_or(message.id.as_bytes());
    chosen(topic, message).unwrap_or_else(|| partition_for_key(key, topic.partition_count()))
}

/// Returns the partition that the publisher chose, adapted to a later change of mode or partition count.
pub(super) fn chosen(topic: &Topic, message: &ScheduledMessage) -> Option<PartitionIndex> {
    let chosen = message.partition.filter(|_| topic.places_keys())?;
    Some(PartitionIndex(chosen.0 % topic.partition_count().max(1)))
}
