//! One topic and its partitions.

pub mod clock;
pub mod duplicates;
pub mod gossiped;
pub mod key_watches;
pub mod lookup;
pub mod missing;
pub mod mode;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use broker_api::error::{FetchError, Outage};
use broker_api::settings::effective;
use broker_api::{
    EffectiveSettings, PartitionOutage, TimestampRules, TopicDescription, TopicSettings,
};
use catalog::ReplicationSettings;
use model::{Instant, NodeId, PartitionId, PartitionIndex, Timestamp, TopicId, TopicName};
use parking_lot::RwLock;
use wire::RoundRobinPartitioner;

pub use self::gossiped::GossipTopic;
use self::key_watches::KeyWatches;
use self::mode::ModeState;
use crate::node::counts::TopicCounts;
use crate::partition::Partition;
use crate::partition::list::Partitions;
use crate::replica::Replica;
use crate::waiters::Waiters;

/// A topic that is open on this node. References to it may outlive its deletion.
pub struct Topic {
    pub id: TopicId,
    pub name: TopicName,
    pub created: Timestamp,
    /// The time at which this node opened the topic.
    pub opened: tokio::time::Instant,
    /// False if the broker never changes the headers of this topic's records, as it does to name their publisher. A
    /// publish then need not consult the catalog.
    pub may_stamp: bool,
    pub partitions: Partitions,
    kind: ModeState,
    me: NodeId,
    pub waiters: Arc<Waiters>,
    config: Config,
    pub state: TopicState,
}

#[derive(Debug, Default)]
pub struct TopicState {
    deleted: AtomicBool,
    /// True once a successor has taken over the name, so that this topic accepts no new records.
    pub closed: Arc<AtomicBool>,
    /// True once this superseded topic is known to have no open transaction.
    pub is_decided: AtomicBool,
    /// The size at which a partition starts to refuse publishes, instead of deleting old records.
    pub bytes_max: Arc<AtomicU64>,
    /// True once publishes no longer wait for the topic's predecessor to close, because it has closed or the wait has
    /// timed out.
    is_open: AtomicBool,
    pub counts: Arc<TopicCounts>,
    pub key_watches: Arc<KeyWatches>,
    /// Counts publishes, to spread keyless records over the partitions.
    publishes: AtomicU64,
    /// Counts reads, to vary the partition that is read first.
    reads: AtomicU64,
}

#[derive(Debug)]
struct Config {
    agreed: RwLock<Arc<catalog::Topic>>,
    copies: RwLock<ReplicationSettings>,
    timestamps: RwLock<TimestampRules>,
    /// The topic's earlier partition counts, from before partitions were added in place. Each comes with the time at
    /// which this node saw the count change.
    former_counts: RwLock<Vec<(u32, Instant)>>,
    /// The node's defaults for unset settings.
    defaults: TopicSettings,
}

impl Topic {
    pub fn new(
        agreed: Arc<catalog::Topic>,
        name: TopicName,
        kind: ModeState,
        me: NodeId,
        defaults: TopicSettings,
        waiters: Arc<Waiters>,
    ) -> Self {
        let closed = Arc::new(AtomicBool::new(agreed.name.is_predecessor()));
        let states = (0..).map(PartitionIndex).zip(&agreed.partitions);
        let partitions = states.map(|(index, state)| {
            let partition = Partition::new(index, state);
            partition.agree(state, me, Instant::ZERO);
            partition
        });

        let counts = Arc::<TopicCounts>::default();
        counts.name.get_or_init(|| name.clone());

        Self {
            id: agreed.id,
            name,
            created: agreed.created,
            opened: tokio::time::Instant::now(),
            may_stamp: true,
            partitions: partitions.collect(),
            kind,
            me,
            waiters,
            config: Config {
                agreed: RwLock::new(agreed),
                copies: RwLock::default(),
                timestamps: RwLock::default(),
                former_counts: RwLock::default(),
                defaults,
            },
            state: TopicState {
                closed,
                counts,
                bytes_max: Arc::new(u64::MAX.into()),
                ..TopicState::default()
            },
        }
    }

