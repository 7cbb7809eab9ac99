//! Responses that list topics.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::lists::{AllTopics, Leaders, Placements, UnavailableEntries, list};
use crate::{ModeName, NodeNameMap, PlacementAnswer, UnavailableAnswer};

/// One entry in the list of topics.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TopicSummary {
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub name: String,
    /// The topic id, 32 hexadecimal digits.
    pub id: String,
    pub mode: ModeName,
    /// The number of partitions.
    pub partitions: u32,
    /// The number of replicas of each partition, once replicas that are being added or removed have settled.
    pub replication_factor: u16,
    /// The number of records in all partitions whose leaders respond, including records from before a change of mode or
    /// partition count.
    pub records: u64,
    /// The size on disk of the counted records.
    pub bytes: u64,
    /// The time for which records are retained. Omitted if that is unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_ms: Option<u64>,
    /// The number of bytes retained in each partition. Omitted if that is unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_bytes: Option<u64>,
    /// Partitions missing from the totals because their leaders do not respond.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<UnavailableEntries, _, _>")]
    pub unavailable: Vec<UnavailableAnswer>,
    /// The creation time.
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub created: i64,
    /// The ids of the nodes that lead at least one partition.
    #[serde(default, deserialize_with = "list::<Leaders, _, _>")]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub leaders: Vec<u16>,
    /// The leader and replicas of each partition.
    #[serde(default, deserialize_with = "list::<Placements, _, _>")]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub placement: Vec<PlacementAnswer>,
    /// The state of the worst partition, as the responding node sees it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["ok", "under_replicated", "unavailable"])))]
    pub health: Option<Cow<'static, str>>,
}

/// The response to `GET /admin/topics` and `GET /topics`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TopicsAnswer {
    /// The topics, sorted by name.
    #[serde(deserialize_with = "list::<AllTopics, _, _>")]
    pub topics: Vec<TopicSummary>,
    /// The number of matching topics on all pages. Present only if the request has parameters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<u64>,
    /// The value of `after` for the next page. Omitted on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    #[serde(default, skip_serializing_if = "NodeNameMap::is_empty")]
    pub node_names: NodeNameMap,
}

/// The response to `GET /topic-names`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TopicNamesAnswer {
    /// The topic names, sorted.
    #[serde(deserialize_with = "list::<AllTopics, _, _>")]
    pub topics: Vec<String>,
    /// The number of matching topics on all pages. Present only if the request has parameters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<u64>,
    /// The value of `after` for the next page. Omitted on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}
