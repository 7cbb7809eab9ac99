//! One topic and its partitions.

pub(crate) mod duplicates;
pub(crate) mod gossiped;
pub(crate) mod lookup;
pub(crate) mod mode;
pub(crate) mod replay;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use catalog::CopySettings;
use model::{Instant, NodeId, PartitionId, PartitionIndex, Timestamp, TopicId, TopicName};
use parking_lot::RwLock;
use wire::Spread;

pub(crate) use self::gossiped::GossipedTopic;
use self::mode::Kind;
use crate::api::settings::effective;
use crate::api::{EffectiveSettings, TopicDescription, TopicSettings};
use crate::error::{FetchError, Outage};
use crate::partition::Partition;
use crate::partition::list::Partitions;
use crate::replica::Replica;
use crate::waiters::Waiters;

/// A topic that exists, or existed until a moment ago.
pub(crate) struct Topic {
    pub(crate) id: TopicId,
    pub(crate) name: TopicName,
    pub(crate) created: Timestamp,
    pub(crate) partitions: Partitions,
    /// Fixed for its life.
    kind: Kind,
    me: NodeId,
    pub(crate) waiters: Arc<Waiters>,
    config: Config,
    pub(crate) state: State,
}

/// What changes without the catalog.
#[derive(Debug, Default)]
pub(crate) struct State {
    deleted: AtomicBool,
    /// Whether another topic has its name now, so that it takes nothing more.
    pub(crate) former: Arc<AtomicBool>,
    /// Whether the topic that had this name before takes nothing more.
    is_open: AtomicBool,
    /// Counts publishes, so that small ones are spread over the partitions.
    publishes: AtomicU64,
    /// Counts reads, so that no partition is always first.
    reads: AtomicU64,
}

/// What the catalog and the node set.
#[derive(Debug)]
struct Config {
    /// What the catalog says of it.
    agreed: RwLock<Arc<catalog::Topic>>,
    /// The same of its copies.
    copies: RwLock<CopySettings>,
    /// The node's, for what the topic does not set.
    defaults: TopicSettings,
}

impl Topic {
    /// A topic of which nothing is in this node's store yet.
    pub(crate) fn new(
        agreed: Arc<catalog::Topic>,
        name: TopicName,
        kind: Kind,
        me: NodeId,
        defaults: TopicSettings,
        waiters: Arc<Waiters>,
    ) -> Self {
        let former = Arc::new(AtomicBool::new(agreed.name.is_former()));
        let states = (0..).map(PartitionIndex).zip(&agreed.partitions);
        let partitions = states.map(|(index, state)| {
            let partition = Partition::new(index, state);
            partition.agree(state, me, Instant::ZERO);
            partition
        });
        Self {
            id: agreed.id,
            name,
            created: agreed.created,
            partitions: partitions.collect(),
            kind,
            me,
            waiters,
            config: Config {
                agreed: RwLock::new(agreed),
                copies: RwLock::default(),
                defaults,
            },
            state: State {
                former,
                ..State::default()
            },
        }
    }

    /// The identity of the partition of this number.
    pub(crate) const fn partition_id(&self, index: PartitionIndex) -> PartitionId {
        PartitionId {
            topic: self.id,
            index,
        }
    }

    /// The partition of this number, wherever it is.
    pub(crate) fn partition(&self, index: PartitionIndex) -> Option<&Partition> {
        self.partitions.get(usize::try_from(index.0).ok()?)
    }

    /// The partition of this number, if this node leads it.
    pub(crate) fn led(&self, index: PartitionIndex) -> Option<Arc<Replica>> {
        self.partition(index)?.led()
    }

    /// The partition of this number, if this node leads it or has a copy that is in sync.
    pub(crate) fn copy(&self, index: PartitionIndex) -> Option<Arc<Replica>> {
        self.partition(index)?.copy()
    }

    /// This node's replica of a partition, in sync or not.
    pub(crate) fn replica(&self, index: PartitionIndex) -> Option<Arc<Replica>> {
        self.partition(index)?.replica()
    }

    /// The replicas in this node's store.
    pub(crate) fn replicas(&self) -> impl Iterator<Item = Arc<Replica>> {
        self.partitions.iter().filter_map(Partition::replica)
    }

    /// Numbers of all partitions.
    pub(crate) fn indexes(&self) -> impl Iterator<Item = PartitionIndex> {
        (0..self.partition_count()).map(PartitionIndex)
    }

