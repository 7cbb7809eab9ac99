//! Responses for errors, topics, subscriptions and node status.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::admin::known_settings;
use crate::lists::{
    AllPartitions, AllTopics, AssignedReplicas, Followers, InSync, Names, Nodes, Predecessors,
    Publishers, Replicas, SharedSettings, SkewedClocks, Subscriptions, UnavailableEntries,
    Warnings, assignment, list, operations,
};
use crate::{
    ClusterAnswer, ModeName, NodeNameMap, PredecessorAnswer, TopicConfig, UnavailableAnswer,
};

/// The body of every response with a status of 400 or above.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ErrorAnswer {
    pub error: ErrorBody,
}

/// An error: a stable code, a message and optional details.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ErrorBody {
    /// A stable error code, documented under `docs/errors`. Later releases may add codes.
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::error_codes))]
    pub code: Cow<'static, str>,
    /// A human-readable explanation. Its wording may change.
    pub message: String,
    /// The number of the rejected NDJSON line, starting at 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 1)))]
    pub line: Option<u64>,
    /// For NDJSON: the number of leading lines that are on disk. Resend the remaining lines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acknowledged: Option<u64>,
    /// The partition that caused the error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// The first retained offset of the partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<u64>,
    /// The end offset of the partition (one past the last record).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<u64>,
    /// The offset at which reading can resume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resume_at: Option<u64>,
}

/// The description of one topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TopicAnswer {
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub name: String,
    /// The topic id, 32 hexadecimal digits.
    pub id: String,
    pub mode: ModeName,
    /// The number of replicas of each partition, once replicas that are being added or removed have settled.
    pub replication_factor: u16,
    /// The creation time.
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub created: i64,
    /// The settings that were set explicitly.
    #[serde(deserialize_with = "known_settings")]
    pub config: TopicConfig,
    /// The settings in effect, including the node's defaults. An omitted limit means unlimited.
    #[serde(deserialize_with = "known_settings")]
    pub effective: TopicConfig,
    /// The MQTT names that the topic claims, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mqtt_filter: Option<String>,
    /// The partitions, sorted by index.
    #[serde(deserialize_with = "list::<AllPartitions, _, _>")]
    pub partitions: Vec<PartitionAnswer>,
    /// Partitions whose leaders did not respond.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<UnavailableEntries, _, _>")]
    pub unavailable: Vec<UnavailableAnswer>,
    /// Clients that published to the topic in the last day, most recent first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Publishers, _, _>")]
    pub publishers: Vec<PublisherAnswer>,
    /// The total number of records in `partitions` and `predecessors`. Omitted in responses to changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,
    /// The total size on disk. Present only with `records`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// The topic's parts from before each change of mode or partition count, oldest first. Present only with `records`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Predecessors, _, _>")]
    pub predecessors: Vec<PredecessorAnswer>,
    /// The state of the worst partition, as the responding node sees it. Omitted in responses to changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["ok", "under_replicated", "unavailable"])))]
    pub health: Option<Cow<'static, str>>,
    /// The operations that the client may perform on the topic, as spelt in rules. Omitted in responses to changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "operations")]
    pub allowed: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "NodeNameMap::is_empty")]
    pub node_names: NodeNameMap,
}

/// A client that has published to a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct PublisherAnswer {
    /// The client's address.
    pub client: String,
    /// The client's `User-Agent` header.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<String>,
    /// The idempotent producer id that the client used most recently.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub producer_id: Option<u64>,
    /// The time of the client's latest message.
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub last: i64,
    /// The number of messages from this client since the receiving nodes started.
    pub records: u64,
}

/// The replication progress of one follower.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Follower"))]
pub struct FollowerAnswer {
    /// The follower's node id.
    pub node: u16,
    /// The number of records by which the follower is behind the leader.
    pub lag: u64,
    /// The time since the follower was last caught up. Null if the leader has never seen it caught up.
    pub lag_ms: Option<u64>,
}

/// The state of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Partition"))]
pub struct PartitionAnswer {
    pub partition: u32,
    /// The leader's node id. Null if the partition has no leader.
    pub leader: Option<u16>,
    /// The leader's client address, as `host:port`. Other nodes also serve requests for the partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_http: Option<String>,
    /// The ids of the nodes with a replica. The first is the preferred leader.
    #[serde(deserialize_with = "list::<Replicas, _, _>")]
    pub replicas: Vec<u16>,
    /// The node ids of the in-sync replicas.
    #[serde(deserialize_with = "list::<InSync, _, _>")]
    pub isr: Vec<u16>,
    /// The first retained offset. Null while the leader does not respond.
    pub start: Option<u64>,
    /// The end offset (one past the last record). Null if `start` is null.
    pub end: Option<u64>,
    /// The number of records between `start` and `end`, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,
    /// The size on disk. Null if `start` is null.
    pub bytes: Option<u64>,
    /// The leader epoch.
    pub epoch: u32,
    /// The progress of each follower. Omitted if the leader did not respond.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Followers, _, _>")]
    pub followers: Vec<FollowerAnswer>,
    /// A human-readable note on replication problems or changes in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// The response to a successful deletion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DeletedAnswer {
    /// The name of the deleted object.
    pub deleted: String,
}

