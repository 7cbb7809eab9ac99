//! Requests and responses for MQTT sessions and retained messages.

use serde::{Deserialize, Serialize};

use crate::lists::{
    AllTopics, Messages, MqttBranches, MqttFilters, MqttPayloads, MqttSessions, MqttSubscriptions,
    UnavailableEntries, list,
};
use crate::{Encoding, Headers, NodeRef};

/// A request for one page of MQTT sessions, optionally filtered by a client id prefix. [`MqttSessionQuery`] supports
/// further conditions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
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

/// Selects a page of the MQTT sessions that meet all given conditions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "MqttSessionsRequest"))]
pub struct MqttSessionQuery {
    /// Selects the client ids that begin with this text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// Selects the sessions with a connection, or those without.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub online: Option<bool>,
    /// Selects the sessions of this user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Selects the sessions whose current or last connection is on this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeRef>,
    /// Selects the sessions that have been offline for at least this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offline_for_ms: Option<u64>,
    /// The `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The maximum number of sessions, from 1 to 1,000. Defaults to 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<usize>,
}

/// The result of deleting one page of MQTT sessions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttSessionsDeletedAnswer {
    pub deleted: u64,
    /// The deleted sessions that may reappear, because a node with their connection or a copy did not respond.
    pub unconfirmed: u64,
    /// The `after` of the following page. Omitted on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The coordinators that did not respond. Their sessions may remain.
    #[serde(deserialize_with = "list::<UnavailableEntries, _, _>")]
    pub unavailable: Vec<MqttCoordinatorOutage>,
}

/// One page of MQTT sessions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttSessionsAnswer {
    /// The sessions, by client id. A page may have fewer than `max` although more follow.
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
    /// The client's IP address and port in the current connection, or in the last one. Like the next two fields, it is null if
    /// that is unknown, as for a restored session.
    #[serde(default)]
    pub address: Option<String>,
    /// The version of MQTT: `3.1`, `3.1.1` or `5`.
    #[serde(default)]
    pub protocol: Option<String>,
    /// 0 if the client has turned keep-alive off.
    #[serde(default)]
    pub keep_alive_seconds: Option<u16>,
    /// The time at which a connection of this session last ended. Null if none has, or if that is unknown.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub last_disconnect_at: Option<i64>,
    /// The reason for that, such as `normal`, `connection_lost` or `keep_alive_timeout`.
    #[serde(default)]
    pub last_disconnect_reason: Option<String>,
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

/// The body of `POST /admin/mqtt/retained/tree`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttTreeRequest {
    /// A branch, such as `plant/7/`. Defaults to the root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The maximum number of branches and messages together, from 1 to 1,000. Defaults to 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<usize>,
}

/// One page of one level of the names with retained messages that the client may read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttTreeAnswer {
    /// The prefixes of the next level. Each ends with `/`.
    #[serde(deserialize_with = "list::<MqttBranches, _, _>")]
    pub branches: Vec<String>,
    /// The messages whose names end in this level.
    #[serde(deserialize_with = "list::<Messages, _, _>")]
    pub messages: Vec<MqttRetainedMessage>,
    /// The `after` of the following page. Omitted on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The topics whose retained messages could not be read in time.
    #[serde(deserialize_with = "list::<UnavailableEntries, _, _>")]
    pub unavailable: Vec<String>,
}

/// The body of `POST /admin/mqtt/retained/read`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttNameRequest {
    /// An MQTT name.
    pub name: String,
}

/// The result of deleting one page of retained MQTT messages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttRetainedDeletedAnswer {
    pub deleted: u64,
    /// The `after` of the following page. Omitted on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The topics whose retained messages could not be read in time, and remain.
    #[serde(deserialize_with = "list::<UnavailableEntries, _, _>")]
    pub unavailable: Vec<String>,
}

/// The body of `POST /mqtt/publish`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttPublishRequest {
    /// An MQTT name.
    pub name: String,
    /// Up to 1,000 payloads, which are published in this order.
    #[serde(deserialize_with = "list::<MqttPayloads, _, _>")]
    pub messages: Vec<String>,
    /// The encoding of `messages`.
    #[serde(default, skip_serializing_if = "Encoding::is_utf8")]
    pub message_encoding: Encoding,
    /// The properties of each message, as the headers of its record.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub headers: Headers,
    /// The highest QoS with which subscribers get the messages: 0, 1 or 2. Defaults to 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub qos: Option<u16>,
    /// Whether the last message is retained. An empty one deletes the retained message.
    #[serde(default)]
    pub retain: bool,
    /// A random number. A repeat of the request within five minutes then stores no message twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<u64>,
}

/// The response to `POST /mqtt/publish`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttPublishedAnswer {
    pub name: String,
    /// The number of messages, which are on disk.
    pub published: u64,
}

/// The body of `POST /mqtt/stream`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MqttStreamRequest {
    /// From 1 to 256 MQTT filters.
    #[serde(deserialize_with = "list::<MqttFilters, _, _>")]
    pub filters: Vec<String>,
    /// Leaves out the retained messages, with which the stream otherwise begins.
    #[serde(default)]
    pub skip_retained: bool,
    /// The `id` of the last event of an earlier stream with the same filters, after which this one continues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}
