//! Topics, groups, the node, and errors.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::admin::known_settings;
use crate::lists::{
    AllPartitions, AllTopics, Away, ClocksOff, Followers, Homes, InSync, Leaders, Names, Nodes,
    Placements, Predecessors, Publishers, Replicas, Subscriptions, Warnings, assignment, list,
};
use crate::{
    ClusterAnswer, ModeName, NodeNameMap, PlacementAnswer, PredecessorAnswer, TopicConfig,
    UnavailableAnswer,
};

/// Every answer with a status of 400 or more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorAnswer {
    /// What went wrong.
    pub error: ErrorBody,
}

/// What went wrong.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ErrorBody {
    /// Stable; each has a page under `docs/errors`.
    pub code: Cow<'static, str>,
    /// For people; may change.
    pub message: String,
    /// The line of NDJSON that was refused, counted from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<u64>,
    /// Of NDJSON: that many lines from the first on are on disk; send the others again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acknowledged: Option<u64>,
    /// The partition at fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// First offset kept there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<u64>,
    /// One past the last there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<u64>,
    /// Where reading can continue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resume_at: Option<u64>,
}

/// A topic in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicSummary {
    /// Its name.
    pub name: String,
    /// Its identity, 32 hexadecimal digits.
    pub id: String,
    /// Its promise.
    pub mode: ModeName,
    /// How many partitions.
    pub partitions: u32,
    /// How many copies.
    pub replication_factor: u16,
    /// The number of records in all partitions whose leaders answer, including those from before a change of
    /// mode or partitions.
    pub records: u64,
    /// Bytes on disk, of the same partitions.
    pub bytes: u64,
    /// Partitions that are not counted, for their nodes do not answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Away, _, _>")]
    pub unavailable: Vec<UnavailableAnswer>,
    /// When it was created.
    pub created: i64,
    /// The ids of the nodes that lead at least one partition.
    #[serde(default, deserialize_with = "list::<Leaders, _, _>")]
    pub leaders: Vec<u16>,
    /// The leader and replicas of each partition.
    #[serde(default, deserialize_with = "list::<Placements, _, _>")]
    pub placement: Vec<PlacementAnswer>,
}

/// `GET /admin/topics` and `GET /topics`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicsAnswer {
    /// By name.
    #[serde(deserialize_with = "list::<AllTopics, _, _>")]
    pub topics: Vec<TopicSummary>,
    /// The names of the nodes, by id.
    #[serde(default, skip_serializing_if = "NodeNameMap::is_empty")]
    pub node_names: NodeNameMap,
}

/// `GET /topic-names`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicNamesAnswer {
    /// In order.
    #[serde(deserialize_with = "list::<AllTopics, _, _>")]
    pub topics: Vec<String>,
}

/// One topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicAnswer {
    /// Its name.
    pub name: String,
    /// Its identity, 32 hexadecimal digits.
    pub id: String,
    /// Its promise.
    pub mode: ModeName,
    /// How many copies.
    pub replication_factor: u16,
    /// When it was created.
    pub created: i64,
    /// Its settings as given.
    #[serde(deserialize_with = "known_settings")]
    pub config: TopicConfig,
    /// Its settings as they hold, with the node's defaults; a limit that is left out does not exist.
    #[serde(deserialize_with = "known_settings")]
    pub effective: TopicConfig,
    /// Its partitions, by number.
    #[serde(deserialize_with = "list::<AllPartitions, _, _>")]
    pub partitions: Vec<PartitionAnswer>,
    /// Partitions whose nodes were asked and do not answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Away, _, _>")]
    pub unavailable: Vec<UnavailableAnswer>,
    /// Who has published to it in the last day, the last one first; left out when nobody has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Publishers, _, _>")]
    pub publishers: Vec<PublisherAnswer>,
    /// The number of records in `partitions` and `predecessors`; left out of the answer to a change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,
    /// Their size on disk; left out with `records`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// Its parts from before changes of mode or partitions, oldest first; left out with `records`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Predecessors, _, _>")]
    pub predecessors: Vec<PredecessorAnswer>,
    /// The names of the nodes, by id.
    #[serde(default, skip_serializing_if = "NodeNameMap::is_empty")]
    pub node_names: NodeNameMap,
}

/// A client that has published to a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublisherAnswer {
    /// The address that the client has.
    pub client: String,
    /// What its program calls itself (`User-Agent`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<String>,
    /// The number of the idempotent producer that it was last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub producer_id: Option<u64>,
    /// When its last message came.
    pub last: i64,
    /// How many messages came from it since its nodes have started.
    pub records: u64,
}

