//! The requests that create and change a topic, and its description.

use std::time::Duration;

use catalog::{ReplicationChanges, ReplicationSettings, TopicChanges, TopicSettings};
use model::{LeaderEpoch, Mode, NodeId, Offset, PartitionIndex, Timestamp, TopicId, TopicName};
use replica::Lag;
use wire::mqtt::Filter;

use crate::error::{InvalidSetting, TopicError};
use crate::{Predecessor, Publisher, TopicHealth};

/// A topic's own settings, merged with the node's defaults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EffectiveSettings {
    /// `None` means unlimited.
    pub retention: Option<Duration>,
    /// The size limit of each partition; `None` means unlimited.
    pub retention_bytes: Option<u64>,
    pub segment_bytes: u64,
    pub max_message_bytes: usize,
}

#[derive(Debug, Clone)]
pub struct NewTopic {
    pub name: TopicName,
    /// `None` uses the node's default.
    pub partitions: Option<u32>,
    /// `None` uses the node's default.
    pub replication_factor: Option<u16>,
    pub mode: Mode,
    /// The minimum ISR size for acknowledging a record; `None` means half of the replicas, rounded up.
    pub in_sync_min: Option<u16>,
    pub settings: TopicSettings,
    pub kind: TopicKind,
    /// True to delete records once all groups and queues have finished them, and no earlier.
    pub deletes_consumed: bool,
    /// If true, each record gets the header `hark-publisher`. Cannot be changed after the topic is created.
    pub stamps_publisher: bool,
    /// The MQTT filter that selects the names whose messages go to this topic. Validated at creation, and immutable
    /// afterwards.
    pub mqtt_filter: Option<String>,
}

/// A request to change a topic. Fields that are `None` or default stay unchanged.
#[derive(Debug, Clone, Default)]
pub struct Reconfiguration {
    pub partitions: Option<u32>,
    pub copies: ReplicationChanges,
    pub is_compacted: Option<bool>,
    pub deletes_consumed: Option<bool>,
    pub settings: TopicChanges,
}

/// The way in which a topic's batches are processed. A topic cannot be both compacted and signed, because compaction
/// rewrites batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicKind {
    Plain,
    /// Retains only the newest record of each key.
    Compacted,
    /// The origin node signs each batch, so that relaying nodes cannot alter it. For gossip topics only.
    Signed,
}

impl TopicKind {
    pub const fn of(is_compacted: bool, is_signed: bool) -> Result<Self, TopicError> {
        match (is_compacted, is_signed) {
            (true, true) => Err(TopicError::Setting(InvalidSetting::SignedAndCompacted)),
            (true, false) => Ok(Self::Compacted),
            (false, true) => Ok(Self::Signed),
            (false, false) => Ok(Self::Plain),
        }
    }
}

impl NewTopic {
    pub fn named(name: TopicName) -> Self {
        Self {
            name,
            partitions: None,
            replication_factor: None,
            mode: Mode::Leader,
            in_sync_min: None,
            settings: TopicSettings::default(),
            kind: TopicKind::Plain,
            deletes_consumed: false,
            stamps_publisher: false,
            mqtt_filter: None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicDescription {
    pub name: TopicName,
    pub id: TopicId,
    pub mode: Mode,
    /// The original creation time, unaffected by changes of mode or partition count.
    pub created: Timestamp,
    /// The explicitly configured settings.
    pub settings: TopicSettings,
    pub effective: EffectiveSettings,
    /// The explicitly configured replication settings.
    pub copies: ReplicationSettings,
    pub is_compacted: bool,
    /// Applies only while the topic is in gossip mode.
    pub is_signed: bool,
    pub deletes_consumed: bool,
    pub stamps_publisher: bool,
    /// The MQTT filter that selects the names whose messages go to this topic.
    pub mqtt_filter: Option<Filter>,
    /// The number of replicas that the settings ask for, capped by the nodes that can hold one. In gossip mode these
    /// are the assigned replicas, which store the topic even without a subscription.
    pub homes: usize,
    pub partitions: Vec<PartitionDescription>,
    /// The topic's predecessors, oldest first. Filled in only if the other nodes were queried.
    pub predecessors: Vec<Predecessor>,
    /// Recent publishers, most recent first. Filled in only if the other nodes were queried.
    pub publishers: Vec<Publisher>,
    /// The topic's health. It is computed locally, but is filled in only if the other nodes were queried.
    pub health: Option<TopicHealth>,
}

impl TopicDescription {
    /// Returns the replication factor. A partition may have more or fewer replicas until its reassignment has finished.
    pub fn replication_factor(&self) -> u16 {
        u16::try_from(self.homes).unwrap_or(u16::MAX)
    }

    /// Returns the minimum ISR size. `None` for a gossip topic, where each publisher chooses its durability.
    pub fn effective_in_sync_min(&self) -> Option<u16> {
        let half = || self.replication_factor().div_ceil(2);
        (self.mode == Mode::Leader).then(|| self.copies.in_sync_min.unwrap_or_else(half))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionDescription {
    pub index: PartitionIndex,
    pub leader: Option<NodeId>,
    pub leader_epoch: LeaderEpoch,
    /// The first replica is the preferred leader.
    pub replicas: Vec<NodeId>,
    /// The in-sync replicas, which have every acknowledged record.
    pub isr: Vec<NodeId>,
    /// The lag of each follower. Empty unless the leader was queried and responded.
    pub lags: Vec<Lag>,
    /// A human-readable note on replication problems or reassignments in progress.
    pub note: Option<String>,
    /// The leader's log bounds; `None` if a remote leader was not queried or did not respond.
    pub held: Option<PartitionExtent>,
    /// The reason why the query of the leader failed.
    pub silence: Option<String>,
    /// The number of offsets within the bounds that have no record.
    pub skipped: u64,
}

impl PartitionDescription {
    pub fn records(&self) -> Option<u64> {
        let held = self.held?;
        Some(held.end.since(held.start).saturating_sub(self.skipped))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionExtent {
    /// The first retained offset.
    pub start: Offset,
    /// One past the last durable record.
    pub end: Offset,
    /// The size on disk; approximate if the node encrypts its records.
    pub bytes: u64,
}
