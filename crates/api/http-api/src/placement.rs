//! The placement of a topic's records on nodes and in predecessors.

use serde::{Deserialize, Serialize};

use crate::ModeName;
use crate::lists::{InSync, Replicas, list};

/// The nodes that hold one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementAnswer {
    /// The number of the partition.
    pub partition: u32,
    /// The id of its leader; null if it has none.
    pub leader: Option<u16>,
    /// The ids of the nodes with a replica.
    #[serde(deserialize_with = "list::<Replicas, _, _>")]
    pub replicas: Vec<u16>,
    /// The ids of the in-sync replicas.
    #[serde(deserialize_with = "list::<InSync, _, _>")]
    pub isr: Vec<u16>,
}

/// The part of a topic from before a change of its mode or partitions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PredecessorAnswer {
    /// The id that the topic had.
    pub id: String,
    /// The mode that the topic had.
    pub mode: ModeName,
    /// The number of partitions that the topic had.
    pub partitions: u32,
    /// The number of records that it still holds.
    pub records: u64,
    /// Their size on disk.
    pub bytes: u64,
    /// The time of the change.
    pub until: i64,
}
