//! Response types for each node's counters, and for each node's view of the other nodes.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::CountersAnswer;
use crate::lists::{Links, Nodes, UnavailableEntries, list};

/// The response to `GET /admin/stats`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StatsAnswer {
    /// The responding node's time.
    pub time: i64,
    /// The nodes that responded, sorted by id.
    #[serde(deserialize_with = "list::<Nodes, _, _>")]
    pub nodes: Vec<NodeStatsAnswer>,
    /// The nodes that are down, were too slow, or run an earlier release.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<UnavailableEntries, _, _>")]
    pub unavailable: Vec<UnavailableNodeAnswer>,
}

/// One node's counters, and its view of the other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "NodeStats"))]
pub struct NodeStatsAnswer {
    pub id: u16,
    /// The time since the node started. Its counters start at 0 with it.
    pub uptime_ms: u64,
    /// The open client connections. Omitted while the node is starting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections: Option<u64>,
    /// The number of partitions that the node leads.
    pub partitions_led: u64,
    pub counters: CountersAnswer,
    /// The other nodes, sorted by id. Above 32 nodes, only hypercube neighbours and nodes that are not alive.
    #[serde(deserialize_with = "list::<Links, _, _>")]
    pub links: Vec<LinkAnswer>,
}

/// One node's view of another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Link"))]
pub struct LinkAnswer {
    pub node: u16,
    /// The failure detector's view of the node.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["alive", "suspect", "down"])))]
    pub liveness: Cow<'static, str>,
    /// The round-trip time in microseconds, if measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round_trip_us: Option<u64>,
    /// True if the direct link is cut, and a third node relays the calls.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub relayed: bool,
}

/// A node whose counters are missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "UnavailableNode"))]
pub struct UnavailableNodeAnswer {
    pub node: u16,
    /// A human-readable cause.
    pub reason: String,
}
