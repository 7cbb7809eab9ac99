//! Topic properties that make nodes delete records before time-based or size-based retention would.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use model::{Offset, PartitionIndex, Timestamp, TopicId};
use sorted::SortedMap;

use crate::{Catalog, Properties, Refusal};

/// The property that selects the retention policy. With the value [`CONSUMED`], a topic deletes the records that all
/// its consumer groups have committed and all its queues have finished.
pub const RETENTION_POLICY: &str = "retention.policy";
pub const CONSUMED: &str = "consumed";
/// The property with the log start offsets of a gossip topic's origin logs, as comma-separated `PARTITION:OFFSET`
/// pairs.
///
/// Every node deletes the records before these offsets from its replicas. An update can only raise an offset, so that
/// concurrent deletions do not undo each other.
pub const EMPTIED_PROPERTY: &str = "hark.emptied";
/// The property with the time at which a client last deleted records of the topic, in milliseconds.
///
/// A new value has two effects. Backups keep their copy of the deleted records. Nodes that store the topic's
/// predecessors (its logs from before a change of mode or partition count) fetch the new start offsets from the
/// leaders.
pub const DELETED_AT_PROPERTY: &str = "hark.deleted_at";

impl Catalog {
    pub fn records_deleted_at(&self, topic: TopicId) -> Option<Timestamp> {
        let millis = self.properties_of(topic).get(DELETED_AT_PROPERTY)?;
        Timestamp::from_millis(millis.parse().ok()?)
    }

    pub fn deletes_consumed(&self, topic: TopicId) -> bool {
        has_consumed_policy(self.properties_of(topic))
    }

    pub fn emptied_before(&self, topic: TopicId) -> Vec<(PartitionIndex, Offset)> {
        let text = self.properties_of(topic).get(EMPTIED_PROPERTY);
        emptied_offsets(text.map_or("", String::as_str)).collect()
    }

    /// Returns the topics that have this property.
    pub fn topics_with(&self, property: &str) -> impl Iterator<Item = TopicId> {
        let all = self.properties.by_topic.iter();
        all.filter(move |(_, it)| it.contains_key(property))
            .map(|(id, _)| *id)
    }
}

/// Returns the value of [`EMPTIED_PROPERTY`] for these offsets.
pub fn emptied_text(offsets: &SortedMap<PartitionIndex, Offset>) -> String {
    Vec::from_iter(offsets.iter().map(|(index, at)| format!("{index}:{at}"))).join(",")
}

/// Merges two values of [`EMPTIED_PROPERTY`], keeping the higher offset for each partition.
pub(crate) fn raise_emptied(known: &str, update: &str) -> String {
    let mut highest = SortedMap::new();
    for (index, at) in emptied_offsets(known).chain(emptied_offsets(update)) {
        let known = highest.entry(index).or_insert(at);
        *known = at.max(*known);
    }
    emptied_text(&highest)
}

fn emptied_offsets(text: &str) -> impl Iterator<Item = (PartitionIndex, Offset)> {
    text.split(',').filter_map(|entry| {
        let (index, offset) = entry.split_once(':')?;
        Some((
            PartitionIndex(index.parse().ok()?),
            Offset::new(offset.parse().ok()?)?,
        ))
    })
}

pub fn has_consumed_policy(properties: &Properties) -> bool {
    properties
        .get(RETENTION_POLICY)
        .is_some_and(|it| it == CONSUMED)
}

pub fn check_retention_policy(properties: &Properties, is_compacted: bool) -> Result<(), Refusal> {
    if is_compacted && has_consumed_policy(properties) {
        let message = "a topic with the retention policy 'consumed' cannot be compacted: that would delete unfinished messages";
        return Err(Refusal::Invalid(message.to_string()));
    }
    Ok(())
}