/// A copy that another node than the leader keeps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowerAnswer {
    /// The number of the node.
    pub node: u16,
    /// How many records it lacks.
    pub lag: u64,
    /// How long it has lacked some, in milliseconds; null if its leader has never seen it with everything.
    pub lag_ms: Option<u64>,
}

/// One partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionAnswer {
    /// Its number.
    pub partition: u32,
    /// The number of the node that leads it; null when none does.
    pub leader: Option<u16>,
    /// Where clients reach that node, as `host:port`; any other node answers for it as well.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_http: Option<String>,
    /// The numbers of the nodes that keep it; the first is its home.
    #[serde(deserialize_with = "list::<Replicas, _, _>")]
    pub replicas: Vec<u16>,
    /// Those in step with the leader.
    #[serde(deserialize_with = "list::<InSync, _, _>")]
    pub isr: Vec<u16>,
    /// First offset kept; null while the node that leads the partition does not answer.
    pub start: Option<u64>,
    /// One past the last; null with `start`.
    pub end: Option<u64>,
    /// How many records there are between, where nodes count them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,
    /// Bytes on disk; null with `start`.
    pub bytes: Option<u64>,
    /// The epoch of its leader.
    pub epoch: u32,
    /// The copies on other nodes, if the leader has answered.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Followers, _, _>")]
    pub followers: Vec<FollowerAnswer>,
    /// What is wrong or under way with the copies, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// Something is gone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedAnswer {
    /// Its name.
    pub deleted: String,
}

/// `GET /replicas/{topic}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicasAnswer {
    /// Topic.
    pub topic: String,
    /// Its promise.
    pub mode: ModeName,
    /// By partition.
    #[serde(deserialize_with = "list::<AllPartitions, _, _>")]
    pub partitions: Vec<ReplicaAnswer>,
    /// The names of the nodes, by id.
    #[serde(default, skip_serializing_if = "NodeNameMap::is_empty")]
    pub node_names: NodeNameMap,
}

/// Where one partition is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaAnswer {
    /// Partition.
    pub partition: u32,
    /// The number of the node that leads it; null when none does.
    pub leader: Option<u16>,
    /// Where clients reach that node, as `host:port`; any other node answers for it as well.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_http: Option<String>,
    /// Its epoch.
    pub epoch: u32,
    /// The numbers of the nodes that keep it; the first is its home.
    #[serde(deserialize_with = "list::<Replicas, _, _>")]
    pub replicas: Vec<u16>,
    /// Those in step with the leader.
    #[serde(deserialize_with = "list::<InSync, _, _>")]
    pub isr: Vec<u16>,
    /// First offset kept; null while the leader does not answer.
    pub start: Option<u64>,
    /// One past the last committed record; null with `start`.
    pub high_watermark: Option<u64>,
    /// The copies on other nodes, if the leader has answered.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Followers, _, _>")]
    pub followers: Vec<FollowerAnswer>,
    /// What is wrong or under way with the copies, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// `POST /subscribe`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignmentAnswer {
    /// The group.
    pub group: String,
    /// The consumer.
    pub consumer: String,
    /// Which rebalance gave it.
    pub generation: u32,
    /// The consumer's partitions by topic.
    #[serde(deserialize_with = "assignment")]
    pub assignment: BTreeMap<String, Vec<u32>>,
}

/// `POST /commit`: the progress is on disk. `POST /unsubscribe`: the consumer has left.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitAnswer {
    /// The group.
    pub group: String,
    /// The consumer, if one was named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer: Option<String>,
}

/// `POST /subscribe` and `POST /unsubscribe` without a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscriptionAnswer {
    /// The number of the node.
    pub node: u16,
    /// Its subscriptions that were made or ended.
    #[serde(deserialize_with = "list::<AllTopics, _, _>")]
    pub topics: Vec<String>,
    /// Whether it is subscribed to them now.
    pub subscribed: bool,
    /// The name of the node; left out if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

/// `GET /subscribers`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscribersAnswer {
    /// By name.
    #[serde(deserialize_with = "list::<AllTopics, _, _>")]
    pub topics: Vec<TopicSubscribersAnswer>,
    /// The names of the nodes, by id.
    #[serde(default, skip_serializing_if = "NodeNameMap::is_empty")]
    pub node_names: NodeNameMap,
}