    pub const fn partition_id(&self, index: PartitionIndex) -> PartitionId {
        PartitionId {
            topic: self.id,
            index,
        }
    }

    pub fn partition(&self, index: PartitionIndex) -> Option<&Partition> {
        self.partitions.get(usize::try_from(index.0).ok()?)
    }

    pub fn led(&self, index: PartitionIndex) -> Option<Arc<Replica>> {
        self.partition(index)?.led()
    }

    pub fn complete_replica(&self, index: PartitionIndex) -> Option<Arc<Replica>> {
        self.partition(index)?.complete_replica()
    }

    pub fn in_sync_replica(&self, index: PartitionIndex) -> Option<Arc<Replica>> {
        self.partition(index)?.in_sync_replica()
    }

    pub fn replica(&self, index: PartitionIndex) -> Option<Arc<Replica>> {
        self.partition(index)?.replica()
    }

    pub fn replicas(&self) -> impl Iterator<Item = Arc<Replica>> {
        self.partitions.iter().filter_map(Partition::replica)
    }

    pub fn indexes(&self) -> impl Iterator<Item = PartitionIndex> {
        (0..self.partition_count()).map(PartitionIndex)
    }

    pub fn partition_count(&self) -> u32 {
        self.partitions.len() as u32
    }

    pub fn agreed(&self) -> Arc<catalog::Topic> {
        Arc::clone(&self.config.agreed.read())
    }

    /// Applies a new catalog entry, and wakes the readers, whose partitions may have moved.
    pub fn agree(
        &self,
        agreed: Arc<catalog::Topic>,
        copies: ReplicationSettings,
        me: NodeId,
        now: Instant,
    ) {
        let before = std::mem::replace(&mut *self.config.copies.write(), copies);
        if before.in_sync_min != copies.in_sync_min {
            self.replicas()
                .for_each(|it| it.require(self.in_sync_min()));
        }
        for (partition, state) in self.partitions.iter().zip(&agreed.partitions) {
            partition.agree(state, me, now);
        }
        self.add_partitions(&agreed, now);
        *self.config.agreed.write() = agreed;
        self.waiters.notify_all();
    }

    /// Adds the partitions that the catalog has appended to a topic in leader mode.
    fn add_partitions(&self, agreed: &catalog::Topic, now: Instant) {
        let Some(placeholder) = agreed.partitions.get(self.partitions.len()) else {
            return;
        };
        let former = (self.partition_count(), now);
        self.config.former_counts.write().push(former);

        let make = |index| Partition::new(index, placeholder);
        self.partitions
            .extend_to(agreed.partitions.len(), &make, |partition| {
                if let Some(state) = agreed.partition(partition.index) {
                    partition.agree(state, self.me, now);
                }
            });
    }

    /// Returns the earlier, smaller partition counts that this node has seen within `period` before `now`.
    pub fn former_counts(&self, now: Instant, period: Duration) -> Vec<u32> {
        let counts = self.config.former_counts.read();
        let recent = counts.iter().filter(|(_, at)| now.since(*at) < period);
        recent.map(|(count, _)| *count).collect()
    }

    pub fn copies(&self) -> ReplicationSettings {
        *self.config.copies.read()
    }

    pub fn timestamp_rules(&self) -> TimestampRules {
        *self.config.timestamps.read()
    }

    pub fn set_timestamp_rules(&self, rules: TimestampRules) {
        *self.config.timestamps.write() = rules;
    }

