//! Response types for the recent metrics of the cluster, a topic or a group, and for the list of connected clients.

use serde::{Deserialize, Serialize};

use crate::lists::{Messages, Nodes, list};

/// The response to `GET /admin/history`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HistoryAnswer {
    /// Up to 15 minutes, oldest first: a sample for every 5 seconds, or every 15 for a group. A node's part is lost when it
    /// restarts.
    #[serde(deserialize_with = "list::<Messages, _, _>")]
    pub samples: Vec<SampleAnswer>,
}

/// The figures of one step.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct SampleAnswer {
    /// The end of the step.
    pub time: i64,
    /// For the cluster and for a topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rates: Option<RatesAnswer>,
    /// For the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Nodes, _, _>")]
    pub disks: Vec<DiskUseAnswer>,
    /// A group's lag or a queue's backlog, if it was known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// A queue's total of acknowledged messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acked: Option<u64>,
    /// A queue's total of failed messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<u64>,
}

/// Traffic per second, added up over the nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct RatesAnswer {
    pub records_published: f64,
    pub bytes_published: f64,
    pub records_delivered: f64,
    pub bytes_delivered: f64,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct DiskUseAnswer {
    pub node: u16,
    pub used_percent: f64,
}

/// The response to `GET /admin/rates`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TopicRatesAnswer {
    /// The topics with traffic in the last 5 seconds, sorted by name.
    #[serde(deserialize_with = "list::<Messages, _, _>")]
    pub topics: Vec<TopicRateAnswer>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct TopicRateAnswer {
    pub name: String,
    pub rates: RatesAnswer,
}

/// The response to `GET /admin/connections`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ConnectionsAnswer {
    /// Up to 1000 for each node that responded, those with the most bytes first.
    #[serde(deserialize_with = "list::<Messages, _, _>")]
    pub connections: Vec<ConnectionAnswer>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct ConnectionAnswer {
    pub node: u16,
    /// The client's address and port.
    pub client: String,
    /// `http`, `grpc`, `kafka` or `mqtt`. Omitted before the first request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<String>,
    /// The user of the latest request. Other users' names need the right to manage users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The user agent or Kafka client id of the latest request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<String>,
    pub tls: bool,
    pub opened: i64,
    pub bytes_received: u64,
    pub bytes_sent: u64,
}
