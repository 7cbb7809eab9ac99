//! Types that describe where a topic's records are stored: on which nodes, and in which of its predecessors.

use serde::{Deserialize, Serialize};

use crate::ModeName;
use crate::lists::{InSync, Replicas, list};

/// The nodes that hold one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct PlacementAnswer {
    pub partition: u32,
    /// The leader's node id. Null if the partition has no leader.
    pub leader: Option<u16>,
    /// The ids of the nodes with a replica.
    #[serde(deserialize_with = "list::<Replicas, _, _>")]
    pub replicas: Vec<u16>,
    /// The node ids of the in-sync replicas.
    #[serde(deserialize_with = "list::<InSync, _, _>")]
    pub isr: Vec<u16>,
}

/// The part of a topic from before a change of its mode or partition count.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct PredecessorAnswer {
    /// The topic id before the change.
    pub id: String,
    /// The mode before the change.
    pub mode: ModeName,
    /// The number of partitions before the change.
    pub partitions: u32,
    /// The number of records that are still retained.
    pub records: u64,
    /// The size on disk of those records.
    pub bytes: u64,
    /// The time of the change.
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub until: i64,
}
