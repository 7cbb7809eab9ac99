//! The nouns of the API: what is asked, and what is answered.

mod access;
mod groups;
mod health;
mod read;
pub(crate) mod settings;
mod share;
mod totals;

use std::time::Duration;

use memory::Plan;
use model::{
    ClusterId, LeaderEpoch, Mode, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId,
    Record, Timestamp, TopicId, TopicName,
};

pub use catalog::{CopyChanges, CopySettings, TopicChanges, TopicSettings};
pub use model::Delivered;
pub use replica::Lag;

pub use self::access::*;
pub use self::groups::*;
pub use self::health::{Condition, NodeHealth};
pub use self::read::*;
pub use self::settings::check_settings;
pub use self::share::Share;
pub use self::totals::{Predecessor, Totals};
use crate::error::{InvalidSetting, PublishError, TopicError};

/// What a broker is told at its start.
#[derive(Debug, Clone)]
pub struct BrokerOptions {
    /// The name under which the cluster lists this node.
    pub node_name: Option<String>,
    /// Whether a publish to an unknown topic makes it.
    pub auto_create_topics: bool,
    /// Partitions of a new topic, unless set.
    pub default_partitions: u32,
    /// Copies of each partition of a topic that does not say, as far as there are nodes for them.
    pub default_copies: u16,
    /// The mode of a new topic, unless set.
    pub default_mode: Mode,
    /// How long the copies of a partition must be steady before its home leads it again.
    pub home_patience: Duration,
    /// How long commits of an empty group are kept.
    pub commit_retention: Duration,
    /// How often retention runs.
    pub retention_interval: Duration,
    /// How long the first members of a group wait for each other.
    pub initial_rebalance_delay: Duration,
    /// What holds for topics that set nothing themselves. May differ from start to start: topics that
    /// are there already follow. A topic that is to keep its records permanently on a node that does
    /// not says so with a very long time.
    pub topic_defaults: TopicSettings,
    /// What its parts may take.
    pub memory: Plan,
}

/// The settings that hold for a topic: its own, and defaults where it has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EffectiveSettings {
    /// How long records are kept; `None` without a limit.
    pub retention: Option<Duration>,
    /// How many bytes each partition keeps; `None` without end.
    pub retention_bytes: Option<u64>,
    /// Size of a segment file.
    pub segment_bytes: u64,
    /// Largest batch taken.
    pub max_message_bytes: usize,
}

/// A topic to make.
#[derive(Debug, Clone)]
pub struct NewTopic {
    /// Its name.
    pub name: TopicName,
    /// How many partitions; `None` for the node's default.
    pub partitions: Option<u32>,
    /// How many copies of each partition; `None` for as many as the node gives to topics that do not say.
    pub replication_factor: Option<u16>,
    /// Its mode.
    pub mode: Mode,
    /// How many copies must be in sync before a record is acknowledged; `None` for half of them.
    pub in_sync_min: Option<u16>,
    /// Settings.
    pub settings: TopicSettings,
    /// Whether it is compacted or signed.
    pub kind: TopicKind,
}

/// Everything that one request may change of a topic. What is `None` or default stays.
#[derive(Debug, Clone, Default)]
pub struct Reconfiguration {
    /// The number of partitions.
    pub partitions: Option<u32>,
    /// The copies.
    pub copies: CopyChanges,
    /// Whether only the newest record of each key is kept.
    pub is_compacted: Option<bool>,
    /// The settings.
    pub settings: TopicChanges,
}

/// How a topic treats its batches. It cannot be both compacted and signed: a compacted batch has no signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicKind {
    /// It keeps them as they come.
    Plain,
    /// It keeps only the newest record of each key.
    Compacted,
    /// The publishing node signs them, so that no other node can change them. For gossiped topics only.
    Signed,
}

impl TopicKind {
    /// The kind with these properties.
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
    /// A plain topic in leader mode, with the node's defaults.
    pub fn named(name: TopicName) -> Self {
        Self {
            name,
            partitions: None,
            replication_factor: None,
            mode: Mode::Leader,
            in_sync_min: None,
            settings: TopicSettings::default(),
            kind: TopicKind::Plain,
        }
    }
}

