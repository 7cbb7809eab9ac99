//! Requests and responses for MQTT sessions and retained messages.

use serde::{Deserialize, Serialize};

use crate::lists::{
    AllTopics, Messages, MqttSessions, MqttSubscriptions, UnavailableEntries, list,
};

/// The parameters of `/admin/mqtt/sessions`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttSessionsRequest {
    /// Selects the client ids that begin with this text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The maximum number of sessions, from 1 to 1,000. Defaults to 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<usize>,
}

/// One page of MQTT sessions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttSessionsAnswer {
    /// The sessions, by client id. A page of long ids may have fewer than `max`.
    #[serde(deserialize_with = "list::<MqttSessions, _, _>")]
    pub sessions: Vec<MqttSessionSummary>,
    /// The `after` of the following page. Omitted on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The coordinators that did not respond. Their sessions may be missing.
    #[serde(deserialize_with = "list::<UnavailableEntries, _, _>")]
    pub unavailable: Vec<MqttCoordinatorOutage>,
}

/// A coordinator of MQTT sessions that did not respond.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttCoordinatorOutage {
    /// Its partition of `__hark_mqtt`. Null for the local log of the node that responds.
    pub partition: Option<u32>,
    pub reason: String,
}

/// An MQTT session in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttSessionSummary {
    pub client_id: String,
    /// Null for a client without a login.
    pub user: Option<String>,
    pub online: bool,
    /// The node of the current connection, or of the last one.
    pub node: u16,
    /// The time at which the client connected, or went offline.
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub since: i64,
    /// The time for which the session outlives its connection. Null if it never expires.
    pub expiry_ms: Option<u64>,
    pub subscription_count: u64,
}

/// The body of a request for one MQTT session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttSessionRequest {
    pub client_id: String,
}

/// An MQTT session as it was last stored. A connected client may be further.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttSessionAnswer {
    pub session: MqttSessionSummary,
    /// The MQTT name of the will, if the session has one.
    pub will_topic: Option<String>,
    /// The first 1,000 subscriptions by filter, or fewer if the filters are long.
    #[serde(deserialize_with = "list::<MqttSubscriptions, _, _>")]
    pub subscriptions: Vec<MqttSubscription>,
    /// The messages that were sent to the client, and are not fully acknowledged.
    pub open_outgoing: u64,
    /// The client's QoS 2 messages that wait for its PUBREL.
    pub open_incoming: u64,
    /// The topics in which the session has a cursor.
    #[serde(deserialize_with = "list::<AllTopics, _, _>")]
    pub topics: Vec<MqttTopicLag>,
}

/// A subscription of an MQTT session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttSubscription {
    pub filter: String,
    pub qos: u16,
}

/// The position of an MQTT session in a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttTopicLag {
    pub topic: String,
    /// The offsets after the session's cursor, whether or not its filters match their records. Null if unknown, as in a
    /// gossip topic.
    pub lag: Option<u64>,
}

/// The response to `POST /admin/mqtt/sessions/delete`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttDeletedAnswer {
    /// The client id.
    pub deleted: String,
    /// False if a node that may have the connection or a copy of the session did not respond. The session may then reappear.
    pub confirmed: bool,
}

/// The parameters of `/admin/mqtt/retained`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttRetainedRequest {
    /// An MQTT filter. Defaults to `#`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filter: Option<String>,
    /// The `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The maximum number of messages, from 1 to 1,000. Defaults to 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<usize>,
}

/// One page of retained MQTT messages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttRetainedAnswer {
    /// The messages that the client may read, by name.
    #[serde(deserialize_with = "list::<Messages, _, _>")]
    pub messages: Vec<MqttRetainedMessage>,
    /// The `after` of the following page, which may be empty. Omitted on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The topics whose retained messages could not be read in time.
    #[serde(deserialize_with = "list::<UnavailableEntries, _, _>")]
    pub unavailable: Vec<String>,
}

/// A retained MQTT message, without its payload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttRetainedMessage {
    /// The MQTT name.
    pub name: String,
    /// The topic that the name belongs to.
    pub topic: String,
    /// The size of the record, with the name and the properties.
    pub bytes: u64,
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub timestamp: i64,
}