/// The response to `GET /replicas/{topic}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReplicasAnswer {
    #[cfg_attr(feature = "schema", schemars(transform = crate::schema::topic_name))]
    pub topic: String,
    pub mode: ModeName,
    /// The partitions, sorted by index.
    #[serde(deserialize_with = "list::<AllPartitions, _, _>")]
    pub partitions: Vec<ReplicaAnswer>,
    #[serde(default, skip_serializing_if = "NodeNameMap::is_empty")]
    pub node_names: NodeNameMap,
}

/// The replicas of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct ReplicaAnswer {
    pub partition: u32,
    /// The leader's node id. Null if the partition has no leader.
    pub leader: Option<u16>,
    /// The leader's client address, as `host:port`. Other nodes also serve requests for the partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_http: Option<String>,
    /// The leader epoch.
    pub epoch: u32,
    /// The ids of the nodes with a replica. The first is the preferred leader.
    #[serde(deserialize_with = "list::<Replicas, _, _>")]
    pub replicas: Vec<u16>,
    /// The node ids of the in-sync replicas.
    #[serde(deserialize_with = "list::<InSync, _, _>")]
    pub isr: Vec<u16>,
    /// The first retained offset. Null while the leader does not respond.
    pub start: Option<u64>,
    /// The offset after the last committed record. Null if `start` is null.
    pub high_watermark: Option<u64>,
    /// The progress of each follower. Omitted if the leader did not respond.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Followers, _, _>")]
    pub followers: Vec<FollowerAnswer>,
    /// A human-readable note on replication problems or changes in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// The response to `POST /subscribe` with a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AssignmentAnswer {
    pub group: String,
    pub consumer: String,
    /// The group generation, which identifies the rebalance that produced the assignment.
    pub generation: u32,
    /// The consumer's partitions, by topic.
    #[serde(deserialize_with = "assignment")]
    pub assignment: BTreeMap<String, Vec<u32>>,
}

/// The response to `POST /commit` once the commit is on disk, and to `POST /unsubscribe` with a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CommitAnswer {
    pub group: String,
    /// The consumer, if the request named one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer: Option<String>,
}

/// The response to `POST /subscribe` and `POST /unsubscribe` without a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SubscriptionAnswer {
    /// The node id.
    pub node: u16,
    /// The topics that the node was subscribed to or unsubscribed from.
    #[serde(deserialize_with = "list::<AllTopics, _, _>")]
    pub topics: Vec<String>,
    /// True if the node is now subscribed to these topics.
    pub subscribed: bool,
    /// The node's name, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Advice for a person, who may expect a subscription to show messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
}

/// The response to `GET /subscribers`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SubscribersAnswer {
    /// All topics, sorted by name.
    #[serde(deserialize_with = "list::<AllTopics, _, _>")]
    pub topics: Vec<TopicSubscribersAnswer>,
    #[serde(default, skip_serializing_if = "NodeNameMap::is_empty")]
    pub node_names: NodeNameMap,
}

/// A topic and its subscribed nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "TopicSubscribers"))]
pub struct TopicSubscribersAnswer {
    pub topic: String,
    /// The ids of the nodes that are subscribed, explicitly or because a client reads the topic there.
    #[serde(deserialize_with = "list::<Nodes, _, _>")]
    pub nodes: Vec<u16>,
    /// The entries of `nodes` that have subscribed. Omitted by earlier releases.
    #[serde(default, deserialize_with = "list::<Nodes, _, _>")]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub subscribed: Vec<u16>,
    /// The other entries of `nodes`: they store a gossip topic because a client has read it there recently. Omitted by
    /// earlier releases.
    #[serde(default, deserialize_with = "list::<Nodes, _, _>")]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub readers: Vec<u16>,
    /// The ids of the topic's assigned replicas, which store it even without a subscription.
    #[serde(deserialize_with = "list::<AssignedReplicas, _, _>")]
    pub homes: Vec<u16>,
    /// The name of each entry of `nodes`, or its id if it has no name.
    #[serde(default, deserialize_with = "list::<Names, _, _>")]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub names: Vec<String>,
    /// The topic's mode. Omitted if the topic does not exist yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<ModeName>,
}

/// The response to `GET /healthz` and `GET /readyz`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HealthAnswer {
    /// `ok` or `disk_full`.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["ok", "disk_full"])))]
    pub status: Cow<'static, str>,
}

