//! The request and response types of the broker's API.

mod access;
mod browse;
mod chain;
mod classic;
mod collections;
mod configuration;
mod diagnosis;
pub mod environment;
pub mod error;
mod failed_copies;
mod groups;
mod health;
mod ids;
mod lists;
mod multi_topic;
mod node_set;
mod preview;
mod progress;
mod queues;
mod read;
mod routes;
mod scheduled;
mod search;
pub mod settings;
mod share;
mod share_groups;
mod stats;
mod timestamps;
mod totals;
mod transactions;

use std::time::Duration;

pub use catalog::{ReplicationChanges, ReplicationSettings, TopicChanges, TopicSettings};
use memory::MemoryPlan;
pub use model::Delivered;
use model::{
    ClusterId, LeaderEpoch, Mode, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId,
    Record, Timestamp, TopicId, TopicName,
};
pub use replica::Lag;
pub use wire::cursor::{FOLLOWED_PARTITIONS_MAX, FOLLOWED_TOPICS_MAX, IdPrefix, Origin};
pub use wire::cursor::{MultiCursor, MultiCursorError};

pub use self::access::*;
pub use self::browse::{Browse, Browsed, BrowsedRecord, truncated_copy};
pub use self::chain::*;
pub use self::classic::*;
pub use self::collections::{map_of, set_of, sort_by};
pub use self::configuration::*;
pub use self::diagnosis::{Finding, GroupReport};
pub use self::failed_copies::{CopySource, FAILURE_PREFIX, FailedCopies, failure_fact};
pub use self::groups::*;
pub use self::health::{Condition, EdgeReport, NodeHealth, RepairStats, headroom_of};
pub use self::ids::{
    GENERATED_ID_PREFIX, ID_HEADER, ID_WINDOW, check_id, has_id, id_of, is_generated_id, is_id,
    set_id,
};
pub use self::lists::*;
pub use self::multi_topic::*;
pub use self::node_set::NodeSet;
pub use self::preview::Deletion;
pub use self::progress::*;
pub use self::queues::*;
pub use self::read::*;
pub use self::routes::*;
pub use self::scheduled::*;
pub use self::search::{Search, SearchFields};
pub use self::settings::check_settings;
pub use self::share::ReadAllowance;
pub use self::share_groups::*;
pub use self::stats::*;
pub use self::timestamps::*;
pub use self::totals::{Emptied, Predecessor, Totals};
pub use self::transactions::*;
use crate::error::{InvalidSetting, PublishError, TopicError};

#[derive(Debug, Clone)]
pub struct BrokerOptions {
    pub node_name: Option<String>,
    /// True if this broker supplies the names for `with_node_names`. At most one in a process may.
    pub names_nodes_in_messages: bool,
    pub auto_create_topics: bool,
    pub default_partitions: u32,
    /// The default replication factor, capped by the number of nodes.
    pub default_copies: u16,
    pub default_mode: Mode,
    /// The time that a partition's ISR must be stable before leadership returns to its preferred leader.
    pub preferred_leader_delay: Duration,
    /// The retention of the committed offsets of an empty group.
    pub commit_retention: Duration,
    pub retention_interval: Duration,
    /// The time that the first rebalance of a group waits for more members.
    pub initial_rebalance_delay: Duration,
    /// The time for which a node must be down before its replicas are rebuilt on other nodes.
    pub rebuild_after: Duration,
    /// The bytes per second at which this node copies such replicas.
    pub rebuild_rate: u64,
    /// The bytes per second at which this node checks its stored records; 0 turns that off.
    pub scrub_rate: u64,
    /// The defaults for settings that a topic leaves unset. A change at restart also affects existing topics. To opt
    /// out of a default retention, a topic sets [`UNLIMITED`].
    pub topic_defaults: TopicSettings,
    pub memory: MemoryPlan,
}

