//! The broker map that the discovery service maintains.

use serde::{Deserialize, Serialize};

use crate::lists::{Brokers, list};

/// A broker's registration with the discovery service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BrokerEntry {
    /// The node id. Omitted until the broker has joined a cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<u16>,
    /// The address for other nodes, as `host:port`.
    pub peer: String,
    /// The address for clients, as `http://host:port`.
    pub http: String,
}

/// All brokers registered with the discovery service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BrokerMap {
    /// A counter that increases with every change.
    pub version: u64,
    /// The brokers, in registration order.
    #[serde(deserialize_with = "list::<Brokers, _, _>")]
    #[cfg_attr(feature = "schema", schemars(length(max = model::limits::PEERS_SOUGHT_MAX)))]
    pub brokers: Vec<BrokerEntry>,
    /// The remaining grace period in which members of an existing cluster may register. New nodes do not found a
    /// cluster during it. Only sent by a discovery service that has just started with an empty map and knows no cluster
    /// member yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settles_in_ms: Option<u64>,
}
