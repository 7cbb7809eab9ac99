//! Requests that create and configure topics.

use std::fmt;

use serde::de::{Error as _, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

/// The replication mode of a topic, which determines its guarantees during a network partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, transform = crate::schema::plain_enum))]
pub enum ModeName {
    /// Each partition has one leader, and no acknowledged message is lost.
    #[default]
    Leader,
    /// Every node accepts writes, and the replicas converge.
    Gossip,
}

/// The body of `POST /admin/topics`. All fields except `config` and `mqtt_filter` may be sent as query parameters instead.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CreateTopicRequest {
    /// The topic name: 1 to 249 characters from `a-z A-Z 0-9 . _ -`.
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub name: String,
    /// The number of partitions. If omitted, the node's default applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::partitions))]
    pub partitions: Option<u32>,
    /// The number of replicas of each partition. `rf` is an alias.
    #[serde(default, alias = "rf", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 1)))]
    pub replication_factor: Option<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<ModeName>,
    #[serde(default)]
    pub config: TopicConfig,
    /// An MQTT filter. Messages with matching MQTT names go to this topic instead of `mqtt`. It is fixed at creation,
    /// must not overlap that of another topic, and needs `alter` on the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mqtt_filter: Option<String>,
}

/// A topic's settings. An omitted or null setting has its default value.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(!deny_unknown_fields))]
pub struct TopicConfig {
    /// The time for which records are retained. Unlimited by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_ms: Option<u64>,
    /// The number of bytes retained in each partition. Unlimited by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_bytes: Option<u64>,
    /// The size of a segment file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub segment_bytes: Option<u64>,
    /// The maximum size of a batch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_message_bytes: Option<u64>,
    /// The minimum number of in-sync replicas needed to acknowledge a message. Defaults to half of the replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 1)))]
    pub min_isr: Option<u16>,
    /// The cleanup policy. `compact` retains only the newest message of each key. Responses omit the default, `delete`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cleanup: Option<CleanupName>,
    /// For a gossip topic, fixed at creation. With `signed`, the node that accepts a message signs it, so that other
    /// nodes cannot alter it. Responses omit the default, `link`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub integrity: Option<IntegrityName>,
    /// With `consumed`, messages are deleted once all groups and queues have finished them. While there is room, they stay for
    /// `retention_ms`. A partition refuses publishes at `retention_bytes`. Responses omit the default, `limits`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_policy: Option<RetentionPolicyName>,
    /// Fixed at creation. With `publisher`, the header `hark-publisher` of each record names the user who published it, and
    /// no client can set it. Responses omit the default, `none`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stamp: Option<StampName>,
}

/// The field names of [`TopicConfig`].
const SETTINGS: [&str; 9] = [
    "retention_policy",
    "retention_ms",
    "retention_bytes",
    "segment_bytes",
    "max_message_bytes",
    "min_isr",
    "cleanup",
    "integrity",
    "stamp",
];

/// Deserializes the settings in a response, ignoring any that a later release has added.
pub(crate) fn known_settings<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<TopicConfig, D::Error> {
    deserializer.deserialize_map(KnownSettings)
}

struct KnownSettings;

impl<'de> Visitor<'de> for KnownSettings {
    type Value = TopicConfig;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<TopicConfig, A::Error> {
        let mut settings = serde_json::Map::new();
        while let Some(name) = map.next_key::<String>()? {
            if SETTINGS.contains(&name.as_str()) {
                settings.insert(name, map.next_value()?);
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        serde_json::from_value(settings.into()).map_err(A::Error::custom)
    }
}

/// The protection of gossip messages against changes by the nodes that forward them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, transform = crate::schema::plain_enum))]
pub enum IntegrityName {
    /// Only the connections are protected, and the nodes trust each other.
    Link,
    /// The node that accepts a message signs it.
    Signed,
}

/// The header that a topic adds to each record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, transform = crate::schema::plain_enum))]
pub enum StampName {
    /// Headers are stored as they are sent.
    None,
    /// `hark-publisher` names the user who published the record.
    Publisher,
}

/// The rule by which a topic deletes messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, transform = crate::schema::plain_enum))]
pub enum RetentionPolicyName {
    /// Deletes the messages that exceed the limits of age and size, whether or not they were read.
    Limits,
    /// Deletes the messages that all groups and queues have finished, and no others.
    Consumed,
}

/// The cleanup policy of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, transform = crate::schema::plain_enum))]
pub enum CleanupName {
    /// Deletes records that exceed the retention limits.
    Delete,
    /// Also deletes records that are superseded by a newer record with the same key.
    Compact,
}

/// The body of `PATCH /admin/topics/{topic}`. An omitted setting stays unchanged, and null restores its default.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ConfigRequest {
    /// The time for which records are retained. Unlimited by default.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    pub retention_ms: Option<Option<u64>>,
    /// The number of bytes retained in each partition. Unlimited by default.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    pub retention_bytes: Option<Option<u64>>,
    /// The size of a segment file.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    pub segment_bytes: Option<Option<u64>>,
    /// The maximum size of a batch.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    pub max_message_bytes: Option<Option<u64>>,
    /// The minimum number of in-sync replicas needed to acknowledge a message. Defaults to half of the replicas.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    #[cfg_attr(feature = "schema", schemars(range(min = 1)))]
    pub min_isr: Option<Option<u16>>,
    /// The cleanup policy. `compact` retains only the newest message of each key.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    pub cleanup: Option<Option<CleanupName>>,
    /// With `consumed`, messages are deleted once all groups and queues have finished them, and no earlier.
    #[serde(default, deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    pub retention_policy: Option<Option<RetentionPolicyName>>,
    /// The new number of partitions. Readers finish the old partitions first, so each key stays in order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 1)))]
    pub partitions: Option<u32>,
    /// The number of replicas of each partition. Defaults to one per node, up to three. `rf` is an alias.
    #[serde(default, alias = "rf", deserialize_with = "present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::nullable))]
    #[cfg_attr(feature = "schema", schemars(range(min = 1)))]
    pub replication_factor: Option<Option<u16>>,
}

/// The body of `POST /admin/topics/{topic}/mode`, which changes the mode of a topic while it is in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ModeRequest {
    /// The new mode.
    pub mode: ModeName,
    /// For `leader` mode: the number of partitions. Defaults to the number that Kafka clients see: the most that
    /// the topic has had, with one for each node in gossip mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::partitions))]
    pub partitions: Option<u32>,
}

/// The body of `POST /admin/topics/{topic}/delete-records`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DeleteRecordsRequest {
    pub partition: u32,
    /// The first offset to retain.
    pub before: u64,
}

/// The response to `POST /admin/topics/{topic}/preview`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PreviewAnswer {
    /// The ways in which the change would delete stored messages, as sentences. Empty if it deletes none.
    pub warnings: Vec<String>,
}

/// The response to `POST /admin/topics/{topic}/empty`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct EmptiedAnswer {
    pub topic: String,
    /// The number of deleted records.
    pub records: u64,
    /// The number of records that stay, from the oldest open transaction of each partition on. Omitted if none do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<u64>,
}

/// Deserializes a present field as `Some`, so that `null` can be told apart from an omitted field.
pub(crate) fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Option<T>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}