/// The defaults of `hark serve`, on a machine with ample memory.
impl Default for BrokerOptions {
    fn default() -> Self {
        Self {
            node_name: None,
            names_nodes_in_messages: false,
            auto_create_topics: true,
            default_partitions: 1,
            default_copies: 3,
            default_mode: Mode::Leader,
            preferred_leader_delay: Duration::from_secs(10),
            commit_retention: model::limits::COMMIT_RETENTION_DEFAULT,
            retention_interval: Duration::from_secs(30),
            initial_rebalance_delay: Duration::from_millis(200),
            rebuild_after: Duration::from_secs(15 * 60),
            rebuild_rate: 50 << 20,
            scrub_rate: 4 << 20,
            topic_defaults: TopicSettings::default(),
            memory: MemoryPlan::default(),
        }
    }
}

/// A topic's own settings, merged with the node's defaults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EffectiveSettings {
    /// `None` means unlimited.
    pub retention: Option<Duration>,
    /// The size limit of each partition; `None` means unlimited.
    pub retention_bytes: Option<u64>,
    pub segment_bytes: u64,
    pub max_message_bytes: usize,
}

#[derive(Debug, Clone)]
pub struct NewTopic {
    pub name: TopicName,
    /// `None` uses the node's default.
    pub partitions: Option<u32>,
    /// `None` uses the node's default.
    pub replication_factor: Option<u16>,
    pub mode: Mode,
    /// The minimum ISR size for acknowledging a record; `None` means half of the replicas, rounded up.
    pub in_sync_min: Option<u16>,
    pub settings: TopicSettings,
    pub kind: TopicKind,
    /// True to delete records once all groups and queues have finished them, and no earlier.
    pub deletes_consumed: bool,
}

/// A request to change a topic. Fields that are `None` or default stay unchanged.
#[derive(Debug, Clone, Default)]
pub struct Reconfiguration {
    pub partitions: Option<u32>,
    pub copies: ReplicationChanges,
    pub is_compacted: Option<bool>,
    pub deletes_consumed: Option<bool>,
    pub settings: TopicChanges,
}

/// The processing of a topic's batches. A topic cannot be both compacted and signed, because compaction rewrites
/// batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicKind {
    Plain,
    /// Retains only the newest record of each key.
    Compacted,
    /// The origin node signs each batch, so that relaying nodes cannot alter it. For gossip topics only.
    Signed,
}

impl TopicKind {
    pub const fn of(is_compacted: bool, is_signed: bool) -> Result<Self, TopicError> {
        match (is_compacted, is_signed) {
            (true, true) => Err(TopicError::Setting(InvalidSetting::SignedAndCompacted)),
            (true, false) => Ok(Self::Compacted),
            (false, true) => Ok(Self::Signed),
            (false, false) => Ok(Self::Plain),
        }
    }
}

