//! Topics, their settings, and the state of their partitions.

use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::ops::RangeInclusive;
use core::time::Duration;

use model::limits::{
    BATCH_BYTES_MAX, MESSAGE_BYTES_LIMIT_MIN, REPLICAS_MAX, SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN,
};
use model::{LeaderEpoch, Mode, NodeId, Timestamp, TopicId, TopicName};

use crate::Refusal;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub name: TopicName,
    pub mode: Mode,
    pub created: Timestamp,
    pub settings: TopicSettings,
    /// The catalog revision of the topic's last change.
    pub changed: u64,
    /// Ordered by partition index.
    pub partitions: Vec<Arc<PartitionState>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionState {
    /// The nodes that store the partition, preferred leader first.
    pub replicas: Vec<NodeId>,
    /// The in-sync replicas, which have every acknowledged record. Never empty.
    pub isr: Vec<NodeId>,
    pub leader: Option<NodeId>,
    /// Incremented on every leader change.
    pub leader_epoch: LeaderEpoch,
    /// Incremented on every change of this state. Commands carry the expected value, for compare-and-swap.
    pub epoch: u64,
}

/// A topic's settings. `None` falls back to the node's default, and then to the built-in default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicSettings {
    pub retention: Option<Duration>,
    /// The maximum size of each partition.
    pub retention_bytes: Option<u64>,
    pub segment_bytes: Option<u64>,
    pub max_message_bytes: Option<usize>,
}

/// An update of [`TopicSettings`]: `None` keeps a setting, and `Some(None)` resets it to the default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicChanges {
    pub retention: Option<Option<Duration>>,
    pub retention_bytes: Option<Option<u64>>,
    pub segment_bytes: Option<Option<u64>>,
    pub max_message_bytes: Option<Option<usize>>,
}

/// A topic's replication settings. `None` means the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReplicationSettings {
    /// The replication factor.
    pub copies: Option<u16>,
    /// The minimum ISR size for acknowledging a record (Kafka's `min.insync.replicas`).
    pub in_sync_min: Option<u16>,
}

/// An update of [`ReplicationSettings`]: `None` keeps a setting, and `Some(None)` resets it to the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReplicationChanges {
    pub copies: Option<Option<u16>>,
    pub in_sync_min: Option<Option<u16>>,
}

impl ReplicationSettings {
    #[must_use]
    pub fn with(&self, changes: &ReplicationChanges) -> Self {
        Self {
            copies: changes.copies.unwrap_or(self.copies),
            in_sync_min: changes.in_sync_min.unwrap_or(self.in_sync_min),
        }
    }

    pub fn check(&self) -> Result<(), Refusal> {
        // The cast is safe: `REPLICAS_MAX` is far below `u16::MAX`.
        let most = REPLICAS_MAX as u16;
        if let Some(copies) = self.copies.filter(|copies| !(1..=most).contains(copies)) {
            return Err(Refusal::Replication(copies));
        }
        within(
            "min_isr",
            self.in_sync_min,
            &(1..=self.copies.unwrap_or(most)),
        )
    }
}

impl TopicSettings {
    #[must_use]
    pub fn with(&self, changes: &TopicChanges) -> Self {
        Self {
            retention: changes.retention.unwrap_or(self.retention),
            retention_bytes: changes.retention_bytes.unwrap_or(self.retention_bytes),
            segment_bytes: changes.segment_bytes.unwrap_or(self.segment_bytes),
            max_message_bytes: changes.max_message_bytes.unwrap_or(self.max_message_bytes),
        }
    }

    /// Checks that each setting is within its bounds. Also used for a node's topic defaults.
    pub fn check(&self) -> Result<(), Refusal> {
        let segment = SEGMENT_BYTES_MIN..=SEGMENT_BYTES_MAX;
        let message = MESSAGE_BYTES_LIMIT_MIN..=BATCH_BYTES_MAX;
        if self.retention.is_some_and(|time| time.as_millis() == 0) {
            let message = "retention must be at least one millisecond";
            return Err(Refusal::Invalid(message.to_string()));
        }
        within("segment_bytes", self.segment_bytes, &segment)?;
        within("max_message_bytes", self.max_message_bytes, &message)
    }
}

fn within<T: PartialOrd + fmt::Display>(
    setting: &str,
    value: Option<T>,
    bounds: &RangeInclusive<T>,
) -> Result<(), Refusal> {
    if value.is_none_or(|value| bounds.contains(&value)) {
        return Ok(());
    }
    let min = bounds.start();
    let max = bounds.end();
    Err(Refusal::Invalid(format!(
        "{setting} must lie between {min} and {max}"
    )))
}
