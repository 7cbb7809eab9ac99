//! Making and changing topics.

use std::fmt;

use serde::de::{Error as _, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

/// What a topic promises when the network breaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ModeName {
    /// Strong: one leader per partition; nothing acknowledged is lost.
    #[default]
    Leader,
    /// Available: every node accepts writes, and all copies converge.
    Gossip,
}

/// `POST /admin/topics`. The first four fields may be given in the query instead.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateTopicRequest {
    /// 1 to 249 of `a-z A-Z 0-9 . _ -`.
    pub name: String,
    /// The node's default when left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<u32>,
    /// How many copies. `rf` is the same.
    #[serde(default, alias = "rf", skip_serializing_if = "Option::is_none")]
    pub replication_factor: Option<u16>,
    /// The promise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<ModeName>,
    /// Settings.
    #[serde(default)]
    pub config: TopicConfig,
}

/// A topic's settings. What is left out or `null` is the default.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TopicConfig {
    /// How long records are kept; without limit by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_ms: Option<u64>,
    /// How many bytes each partition keeps; without end by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_bytes: Option<u64>,
    /// Size of a segment file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub segment_bytes: Option<u64>,
    /// Largest batch taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_message_bytes: Option<u64>,
    /// How many copies must be in sync before a message is acknowledged; half of them by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_isr: Option<u16>,
    /// What goes; `delete` by default, which is left out of answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cleanup: Option<CleanupName>,
    /// Of a gossiped topic, chosen when it is made: what keeps nodes from changing messages that they hand on; `link` by
    /// default, which is left out of answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub integrity: Option<IntegrityName>,
}

/// All fields of [`TopicConfig`].
const SETTINGS: [&str; 7] = [
    "retention_ms",
    "retention_bytes",
    "segment_bytes",
    "max_message_bytes",
    "min_isr",
    "cleanup",
    "integrity",
];

/// The settings in an answer. A node of a later release may know more of them; a client leaves those out.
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

/// What keeps nodes from changing messages that they hand on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum IntegrityName {
    /// Nothing: each connection is protected, and the nodes of a cluster trust each other.
    Link,
    /// Signatures of the nodes that publish.
    Signed,
}

/// What of a topic goes in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CleanupName {
    /// What retention does not keep.
    Delete,
    /// That, and records that are followed by a newer one with the same key.
    Compact,
}

/// `PATCH /admin/topics/{topic}`: what is left out stays, `null` goes back to the default.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConfigRequest {
    /// See [`TopicConfig::retention_ms`].
    #[serde(
        default,
        deserialize_with = "given",
        skip_serializing_if = "Option::is_none"
    )]
    pub retention_ms: Option<Option<u64>>,
    /// See [`TopicConfig::retention_bytes`].
    #[serde(
        default,
        deserialize_with = "given",
        skip_serializing_if = "Option::is_none"
    )]
    pub retention_bytes: Option<Option<u64>>,
    /// See [`TopicConfig::segment_bytes`].
    #[serde(
        default,
        deserialize_with = "given",
        skip_serializing_if = "Option::is_none"
    )]
    pub segment_bytes: Option<Option<u64>>,
    /// See [`TopicConfig::max_message_bytes`].
    #[serde(
        default,
        deserialize_with = "given",
        skip_serializing_if = "Option::is_none"
    )]
    pub max_message_bytes: Option<Option<u64>>,
    /// See [`TopicConfig::min_isr`].
    #[serde(
        default,
        deserialize_with = "given",
        skip_serializing_if = "Option::is_none"
    )]
    pub min_isr: Option<Option<u16>>,
    /// See [`TopicConfig::cleanup`].
    #[serde(
        default,
        deserialize_with = "given",
        skip_serializing_if = "Option::is_none"
    )]
    pub cleanup: Option<Option<CleanupName>>,
    /// How many partitions the topic has from now on. Readers finish the present ones first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<u32>,
    /// How many copies; one on each node, up to three, by default. `rf` is the same.
    #[serde(
        default,
        alias = "rf",
        deserialize_with = "given",
        skip_serializing_if = "Option::is_none"
    )]
    pub replication_factor: Option<Option<u16>>,
}

/// `POST /admin/topics/{topic}/mode`: the topic continues in another mode, while it is written and read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ModeRequest {
    /// The promise from now on.
    pub mode: ModeName,
    /// With `leader`: how many partitions; as many as when nodes led it last, or the node's default, when left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<u32>,
}

/// `POST /admin/topics/{topic}/delete-records`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteRecordsRequest {
    /// In which partition.
    pub partition: u32,
    /// The first offset that stays.
    pub before: u64,
}

/// A field that is there, even as `null`, is `Some`.
fn given<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Option<T>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}