/// A topic and its subscribed nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicSubscribersAnswer {
    /// Which topic.
    pub topic: String,
    /// The numbers of the nodes that are subscribed, by command or because it is read there.
    #[serde(deserialize_with = "list::<Nodes, _, _>")]
    pub nodes: Vec<u16>,
    /// The numbers of the nodes that keep it in any case.
    #[serde(deserialize_with = "list::<Homes, _, _>")]
    pub homes: Vec<u16>,
    /// For each of `nodes`, its name or else its id.
    #[serde(default, deserialize_with = "list::<Names, _, _>")]
    pub names: Vec<String>,
    /// The mode of the topic; left out if it does not exist yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<ModeName>,
}

/// `GET /healthz` and `GET /readyz`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthAnswer {
    /// `ok` or `disk_full`.
    pub status: Cow<'static, str>,
}

/// `GET /status`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusAnswer {
    /// The node's name.
    pub node: String,
    /// The version it runs.
    pub version: String,
    /// Identity of its data directory, 32 hexadecimal digits.
    pub storage_id: String,
    /// `log` or `sqlite`.
    pub store: String,
    /// `ok`, `disk_full` or `stopped`.
    pub health: Cow<'static, str>,
    /// Why it stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// For what a node that was started again waits before it takes anything; readers are answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    /// The topics that it is subscribed to, by command or because they are read there.
    #[serde(default)]
    #[serde(deserialize_with = "list::<Subscriptions, _, _>")]
    pub subscriptions: Vec<String>,
    /// What time it is, by the clocks of most nodes. Earlier releases do not say it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<i64>,
    /// Nodes whose clocks are wrong, as far as this one knows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<ClocksOff, _, _>")]
    pub clocks_off: Vec<ClockAnswer>,
    /// Whether clients have to log in: `off`, `optional` or `required`. Earlier releases do not say it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<String>,
    /// Whether they have to use TLS, in the same words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<String>,
    /// The absolute path of the node's `--cluster-dir`; missing if connections between nodes are not protected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_dir: Option<String>,
    /// When the node's certificate for clients expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_expires: Option<i64>,
    /// What the operator should know about the protection of the node, for people.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(deserialize_with = "list::<Warnings, _, _>")]
    pub warnings: Vec<String>,
    /// Since when it runs.
    pub started: i64,
    /// For how long, in milliseconds.
    pub uptime_ms: u64,
    /// Topics that users created, in the whole cluster.
    pub topics: u64,
    /// Their partitions.
    pub partitions: u64,
    /// How many of those this node leads.
    pub partitions_led: u64,
    /// Partitions of the whole cluster that lack copies in sync.
    #[serde(default)]
    pub partitions_lacking: u64,
    /// Those that can be neither read nor written now, for the nodes that have them are down.
    #[serde(default)]
    pub partitions_unavailable: u64,
    /// Groups that this node coordinates.
    pub groups: u64,
    /// Connections to this door, now.
    pub connections: u64,
    /// Since the start, or now.
    pub counters: CountersAnswer,
    /// The cluster as this node sees it, its fields beside these.
    #[serde(flatten)]
    pub cluster: ClusterAnswer,
}

/// A clock that is wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockAnswer {
    /// The number of its node.
    pub node: u16,
    /// By how much it is ahead of those of the other nodes; negative if it is behind.
    pub ahead_ms: i64,
}

/// Counters since the node's start; those named `…ing` or `…flight` are of now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CountersAnswer {
    /// Records acknowledged.
    pub records_published: u64,
    /// Their batches' bytes.
    pub bytes_published: u64,
    /// Appends refused or failed.
    pub publishes_failed: u64,
    /// Records handed to readers.
    pub records_delivered: u64,
    /// Bytes of batches handed to readers.
    pub bytes_delivered: u64,
    /// Reads waiting now.
    pub polls_waiting: u64,
    /// Bytes accepted and not yet acknowledged, now.
    pub bytes_in_flight: u64,
    /// Commits acknowledged.
    pub commits: u64,
    /// Questions that went to other nodes, for what they lead.
    pub calls_sent: u64,
    /// Of them, those without an answer.
    pub calls_failed: u64,
    /// Questions of other nodes that were answered.
    pub calls_answered: u64,
    /// Bytes of messages of gossiped topics that came from other nodes.
    #[serde(default)]
    pub bytes_copied: u64,
    /// The same that were here already: they came in vain.
    #[serde(default)]
    pub bytes_copied_again: u64,
}
