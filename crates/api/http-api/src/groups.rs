//! Descriptions of consumer groups, for operators and monitoring.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::lists::{Commits, Groups, Members, UnavailableEntries, Uncommitted, assignment, list};

/// The response to `GET /admin/groups`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct GroupsAnswer {
    /// All groups, sorted by name.
    #[serde(deserialize_with = "list::<Groups, _, _>")]
    pub groups: Vec<GroupAnswer>,
    /// Coordinators that did not respond. Their groups are missing from `groups`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<UnavailableEntries, _, _>")]
    pub unavailable: Vec<SilentCoordinatorAnswer>,
}

/// A group coordinator that did not respond.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline))]
pub struct SilentCoordinatorAnswer {
    /// The coordinator's node id. Null if these groups currently have no coordinator.
    pub node: Option<u16>,
    /// A human-readable cause.
    pub reason: String,
}

/// The description of one consumer group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Group"))]
pub struct GroupAnswer {
    pub name: String,
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["empty", "preparing_rebalance", "completing_rebalance", "stable"])))]
    pub state: Cow<'static, str>,
    /// The generation of the last completed rebalance.
    pub generation: u32,
    #[serde(deserialize_with = "list::<Members, _, _>")]
    pub members: Vec<GroupMemberAnswer>,
    /// The committed offset of each partition.
    #[serde(deserialize_with = "list::<Commits, _, _>")]
    pub commits: Vec<GroupCommitAnswer>,
    /// Partitions that the group reads but has never committed. Their `offset` is the group's start position.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Uncommitted, _, _>")]
    pub uncommitted: Vec<GroupCommitAnswer>,
    /// The total number of uncommitted messages. Null if the lag of any partition is unknown.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub lag: Option<u64>,
    /// The time of the last commit. Omitted in lists, and if no node remembers it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub last_commit: Option<i64>,
}

/// One member of a consumer group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline))]
pub struct GroupMemberAnswer {
    pub member_id: String,
    /// The consumer name, if the member gave one.
    pub consumer: Option<String>,
    /// The member's partitions, by topic.
    #[serde(deserialize_with = "assignment")]
    pub assignment: BTreeMap<String, Vec<u32>>,
    /// The member's address and port. Omitted in lists, and if no node remembers it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// The time of the member's last poll or commit. Present only with `client`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub last_heard: Option<i64>,
    /// True if two programs use this consumer name at once, so that both receive its messages. Omitted in lists.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_shared: bool,
}

/// A group's position in one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline))]
pub struct GroupCommitAnswer {
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub topic: String,
    pub partition: u32,
    /// The next offset that the group will read.
    pub offset: u64,
    /// The end offset (one past the last message). Omitted while the partition's leader does not respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<u64>,
    /// The number of messages between `offset` and `end`. Null while the partition's leader does not respond.
    pub lag: Option<u64>,
    /// A human-readable explanation of why `lag` is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}