    /// Selects how the size limit is enforced: by refusing publishes if `is_on` is set, and otherwise by retention.
    pub fn set_deletes_consumed(&self, is_on: bool) {
        let limit = self.effective().retention_bytes.filter(|_| is_on);
        self.state
            .bytes_max
            .store(limit.unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    pub fn effective(&self) -> EffectiveSettings {
        effective(&self.config.agreed.read().settings, &self.config.defaults)
    }

    pub fn is_deleted(&self) -> bool {
        self.state.deleted.load(Ordering::SeqCst)
    }

    /// Returns true if this node holds a replica of any partition that has more than one replica.
    pub fn is_replicated(&self) -> bool {
        let agreed = self.config.agreed.read();
        let mut states = agreed.partitions.iter();
        states.any(|state| state.replicas.len() > 1 && state.is_held_by(self.me))
    }

    /// Returns true if this node leads a partition that has followers.
    pub fn leads_followers(&self) -> bool {
        let agreed = self.config.agreed.read();
        let mut states = agreed.partitions.iter();
        states.any(|state| state.replicas.len() > 1 && state.is_led_by(self.me))
    }

    /// Returns true if clients can find the topic by its name.
    pub fn is_listed(&self) -> bool {
        !self.name.is_internal() && !self.is_closed()
    }

    /// Returns true once this topic's logs accept no more records.
    pub fn is_closed(&self) -> bool {
        self.state.closed.load(Ordering::SeqCst)
    }

    pub fn is_open(&self) -> bool {
        self.state.is_open.load(Ordering::Relaxed)
    }

    pub fn open(&self) {
        self.state.is_open.store(true, Ordering::Relaxed);
    }

    pub fn delete(&self) {
        self.state.deleted.store(true, Ordering::SeqCst);
        self.replicas().for_each(|replica| replica.abandon());
        self.waiters.notify_all();
    }

    /// Returns the partitioner for the keyless records of the next publish.
    pub fn spread(&self) -> RoundRobinPartitioner {
        let first = self.state.publishes.fetch_add(1, Ordering::Relaxed);
        RoundRobinPartitioner::new(self.partition_count(), first)
    }

    /// Returns the index, below `of`, of the partition to read first. It is not a plain round robin, because two
    /// readers that take turns would then each start with the same partitions every time.
    pub fn first_to_read(&self, of: usize) -> usize {
        let count = self.state.reads.fetch_add(1, Ordering::Relaxed);
        // One read may call this several times, so the hash must be uniform for any stride of the counter.
        (model::mix(count) % of.max(1) as u64) as usize
    }

    pub fn describe(&self) -> TopicDescription {
        let agreed = self.agreed();
        TopicDescription {
            name: self.name.clone(),
            id: self.id,
            mode: agreed.mode,
            created: self.created,
            effective: effective(&agreed.settings, &self.config.defaults),
            settings: agreed.settings.clone(),
            copies: self.copies(),
            homes: 0,
            is_compacted: false,
            is_signed: false,
            deletes_consumed: false,
            stamps_publisher: false,
            mqtt_filter: None,
            partitions: self.known_partitions().map(Partition::describe).collect(),
            predecessors: Vec::new(),
            publishers: Vec::new(),
            health: None,
        }
    }

    pub fn unavailable(
        &self,
        partition: PartitionIndex,
        reason: &dyn fmt::Display,
    ) -> PartitionOutage {
        let known = self.partition(partition);
        PartitionOutage {
            partition,
            node: known.and_then(|partition| partition.agreed().leader),
            reason: reason.to_string(),
        }
    }
}

impl fmt::Debug for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Topic({} {})", self.name, self.id)
    }
}

pub fn partition_in(topic: &Topic, index: PartitionIndex) -> Result<&Partition, FetchError> {
    topic.partition(index).ok_or_else(|| FetchError::Partition {
        topic: topic.name.to_string(),
        partition: index,
    })
}

/// Returns a partition's local replica, or an error if this node does not lead it.
pub fn led_locally(topic: &Topic, index: PartitionIndex) -> Result<Arc<Replica>, FetchError> {
    let partition = partition_in(topic, index)?;
    partition.led().ok_or_else(|| led_elsewhere(topic, index))
}

/// Returns a partition's local replica if it can serve reads by itself. Fails if the read must go to the leader on
/// another node.
pub fn complete_locally(topic: &Topic, index: PartitionIndex) -> Result<Arc<Replica>, FetchError> {
    let partition = partition_in(topic, index)?;
    partition
        .complete_replica()
        .ok_or_else(|| led_elsewhere(topic, index))
}

pub(crate) fn led_elsewhere(topic: &Topic, index: PartitionIndex) -> FetchError {
    let leader = topic.partition(index).and_then(|it| it.agreed().leader);
    FetchError::LeaderUnavailable(Outage::LedElsewhere {
        topic: Box::new(topic.name.clone()),
        partition: index,
        leader,
    })
}
