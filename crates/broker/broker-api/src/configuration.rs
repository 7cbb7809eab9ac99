//! A topic's configuration as one value, for doors whose clients read and write all its settings together.

use std::time::Duration;

pub use catalog::{CONSUMED, Properties, RETENTION_POLICY};
use model::{Mode, NodeId, PartitionIndex, TopicId, TopicName};
use seglog::DiskSpace;

use super::settings::effective;
use super::{EffectiveSettings, TopicSettings};

/// The retention in milliseconds or bytes that means "no limit", even if the node has a default. It is the largest
/// integer that JSON clients read exactly.
pub const UNLIMITED: u64 = (1 << 53) - 1;

/// The property that lists `compact`, `delete`, both or neither. It is stored because the other settings do not fully
/// determine the policy.
pub const CLEANUP_POLICY: &str = "cleanup.policy";
/// The property with the age in milliseconds below which compaction ignores a record.
pub const COMPACTION_LAG: &str = "min.compaction.lag.ms";
/// The property with the minimum retention of tombstones, in milliseconds.
pub const TOMBSTONE_RETENTION: &str = "delete.retention.ms";

/// The property with the age in milliseconds at which a record is compacted, even if little of the log is new.
pub const COMPACTION_DEADLINE: &str = "max.compaction.lag.ms";
/// The property with the fraction of a log that must be new (dirty) before the log is compacted.
pub const DIRTY_RATIO: &str = "min.cleanable.dirty.ratio";
/// The property with the age in milliseconds at which a segment is closed, however small it is.
pub const SEGMENT_AGE: &str = "segment.ms";
/// The property that preserves the requested minimum ISR size if it is larger than the topic's number of replicas.
pub const REQUESTED_MIN_ISR: &str = "min.insync.replicas";

/// The property that makes a topic stamp each record with its publisher. It is fixed at creation, and hidden from Kafka
/// clients.
pub const STAMP: &str = "hark.stamp";

/// Whether a change is made, or only checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeMode {
    Apply,
    Validate,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicConfiguration {
    pub mode: Mode,
    pub settings: TopicSettings,
    pub in_sync_min: Option<u16>,
    pub is_compacted: bool,
    /// Further settings, as text. The broker reads only those that have a constant in this module.
    pub properties: Properties,
}

#[derive(Debug, Clone)]
pub struct TopicDefinition {
    pub name: TopicName,
    /// `None` uses the node's default. A gossip topic has one partition per node, and accepts any count up to that
    /// number.
    pub partitions: Option<u32>,
    /// `None` uses the node's default.
    pub replication_factor: Option<u16>,
    /// The initial replicas of each partition, preferred leader first. If empty, the node chooses them.
    pub assignment: Vec<Vec<NodeId>>,
    pub configuration: TopicConfiguration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfiguredTopic {
    /// The topic's id, as in [`TopicRoute`](super::TopicRoute). `None` if the request was only validated, and no topic
    /// was created.
    pub id: Option<TopicId>,
    /// The largest partition count of the topic and its predecessors.
    pub partitions: u32,
    pub replication_factor: u16,
    pub configuration: TopicConfiguration,
    /// The node's defaults for unset settings.
    pub defaults: TopicSettings,
}

/// Computes a topic's new configuration from its current one, or explains why it cannot.
pub type ConfigurationEdit<'a> =
    Box<dyn FnOnce(&ConfiguredTopic) -> Result<TopicConfiguration, String> + Send + 'a>;

/// The disk usage of this node.
#[derive(Debug, Clone)]
pub struct ReplicaSizes {
    pub space: Option<DiskSpace>,
    /// The bytes of each local replica, including those of the topic's predecessors. Sorted by name and index.
    pub topics: Vec<(TopicName, Vec<(PartitionIndex, u64)>)>,
}

impl ConfiguredTopic {
    pub fn effective(&self) -> EffectiveSettings {
        effective(&self.configuration.settings, &self.defaults)
    }

    /// Returns true if the cleanup policy includes `delete`, so that records may be removed from the start of the log.
    pub fn deletes_old_records(&self) -> bool {
        let limits = self.effective();
        let is_compacted = self.configuration.is_compacted;
        let policy = self.configuration.properties.get(CLEANUP_POLICY);
        // Ignore a stored policy that disagrees with `is_compacted`: a client of another door may have turned
        // compaction on or off since the policy was stored.
        let policy = policy.filter(|policy| policy.contains("compact") == is_compacted);
        limits.retention.is_some()
            || limits.retention_bytes.is_some()
            || policy.map_or(!is_compacted, |policy| policy.contains("delete"))
    }
}

pub fn duration_property(properties: &Properties, name: &str) -> Option<Duration> {
    let millis = properties.get(name)?.parse().ok();
    millis.map(Duration::from_millis)
}