/// A topic as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicDescription {
    /// Its name.
    pub name: TopicName,
    /// Its identity.
    pub id: TopicId,
    /// Its promise.
    pub mode: Mode,
    /// The creation time, from before any change of its mode or partitions.
    pub created: Timestamp,
    /// Its settings as given.
    pub settings: TopicSettings,
    /// Its settings as they hold.
    pub effective: EffectiveSettings,
    /// What is set for its copies.
    pub copies: CopySettings,
    /// Whether it keeps only the newest record of each key.
    pub is_compacted: bool,
    /// Whether its batches are signed while it is gossiped.
    pub is_signed: bool,
    /// Of a gossiped topic: how many nodes keep it in any case.
    pub homes: usize,
    /// Its partitions, by index.
    pub partitions: Vec<PartitionDescription>,
    /// Its parts from before changes of mode or partitions, oldest first, if the other nodes were asked.
    pub predecessors: Vec<Predecessor>,
    /// Who has published to it lately, if the other nodes were asked; the last one first.
    pub publishers: Vec<Publisher>,
}

impl TopicDescription {
    /// How many copies its partitions have; some may still get theirs.
    #[must_use]
    pub fn replication_factor(&self) -> u16 {
        let placed = self.partitions.iter().map(|it| it.replicas.len()).max();
        let copies = match self.mode {
            Mode::Leader => placed.unwrap_or(1),
            Mode::Gossip => self.homes,
        };
        u16::try_from(copies).unwrap_or(u16::MAX)
    }

    /// How many copies must be in sync. Publishers to a gossiped topic choose for themselves.
    #[must_use]
    pub fn effective_in_sync_min(&self) -> Option<u16> {
        let half = || self.replication_factor().div_ceil(2);
        (self.mode == Mode::Leader).then(|| self.copies.in_sync_min.unwrap_or_else(half))
    }
}

/// A partition as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionDescription {
    /// Its number.
    pub index: PartitionIndex,
    /// Who takes appends, if anybody may.
    pub leader: Option<NodeId>,
    /// Its leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// Who keeps copies; the first is its home.
    pub replicas: Vec<NodeId>,
    /// Who is known to have everything that was acknowledged.
    pub isr: Vec<NodeId>,
    /// How far the other copies are behind, if the leader was asked and has answered.
    pub lags: Vec<Lag>,
    /// What is wrong or under way with its copies, for people.
    pub note: Option<String>,
    /// What its leader holds; `None` when that is another node which was not asked, or does not
    /// answer.
    pub held: Option<Extent>,
    /// Why its leader, which was asked, has not said what it holds.
    pub silence: Option<String>,
    /// How many of its offsets hold no record.
    pub left_out: u64,
}

impl PartitionDescription {
    /// How many records it holds, if that is known.
    #[must_use]
    pub fn records(&self) -> Option<u64> {
        let held = self.held?;
        Some(held.end.since(held.start).saturating_sub(self.left_out))
    }
}

/// What a partition holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    /// First offset kept.
    pub start: Offset,
    /// One past the last durable record.
    pub end: Offset,
    /// Bytes on disk; nearly, when records are sealed.
    pub bytes: u64,
}

/// Records to publish.
#[derive(Debug, Clone)]
pub struct Publish {
    /// Where.
    pub topic: TopicName,
    /// Which partition for all of them; `None`: by key, or sticky for those without.
    pub partition: Option<PartitionIndex>,
    /// What, in order.
    pub records: Vec<Record>,
}

impl Publish {
    /// Records whose partitions the broker chooses.
    pub fn new(topic: &TopicName, records: Vec<Record>) -> Self {
        Self {
            topic: topic.clone(),
            partition: None,
            records,
        }
    }

    /// Sends all of them to one partition.
    #[must_use]
    pub const fn to(mut self, partition: PartitionIndex) -> Self {
        self.partition = Some(partition);
        self
    }
}

/// When a publish is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Acks {
    /// Once it was taken, and before anything is known of its outcome. There are no receipts.
    None,
    /// Once it is on the leader's disk. A failover may lose it.
    Leader,
    /// Once it is on the disks of all copies in sync; of a gossiped topic, of all nodes that are up.
    All,
    /// As the topic promises: of a gossiped one once it is on the disk of the node that takes it, else as `All`.
    #[default]
    Usual,
    /// Once it is on this many disks. For gossiped topics only.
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