impl NewTopic {
    pub fn named(name: TopicName) -> Self {
        Self {
            name,
            partitions: None,
            replication_factor: None,
            mode: Mode::Leader,
            in_sync_min: None,
            settings: TopicSettings::default(),
            kind: TopicKind::Plain,
            deletes_consumed: false,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicDescription {
    pub name: TopicName,
    pub id: TopicId,
    pub mode: Mode,
    /// The original creation time, unaffected by changes of mode or partition count.
    pub created: Timestamp,
    /// The explicitly configured settings.
    pub settings: TopicSettings,
    pub effective: EffectiveSettings,
    /// The explicitly configured replication settings.
    pub copies: ReplicationSettings,
    pub is_compacted: bool,
    /// Applies only while the topic is in gossip mode.
    pub is_signed: bool,
    pub deletes_consumed: bool,
    /// The number of replicas that the settings ask for, capped by the nodes that can hold one. In gossip mode these are
    /// the assigned replicas, which store the topic even without a subscription.
    pub homes: usize,
    pub partitions: Vec<PartitionDescription>,
    /// The topic's predecessors, oldest first. Filled in only if the other nodes were queried.
    pub predecessors: Vec<Predecessor>,
    /// Recent publishers, most recent first. Filled in only if the other nodes were queried.
    pub publishers: Vec<Publisher>,
    /// Filled in only if the other nodes were queried, although it is judged locally.
    pub health: Option<TopicHealth>,
}

impl TopicDescription {
    /// Returns the replication factor. Partitions have more or fewer replicas until they have been moved.
    pub fn replication_factor(&self) -> u16 {
        u16::try_from(self.homes).unwrap_or(u16::MAX)
    }

    /// Returns the minimum ISR size. `None` for a gossip topic, where each publisher chooses its durability.
    pub fn effective_in_sync_min(&self) -> Option<u16> {
        let half = || self.replication_factor().div_ceil(2);
        (self.mode == Mode::Leader).then(|| self.copies.in_sync_min.unwrap_or_else(half))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionDescription {
    pub index: PartitionIndex,
    pub leader: Option<NodeId>,
    pub leader_epoch: LeaderEpoch,
    /// The first replica is the preferred leader.
    pub replicas: Vec<NodeId>,
    /// The in-sync replicas, which have every acknowledged record.
    pub isr: Vec<NodeId>,
    /// The lag of each follower. Empty unless the leader was queried and responded.
    pub lags: Vec<Lag>,
    /// A human-readable note on replication problems or reassignments in progress.
    pub note: Option<String>,
    /// The leader's log bounds; `None` if a remote leader was not queried or did not respond.
    pub held: Option<Extent>,
    /// The reason why the query of the leader failed.
    pub silence: Option<String>,
    /// The number of offsets within the bounds that have no record.
    pub skipped: u64,
}

impl PartitionDescription {
    pub fn records(&self) -> Option<u64> {
        let held = self.held?;
        Some(held.end.since(held.start).saturating_sub(self.skipped))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    /// The first retained offset.
    pub start: Offset,
    /// One past the last durable record.
    pub end: Offset,
    /// The size on disk; approximate if records are sealed.
    pub bytes: u64,
}

#[derive(Debug, Clone)]
pub struct Publish {
    pub topic: TopicName,
    /// The partition for all records. With `None`, records are partitioned by key, and keyless ones by their
    /// [id](ID_HEADER) or else by the sticky partitioner.
    pub partition: Option<PartitionIndex>,
    pub records: Vec<Record>,
}

impl Publish {
    pub fn new(topic: &TopicName, records: Vec<Record>) -> Self {
        Self {
            topic: topic.clone(),
            partition: None,
            records,
        }
    }

    #[must_use]
    pub const fn to(mut self, partition: PartitionIndex) -> Self {
        self.partition = Some(partition);
        self
    }
}

/// The durability that a publish waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Acks {
    /// Returns once the records are accepted, before their outcome is known. There are no receipts.
    None,
    /// Waits for the leader's disk. A failover may lose the records.
    Leader,
    /// Waits for the disks of all in-sync replicas; in a gossip topic, of all live nodes.
    All,
    /// The topic's default: the receiving node's disk in a gossip topic, otherwise `All`.
    #[default]
    Usual,
    /// Waits for this many disks. For gossip topics only.
    Copies(u16),
}

impl std::str::FromStr for Acks {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Ok(match name {
            "0" => Self::None,
            "1" | "local" => Self::Leader,
            "all" | "-1" => Self::All,
            _ => {
                let count = name.strip_prefix("copies=").and_then(|it| it.parse().ok());
                let count = count.filter(|count| *count > 0);
                Self::Copies(count.ok_or("acks is 'all', 'local', 'copies=N', 1 or 0")?)
            }
        })
    }
}

/// The acknowledgement of one record of a [`Publish`], or of one batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    pub mode: Mode,
    pub partition: PartitionIndex,
    /// For a batch, the offset of its first record.
    pub offset: Offset,
    /// The leader epoch in which the record was accepted.
    pub leader_epoch: LeaderEpoch,
    /// The number of disks that have the record.
    pub copies: u16,
    /// The nodes of those disks. Empty if a node of an earlier release accepted the record.
    pub nodes: NodeSet,
    pub timestamp: Timestamp,
    /// True for a retry that was recognised by its message id or its producer's sequence number, and not stored again.
    pub duplicate: bool,
}

impl Receipt {
    /// Records that these nodes have the record on disk too.
    pub fn add_nodes(&mut self, nodes: &NodeSet) {
        if !nodes.is_empty() {
            self.nodes = self.nodes.union(nodes);
            self.copies = self.nodes.copies();
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    /// In the order of the records; empty with [`Acks::None`].
    pub receipts: Vec<Option<Receipt>>,
    /// The reason why some records have no receipt. It is [`PublishError::IdReused`] only if that applies to all of them.
    pub refusal: Option<PublishError>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerGrant {
    /// Unique in the cluster, and never reused.
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

#[derive(Debug, Clone)]
pub struct NodeStatus {
    pub node: NodeId,
    /// `None` until the node belongs to a cluster.
    pub cluster: Option<ClusterId>,
    pub store: StoreStatus,
    pub started: Timestamp,
    pub uptime: Duration,
    pub topics: usize,
    pub partitions: PartitionCounts,
    pub groups: usize,
    /// The step that this boot's registration waits for, phrased to follow "waiting for …". `None` once registered.
    pub waits_for: Option<String>,
    /// The topics that the node subscribes to, sorted by name.
    pub subscriptions: Vec<TopicName>,
    /// The entries of `subscriptions` that are listed only because a client has read them here recently.
    pub recent_reads: Vec<TopicName>,
    /// The gossip messages that this node has accepted, and that no other node has yet.
    pub unsent_messages: u64,
    /// The number of such messages that were deleted since the node started.
    pub discarded_messages: u64,
    /// Nodes with wrong clocks, and their skew in milliseconds: positive if ahead of the other nodes.
    pub clocks_off: Vec<(NodeId, i64)>,
}

/// A client that has recently published to a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publisher {
    /// The client's IP address.
    pub client: String,
    pub agent: Option<String>,
    pub producer: Option<u64>,
    /// The time since the client's last message.
    pub silent: Duration,
    /// The number of messages received from the client since the receiving nodes started.
    pub records: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSubscribers {
    pub topic: TopicName,
    /// `None` if the topic does not exist yet.
    pub mode: Option<Mode>,
    /// The nodes that subscribe, explicitly or because a client reads the topic there.
    pub nodes: Vec<NodeId>,
    /// The entries of `nodes` that are listed only because a client has read the topic there recently.
    pub readers: Vec<NodeId>,
    /// The assigned replicas, which store the topic even without a subscription.
    pub homes: Vec<NodeId>,
}

#[derive(Debug, Clone)]
pub struct StoreStatus {
    /// The id of the data directory, as 32 hexadecimal digits.
    pub id: String,
    /// `log` or `sqlite`.
    pub engine: &'static str,
    pub health: seglog::Health,
    pub condition: Condition,
}

/// Counts of the partitions of user topics in the whole cluster.
#[derive(Debug, Clone, Copy)]
pub struct PartitionCounts {
    pub all: usize,
    /// Partitions that this node leads.
    pub led: usize,
    pub lacking: usize,
    /// Partitions that cannot be read or written, because their leader is down.
    pub unavailable: usize,
}

/// Counters since the broker started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Acknowledged records.
    pub published: Traffic,
    /// Appends refused or failed.
    pub publishes_failed: u64,
    pub delivered: Traffic,
    /// A gauge of reads that are waiting for records.
    pub polls_waiting: u64,
    /// A gauge of bytes that are accepted but not yet acknowledged.
    pub bytes_in_flight: u64,
    pub commits: u64,
    pub logins_failed: u64,
    pub calls: RpcCounters,
    /// Bytes of gossip batches received from other nodes.
    pub bytes_copied: u64,
    /// Bytes of received gossip batches that this node already had.
    pub bytes_copied_again: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    pub records: u64,
    pub bytes: u64,
}

/// Counts of calls between this broker and other brokers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RpcCounters {
    pub sent: u64,
    /// Sent calls that got no response.
    pub failed: u64,
    pub answered: u64,
}
