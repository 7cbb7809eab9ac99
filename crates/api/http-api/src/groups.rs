//! Descriptions of consumer groups, for operators and monitoring.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::NodeNameMap;
use crate::QueueAnswer;
use crate::lists::{
    Commits, Findings, Groups, Members, UnavailableEntries, Uncommitted, assignment, list,
    operations,
};

/// The response to `GET /admin/groups`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct GroupsAnswer {
    /// The groups, sorted by name or by lag.
    #[serde(deserialize_with = "list::<Groups, _, _>")]
    pub groups: Vec<GroupAnswer>,
    /// The number of matching groups on all pages. Present only if the request has parameters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<u64>,
    /// The value of `after` for the next page. Omitted on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Coordinators that did not respond. Their groups are missing from `groups`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<UnavailableEntries, _, _>")]
    pub unavailable: Vec<SilentCoordinatorAnswer>,
    #[serde(default, skip_serializing_if = "NodeNameMap::is_empty")]
    pub node_names: NodeNameMap,
}

/// A group coordinator that did not respond.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct SilentCoordinatorAnswer {
    /// The coordinator's node id. Null if these groups currently have no coordinator.
    pub node: Option<u16>,
    /// A human-readable cause.
    pub reason: String,
}

/// The description of one consumer group or queue.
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
    /// The timestamp of the oldest uncommitted message. Omitted without lag, if unknown, and in lists unless `max` is
    /// at most 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub oldest_unread: Option<i64>,
    /// The reasons why the group does not advance, most important first. Omitted if nothing is wrong, and in lists
    /// unless `max` is at most 100.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Findings, _, _>")]
    pub diagnosis: Vec<FindingAnswer>,
    /// The operations that the client may perform on the group, as spelt in rules. Omitted in lists and after a reset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "operations")]
    pub allowed: Option<Vec<String>>,
    /// Present if the group is a queue. It then has no members, `commits` is the position up to which it has opened
    /// messages, and `lag` counts all messages that are neither acknowledged nor failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<Box<QueueAnswer>>,
}

/// One reason why a group does not advance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct FindingAnswer {
    /// A stable code. Later releases may add codes.
    #[cfg_attr(feature = "schema", schemars(extend("examples" = [
        "partition_unavailable", "no_members", "member_silent", "not_committing", "shared_name", "rebalancing",
        "waiting_for_handover", "waiting_for_predecessor", "unassigned", "idle_members", "paused", "queue_full",
        "no_workers", "failed_topic_refuses", "failed_messages",
    ])))]
    pub reason: Cow<'static, str>,
    /// One sentence that names the consumer, partition or node. Its wording may change.
    pub message: String,
    /// One sentence with the next step.
    pub advice: String,
}

/// One member of a consumer group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct GroupMemberAnswer {
    pub member_id: String,
    /// The consumer name, if the member gave one.
    pub consumer: Option<String>,
    /// The member's partitions, by topic.
    #[serde(deserialize_with = "assignment")]
    pub assignment: BTreeMap<String, Vec<u32>>,
    /// The member's address and port, and a Kafka member's client id. Omitted in lists, and if no node remembers it.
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
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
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
    /// The timestamp of the first message at or after `offset`. Omitted without lag, if unknown, and in lists unless
    /// `max` is at most 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub oldest_unread: Option<i64>,
}
