//! The cluster and its nodes.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::lists::{Neighbours, Nodes, SilentVoters, list};

/// The cluster as one node sees it: a part of `GET /status`, and `GET /admin/nodes`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterAnswer {
    /// The id of the node that answers.
    pub id: u16,
    /// Identity of the cluster, 32 hexadecimal digits; missing before the node has joined one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// The node that decides; `null` while none is known.
    pub controller: Option<u16>,
    /// The controller's term.
    pub term: u64,
    /// How far this node follows the catalog.
    pub revision: u64,
    /// The lowest number that another node could have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub free_id: Option<u16>,
    /// Whether a change of the voters is under way: until it is done, the loss of one node may stop all
    /// changes of topics and nodes.
    #[serde(default)]
    pub voters_changing: bool,
    /// Whether a majority of the voters answers; without one, topics and nodes cannot be changed.
    #[serde(default = "yes")]
    pub has_majority: bool,
    /// Voters that do not answer the node, by id.
    #[serde(default)]
    #[serde(deserialize_with = "list::<SilentVoters, _, _>")]
    pub silent_voters: Vec<u16>,
    /// By id.
    #[serde(deserialize_with = "list::<Nodes, _, _>")]
    pub nodes: Vec<NodeAnswer>,
}

/// A node that says nothing of a majority is of an older version, and knows no better.
const fn yes() -> bool {
    true
}

/// How full a file system is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskAnswer {
    /// Bytes in use, by whatever files.
    pub used_bytes: u64,
    /// Bytes that can still be written.
    pub free_bytes: u64,
}

/// One node of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAnswer {
    /// Its number.
    pub id: u16,
    /// Its name; left out if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The id in binary: its position in the hypercube.
    pub corner: String,
    /// `alive`, `suspect` or `down`.
    pub liveness: Cow<'static, str>,
    /// Since when, as the node that answers saw it.
    pub since: i64,
    /// Time to it and back, in microseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round_trip_us: Option<u64>,
    /// The release that it runs, such as `0.2.0`; left out where the node that answers has not heard it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// `ok`, `disk_full` or `stopped`; left out where the node that answers has not heard it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<Cow<'static, str>>,
    /// How full the file system with its data is; left out where that is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskAnswer>,
    /// Whether it is the controller.
    pub controller: bool,
    /// `voter`, `learner` or `none`.
    pub role: Cow<'static, str>,
    /// `active` or `draining`.
    pub state: Cow<'static, str>,
    /// Whether the controller believes it to be down, and gives it nothing new.
    pub fenced: bool,
    /// Nodes whose number differs in one binary digit.
    #[serde(deserialize_with = "list::<Neighbours, _, _>")]
    pub neighbours: Vec<u16>,
    /// Where other nodes reach it, as `host:port`.
    pub peer: String,
    /// Where clients reach it, as `host:port`.
    pub http: String,
    /// What breaks together with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// Its dense number.
    pub slot: u32,
    /// How often it was registered.
    pub incarnation: u64,
}
