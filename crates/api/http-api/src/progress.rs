//! The progress of a topic's replication, and of its latest change of mode or partition count.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::lists::{Groups, Logs, Nodes, list};
use crate::{ModeName, NodeNameMap};

/// The response to `GET /admin/topics/{topic}/progress`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ProgressAnswer {
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub topic: String,
    pub mode: ModeName,
    /// The responding node's time.
    pub time: i64,
    /// The id of the responding node.
    pub node: u16,
    /// The partitions or origin logs, sorted.
    #[serde(deserialize_with = "list::<Logs, _, _>")]
    pub logs: Vec<LogProgressAnswer>,
    /// The nodes that should hold at least one log, sorted by id.
    #[serde(deserialize_with = "list::<Nodes, _, _>")]
    pub nodes: Vec<NodeProgressAnswer>,
    /// True if every node is reachable, and none lacks a record.
    pub converged: bool,
    /// The latest change of mode or partition count, for as long as the topic has a predecessor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switch: Option<SwitchAnswer>,
    #[serde(default)]
    pub node_names: NodeNameMap,
}

/// A partition, or an origin log of a gossip topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "LogProgress"))]
pub struct LogProgressAnswer {
    pub partition: u32,
    /// The leader or the origin node. Null if there is no leader, or the origin node was removed.
    pub writer: Option<u16>,
    /// The most records that any node is known to have.
    pub records: u64,
}

/// The progress of one node's replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "NodeProgress"))]
pub struct NodeProgressAnswer {
    pub node: u16,
    /// The reason why the node stores the topic. A `writer` stores only its own origin log.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["assigned", "subscribed", "writer"])))]
    pub role: Cow<'static, str>,
    /// True if the node responded to this request. Otherwise `logs` is based on its last known end offsets.
    pub reachable: bool,
    /// The time of the last news of the node's replicas. Null if there was none.
    pub heard: Option<i64>,
    /// The logs that the node should hold.
    #[serde(deserialize_with = "list::<Logs, _, _>")]
    pub logs: Vec<ReplicaProgressAnswer>,
}

/// The progress of one node in one log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "ReplicaProgress"))]
pub struct ReplicaProgressAnswer {
    pub partition: u32,
    /// The number of records that the node lacks. Null if unknown.
    pub behind: Option<u64>,
}

/// The progress of a change of mode or partition count.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Switch"))]
pub struct SwitchAnswer {
    pub from: ModeName,
    pub to: ModeName,
    /// The partition count before the change. In gossip mode, the number of nodes that could have an origin log.
    pub from_partitions: u32,
    /// The time of the change.
    pub time: i64,
    /// True if all nodes have switched, all coordinators responded, and no group remains.
    pub done: bool,
    /// All nodes, sorted by id.
    #[serde(deserialize_with = "list::<Nodes, _, _>")]
    pub nodes: Vec<SwitchNodeAnswer>,
    /// The first 50 groups, by name, that have records from before the change to commit. Omits the groups that the
    /// user may not describe.
    #[serde(deserialize_with = "list::<Groups, _, _>")]
    pub groups: Vec<SwitchGroupAnswer>,
    /// The number of such groups, including those beyond the first 50.
    pub groups_total: u64,
    /// True if a coordinator did not respond in time, so that groups may be missing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub groups_incomplete: bool,
}

/// One node's part in a change of mode or partition count.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "SwitchNode"))]
pub struct SwitchNodeAnswer {
    pub node: u16,
    /// `pending` if the node has not closed its part of the predecessor yet, and `unreachable` if it also does not
    /// respond.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["switched", "pending", "unreachable"])))]
    pub state: Cow<'static, str>,
}

/// A group that has records from before a change to commit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "SwitchGroup"))]
pub struct SwitchGroupAnswer {
    pub name: String,
    /// The number of those records. Null if a leader did not respond.
    pub remaining: Option<u64>,
}