/// What an acknowledgement says. One per record (of [`Publish`]) or per batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receipt {
    /// The topic's promise.
    pub mode: Mode,
    /// Where the record went.
    pub partition: PartitionIndex,
    /// Its offset (of a batch: its first record's).
    pub offset: Offset,
    /// The leader epoch under which it was accepted.
    pub leader_epoch: LeaderEpoch,
    /// On how many disks it is.
    pub copies: u16,
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// Whether it was there already: a retry recognised by producer and sequence.
    pub duplicate: bool,
}

/// What became of each record of a [`Publish`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    /// In the order of the records; empty with [`Acks::None`].
    pub receipts: Vec<Option<Receipt>>,
    /// Why some have no receipt.
    pub refusal: Option<PublishError>,
}

/// An idempotent producer's identity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerGrant {
    /// Never given out twice.
    pub id: ProducerId,
    /// Starts at 0.
    pub epoch: ProducerEpoch,
}

/// How the node is.
#[derive(Debug, Clone)]
pub struct NodeStatus {
    /// Its number in the cluster.
    pub node: NodeId,
    /// The cluster, once it has one.
    pub cluster: Option<ClusterId>,
    /// Its store.
    pub store: StoreStatus,
    /// Since when it runs.
    pub started: Timestamp,
    /// How long it has run.
    pub uptime: Duration,
    /// Topics that users made, in the whole cluster.
    pub topics: usize,
    /// Their partitions.
    pub partitions: PartitionCounts,
    /// Groups that this node coordinates.
    pub groups: usize,
    /// What has to come before the cluster has registered this start, as in "waiting for …"; none once it
    /// has. Until then the node is read from, and takes nothing.
    pub waits_for: Option<String>,
    /// The topics that the node is subscribed to, by name.
    pub subscriptions: Vec<TopicName>,
    /// Nodes whose clocks are wrong, and by how many milliseconds they are ahead of the others; negative if behind.
    pub clocks_off: Vec<(NodeId, i64)>,
}

/// Somebody who has published to a topic lately.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publisher {
    /// The address that the client has.
    pub client: String,
    /// What its program calls itself.
    pub agent: Option<String>,
    /// The number of the idempotent producer that it was last.
    pub producer: Option<u64>,
    /// How long ago its last message came.
    pub silent: Duration,
    /// Messages that came from it since the nodes that it speaks to have started.
    pub records: u64,
}

/// A topic and its subscribed nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSubscribers {
    /// Which topic.
    pub topic: TopicName,
    /// Its mode; `None` if it does not exist yet.
    pub mode: Option<Mode>,
    /// The nodes that are subscribed, by command or because it is read there.
    pub nodes: Vec<NodeId>,
    /// The nodes that keep it in any case.
    pub homes: Vec<NodeId>,
}

/// The store of a node.
#[derive(Debug, Clone)]
pub struct StoreStatus {
    /// Identity of the data directory, 32 hexadecimal digits.
    pub id: String,
    /// Which engine: `log` or `sqlite`.
    pub engine: &'static str,
    /// Whether it takes appends.
    pub health: seglog::Health,
}

/// The partitions of users' topics, in the whole cluster.
#[derive(Debug, Clone, Copy)]
pub struct PartitionCounts {
    /// How many there are.
    pub all: usize,
    /// Those that this node leads.
    pub led: usize,
    /// Those that lack copies in sync.
    pub lacking: usize,
    /// Those that can be neither read nor written, because their leader is down.
    pub unavailable: usize,
}

/// Counters since the start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// What was acknowledged.
    pub published: Traffic,
    /// Appends refused or failed.
    pub publishes_failed: u64,
    /// What was handed to readers.
    pub delivered: Traffic,
    /// Reads waiting for something to deliver, now.
    pub polls_waiting: u64,
    /// Bytes accepted and not yet acknowledged, now.
    pub bytes_in_flight: u64,
    /// Commits acknowledged.
    pub commits: u64,
    /// Logins that were refused.
    pub logins_failed: u64,
    /// Calls between the brokers of nodes.
    pub calls: Calls,
    /// Bytes of batches of gossiped topics that came from other nodes.
    pub bytes_copied: u64,
    /// The same that were here already.
    pub bytes_copied_again: u64,
}

/// An amount of records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// How many.
    pub records: u64,
    /// The bytes of their batches.
    pub bytes: u64,
}

/// Calls between this node's broker and others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Calls {
    /// To other nodes.
    pub sent: u64,
    /// Of those, the ones without an answer.
    pub failed: u64,
    /// From other nodes.
    pub answered: u64,
}