    pub(crate) fn partition_count(&self) -> u32 {
        // At most PARTITIONS_PER_TOPIC_MAX.
        self.partitions.len() as u32
    }

    /// What the catalog says of it.
    pub(crate) fn agreed(&self) -> Arc<catalog::Topic> {
        Arc::clone(&self.config.agreed.read())
    }

    /// Records what the catalog says now, and tells readers whose partitions have moved.
    pub(crate) fn agree(
        &self,
        agreed: Arc<catalog::Topic>,
        copies: CopySettings,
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
        *self.config.agreed.write() = agreed;
        self.waiters.notify_all();
    }

    /// What is set for its copies.
    pub(crate) fn copies(&self) -> CopySettings {
        *self.config.copies.read()
    }

    /// The settings that hold.
    pub(crate) fn effective(&self) -> EffectiveSettings {
        effective(&self.config.agreed.read().settings, &self.config.defaults)
    }

    /// Whether the topic is gone: readers that wait must stop.
    pub(crate) fn is_deleted(&self) -> bool {
        self.state.deleted.load(Ordering::SeqCst)
    }

    /// Whether both this node and others have copies of any of its partitions.
    pub(crate) fn is_copied(&self) -> bool {
        let agreed = self.config.agreed.read();
        let mut states = agreed.partitions.iter();
        states.any(|state| state.replicas.len() > 1 && state.is_held_by(self.me))
    }

    /// Whether this node leads a partition of which others have copies.
    pub(crate) fn leads_copies(&self) -> bool {
        let agreed = self.config.agreed.read();
        let mut states = agreed.partitions.iter();
        states.any(|state| state.replicas.len() > 1 && state.is_led_by(self.me))
    }

    /// Whether clients find it by its name.
    pub(crate) fn is_listed(&self) -> bool {
        !self.name.is_internal() && !self.is_former()
    }

    /// Whether another topic has its name now.
    pub(crate) fn is_former(&self) -> bool {
        self.state.former.load(Ordering::SeqCst)
    }

    /// Whether the topic that had this name before takes nothing more.
    pub(crate) fn is_open(&self) -> bool {
        self.state.is_open.load(Ordering::Relaxed)
    }

    /// It takes records from now on.
    pub(crate) fn open(&self) {
        self.state.is_open.store(true, Ordering::Relaxed);
    }

    /// Tells readers that the topic is gone.
    pub(crate) fn delete(&self) {
        self.state.deleted.store(true, Ordering::SeqCst);
        self.waiters.notify_all();
    }

    /// Where the records without a key of the next publish go.
    pub(crate) fn spread(&self) -> Spread {
        let first = self.state.publishes.fetch_add(1, Ordering::Relaxed);
        Spread::new(self.partition_count(), first)
    }

    /// Which of `of` partitions a read begins with. Spread, so that two readers that take turns do
    /// not each always begin with the same ones.
    pub(crate) fn first_to_read(&self, of: usize) -> usize {
        let count = self.state.reads.fetch_add(1, Ordering::Relaxed);
        // The golden ratio's multiples fill the range evenly.
        let spread = count.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        usize::try_from(spread).unwrap_or(0) % of.max(1)
    }

    /// The topic as far as this node knows it.
    pub(crate) fn describe(&self) -> TopicDescription {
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
            partitions: self.known_partitions().map(Partition::describe).collect(),
            predecessors: Vec::new(),
            publishers: Vec::new(),
        }
    }
}

impl fmt::Debug for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Topic({} {})", self.name, self.id)
    }
}

/// The partition of this number, or an error that names both.
pub(crate) fn partition_in(topic: &Topic, index: PartitionIndex) -> Result<&Partition, FetchError> {
    topic.partition(index).ok_or_else(|| FetchError::Partition {
        topic: topic.name.to_string(),
        partition: index,
    })
}

/// The same, if this node leads it.
pub(crate) fn led_locally(
    topic: &Topic,
    index: PartitionIndex,
) -> Result<Arc<Replica>, FetchError> {
    let partition = partition_in(topic, index)?;
    partition.led().ok_or_else(|| led_elsewhere(topic, index))
}

/// Why this node has nothing to tell of a partition.
pub(crate) fn led_elsewhere(topic: &Topic, index: PartitionIndex) -> FetchError {
    let leader = topic
        .partition(index)
        .and_then(|partition| partition.agreed().leader);
    FetchError::LeaderUnavailable(Outage::LedElsewhere {
        topic: Box::new(topic.name.clone()),
        partition: index,
        leader,
    })
}
