//! The settings that a queue has as part of a share group (KIP-932), beyond its [`Settings`].

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use model::{Incarnation, NodeId, TopicName};

use crate::{Settings, SettingsChange};

/// The maximum number of failed messages that a queue keeps if it [caps](ShareGroupConfig::caps_failed) them.
pub const FAILED_KEPT_MAX: u32 = 1_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareGroupConfig {
    /// The share group that owns this queue, if the queue reads one of the group's additional topics. `None` for the
    /// group's main queue, which has the group's name.
    pub owner: Option<Arc<str>>,
    /// True to discard the oldest failed messages if there is no failed topic, so that they cannot fill the queue.
    pub caps_failed: bool,
    /// The position at which the group starts reading a topic.
    pub start: ShareStart,
    pub session_timeout: Duration,
    pub heartbeat_interval: Duration,
    pub allows_renewal: bool,
    /// The maximum number of leases per partition. At this limit, share consumers receive no more messages from the
    /// partition.
    pub max_locks: Option<u32>,
    /// The failed topic of the queues that the group creates.
    pub failed_topic: Option<TopicName>,
    /// The names and values of the settings that a client has set explicitly, sorted by name.
    pub texts: Vec<(String, String)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShareStart {
    Earliest,
    Latest,
    /// The first record that is at most this old.
    Ago(Duration),
}

/// The node through which a share consumer fetches, and that node's incarnation. The node's share sessions end when it
/// restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareGateway {
    pub node: NodeId,
    pub incarnation: Incarnation,
}

/// A change of a share group's settings. `None` keeps a value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShareGroupConfigChange {
    /// Applies to all queues of the group.
    pub queues: SettingsChange,
    pub start: Option<ShareStart>,
    pub session_timeout: Option<Duration>,
    pub heartbeat_interval: Option<Duration>,
    pub allows_renewal: Option<bool>,
    pub max_locks: Option<Option<u32>>,
    /// Sets or removes entries of [`ShareGroupConfig::texts`].
    pub texts: Vec<(String, Option<String>)>,
}

impl Default for ShareGroupConfig {
    fn default() -> Self {
        Self {
            owner: None,
            caps_failed: false,
            start: ShareStart::Latest,
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(5),
            allows_renewal: true,
            max_locks: None,
            failed_topic: None,
            texts: Vec::new(),
        }
    }
}

impl ShareGroupConfig {
    /// Returns the settings for a queue that reads an additional topic of the share group `owner`. A share group has
    /// one queue per topic, and only some settings of its main queue apply to the others.
    #[must_use]
    pub fn for_further_queue(&self, owner: &str) -> Self {
        Self {
            owner: Some(owner.into()),
            caps_failed: self.caps_failed,
            session_timeout: self.session_timeout,
            max_locks: self.max_locks,
            ..Self::default()
        }
    }

    #[must_use]
    pub fn changed(mut self, change: &ShareGroupConfigChange) -> Self {
        self.start = change.start.unwrap_or(self.start);
        self.session_timeout = change.session_timeout.unwrap_or(self.session_timeout);
        self.heartbeat_interval = change.heartbeat_interval.unwrap_or(self.heartbeat_interval);
        self.allows_renewal = change.allows_renewal.unwrap_or(self.allows_renewal);
        self.max_locks = change.max_locks.unwrap_or(self.max_locks);
        self.failed_topic = change
            .queues
            .failed_topic
            .clone()
            .unwrap_or(self.failed_topic);
        for (name, text) in &change.texts {
            self.texts.retain(|(known, _)| known != name);
            let by_name = self.texts.partition_point(|(known, _)| known < name);
            if let Some(text) = text {
                self.texts.insert(by_name, (name.clone(), text.clone()));
            }
        }
        self
    }
}

impl Settings {
    /// Returns the settings of a queue that a share group creates, which are Kafka's defaults.
    pub fn of_share_group() -> Self {
        Self {
            max_attempts: 5,
            key_order: false,
            ..Self::default()
        }
    }
}
