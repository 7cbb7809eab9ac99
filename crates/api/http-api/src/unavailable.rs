//! Reports of partitions that are missing from a response because a node is unreachable.

use serde::{Deserialize, Serialize};

/// A partition that could not be read or counted, or whose newest records may be missing. Its records are not lost,
/// and are delivered later.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Unavailable"))]
pub struct UnavailableAnswer {
    /// The topic. Present only if the request has several topics or a pattern.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    pub partition: u32,
    /// The leader's node id. Null if the partition has no leader.
    pub node: Option<u16>,
    /// A human-readable cause.
    pub reason: String,
}