/// The response to `GET /status`: the state of the node, and its view of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StatusAnswer {
    /// The node's name.
    pub node: String,
    /// The release that the node runs.
    pub version: String,
    /// The id of the node's data directory, 32 hexadecimal digits.
    pub storage_id: String,
    /// The storage engine.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["log", "sqlite"])))]
    pub store: String,
    /// The state of the node's storage.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["ok", "disk_full", "disk_slow", "stopped"])))]
    pub health: Cow<'static, str>,
    /// The cause, if `health` is `stopped`. On an edge node, also why its hubs refuse it or lack its messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The reason why a restarted node does not accept writes yet. It serves reads in the meantime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    /// The topics that the node is subscribed to, explicitly or because a client reads them here.
    #[serde(default)]
    #[serde(deserialize_with = "list::<Subscriptions, _, _>")]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub subscriptions: Vec<String>,
    /// The entries of `subscriptions` that are listed only because a client has read them here recently. Omitted if
    /// there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Subscriptions, _, _>")]
    pub recent_reads: Vec<String>,
    /// The gossip messages that this node has accepted, and that no other node has confirmed yet.
    #[serde(default)]
    pub unsent_messages: u64,
    /// The number of such messages that retention or a deletion has removed since the node started.
    #[serde(default)]
    pub discarded_messages: u64,
    /// The current time according to the majority of the nodes' clocks. Omitted by earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub time: Option<i64>,
    /// Nodes whose clocks are skewed, as far as this node knows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<SkewedClocks, _, _>")]
    pub clocks_off: Vec<ClockAnswer>,
    /// The login requirement for clients. Omitted by earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["off", "optional", "required"])))]
    pub login: Option<String>,
    /// The TLS requirement for clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["off", "optional", "required"])))]
    pub tls: Option<String>,
    /// An address at which Kafka clients reach the node, as `host:port`. Omitted by earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kafka: Option<String>,
    /// An address at which MQTT clients reach the node, as `host:port`. Omitted by earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mqtt: Option<String>,
    /// The absolute path of the node's `--cluster-dir`. Omitted if connections between nodes are not protected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_dir: Option<String>,
    /// The SHA-256 hash of the first certificate in the `ca.crt` of that directory, in hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_authority: Option<String>,
    /// The absolute path of the node's data directory. Omitted by earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_dir: Option<String>,
    /// The settings of this node that a new node should have too, each as `NAME=VALUE`, or as `NAME` for a switch.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<SharedSettings, _, _>")]
    pub shared_settings: Vec<String>,
    /// The earliest expiry time among the node's client-facing certificate chain and the client CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_expires: Option<i64>,
    /// Human-readable warnings for the operator.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Warnings, _, _>")]
    pub warnings: Vec<String>,
    /// The time at which the node started.
    #[cfg_attr(feature = "schema", schemars(range(min = 0)))]
    pub started: i64,
    pub uptime_ms: u64,
    /// The number of user-created topics in the cluster.
    pub topics: u64,
    /// The total number of partitions of those topics.
    pub partitions: u64,
    /// The number of partitions that this node leads.
    pub partitions_led: u64,
    /// The number of under-replicated partitions in the cluster.
    #[serde(default)]
    pub partitions_lacking: u64,
    /// The number of partitions that cannot be read or written because their replicas are down.
    #[serde(default)]
    pub partitions_unavailable: u64,
    /// The number of groups that this node coordinates.
    pub groups: u64,
    /// The number of open client connections.
    pub connections: u64,
    pub counters: CountersAnswer,
    #[serde(flatten)]
    pub cluster: ClusterAnswer,
}

/// The clock skew of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct ClockAnswer {
    /// The node id.
    pub node: u16,
    /// The amount by which the node's clock is ahead of the other nodes' clocks. Negative if it is behind.
    pub ahead_ms: i64,
}

/// Totals since the node started. `polls_waiting` and `bytes_in_flight` are current values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct CountersAnswer {
    /// Acknowledged records.
    pub records_published: u64,
    /// Bytes of acknowledged batches.
    pub bytes_published: u64,
    /// Appends that were rejected or failed.
    pub publishes_failed: u64,
    /// Records delivered to readers.
    pub records_delivered: u64,
    /// Bytes of batches delivered to readers.
    pub bytes_delivered: u64,
    /// Reads that are waiting for records.
    pub polls_waiting: u64,
    /// Bytes accepted but not yet acknowledged.
    pub bytes_in_flight: u64,
    /// Acknowledged offset commits.
    pub commits: u64,
    /// Requests forwarded to partition leaders on other nodes.
    pub calls_sent: u64,
    /// Forwarded requests that got no response.
    pub calls_failed: u64,
    /// Requests served for other nodes.
    pub calls_answered: u64,
    /// Bytes of gossip-topic messages received from other nodes.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub bytes_copied: u64,
    /// Bytes of gossip-topic messages received as duplicates.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub bytes_copied_again: u64,
}
