//! The node-local state of a gossip topic, apart from its logs.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use catalog::{Catalog, PartitionState};
use model::{Incarnation, Instant, LeaderEpoch, NodeId, Offset, PartitionIndex};
use parking_lot::Mutex;
use sorted::SortedSet;

use super::Topic;
use super::clock::TopicClock;
use super::duplicates::DuplicateTracker;
use super::missing::MissingRecords;
use crate::partition::Partition;
use crate::replica::Replica;

/// The time that a node stays subscribed to a topic after its last local read.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// A topic that is statically known to be in gossip mode. Created by [`Topic::as_gossip`].
#[derive(Debug, Clone)]
pub struct GossipTopic {
    topic: Arc<Topic>,
    pub gossip: Arc<GossipState>,
}

#[derive(Debug, Default)]
pub struct GossipState {
    pub(super) is_signed: bool,
    /// The index of this node's origin log plus one, or 0 if that log is not open for writing.
    own: AtomicU32,
    pub duplicates: Arc<DuplicateTracker>,
    /// Held from the lookup of message ids in the other logs until the messages are appended to a log. This ensures
    /// that the lookup for the later of two copies finds the earlier one.
    pub id_lookup: tokio::sync::Mutex<()>,
    /// Like `id_lookup`, but held while the disk is searched for older ids.
    pub id_search: tokio::sync::Mutex<()>,
    pub demand: ImplicitSubscription,
    pub missing: MissingRecords,
    /// The closed logs whose origin nodes have confirmed that they have no late messages left to republish.
    pub settled_logs: Mutex<SortedSet<PartitionIndex>>,
    /// True if the topic has an assigned replica on another node.
    pub has_other_replicas: AtomicBool,
    pub own_log_progress: Mutex<OwnLogProgress>,
    pub clock: TopicClock,
    /// The live hubs that store the topic. `None` until they are first determined.
    pub holders: Mutex<Option<Box<[HoldingHub]>>>,
}

/// A hub that stores a topic, and has neither restarted nor been seen down since this entry was created.
#[derive(Debug, Clone, Copy)]
pub struct HoldingHub {
    pub node: NodeId,
    pub incarnation: Incarnation,
    /// The number that this node assigned when it saw the hub begin to store the topic, restart or come back. Later
    /// events get higher numbers. It is 0 if the hub has stored the topic since its creation.
    pub generation: u64,
}

/// The part of this node's origin log that has reached another node.
#[derive(Debug, Clone, Copy, Default)]
pub struct OwnLogProgress {
    /// The records before this offset have been on another node's disk, or have been counted as discarded.
    pub replicated_end: Offset,
    /// The value of `replicated_end` that is saved in `hark.db`. It is kept even after a drained node has given up its
    /// log.
    pub saved_end: Offset,
}

/// The state of the implicit subscription that local reads create.
#[derive(Debug, Default)]
pub struct ImplicitSubscription {
    /// The monotonic time of the last read in milliseconds, plus one; 0 means never.
    last: AtomicU64,
    pub is_whole: AtomicBool,
    /// Held while catching up from other nodes. Contains the time of the last attempt.
    pub asking: tokio::sync::Mutex<Option<Instant>>,
}

impl HoldingHub {
    pub fn find(holders: &[Self], node: NodeId, incarnation: Incarnation) -> Option<Self> {
        let mut holders = holders.iter().copied();
        holders.find(|it| it.node == node && it.incarnation == incarnation)
    }
}

impl ImplicitSubscription {
    pub fn note(&self, now: Instant) {
        let millis = u64::try_from(now.since(Instant::ZERO).as_millis()).unwrap_or(u64::MAX);
        self.last.store(millis.saturating_add(1), Ordering::Relaxed);
    }

    /// Forgets the last read, which ends the implicit subscription.
    pub fn end(&self) {
        self.last.store(0, Ordering::Relaxed);
    }

    pub fn is_recent(&self, now: Instant) -> bool {
        let last = self.last.load(Ordering::Relaxed).checked_sub(1);
        let last = last.map(|millis| Instant::ZERO.after(Duration::from_millis(millis)));
        last.is_some_and(|last| now.since(last) < IDLE_TIMEOUT)
    }

    /// Returns true if this node has caught up on the records that existed when it subscribed.
    pub fn is_whole(&self) -> bool {
        self.is_whole.load(Ordering::Acquire)
    }

    /// Records that this node no longer replicates the topic.
    pub fn forget(&self) {
        self.is_whole.store(false, Ordering::Release);
    }
}

impl GossipState {
    pub fn new(is_signed: bool, duplicates: DuplicateTracker) -> Self {
        Self {
            is_signed,
            duplicates: Arc::new(duplicates),
            ..Self::default()
        }
    }

    pub fn own(&self) -> Option<PartitionIndex> {
        let own = self.own.load(Ordering::Acquire);
        own.checked_sub(1).map(PartitionIndex)
    }
}

impl Deref for GossipTopic {
    type Target = Arc<Topic>;

    fn deref(&self) -> &Arc<Topic> {
        &self.topic
    }
}

impl GossipTopic {
    /// Returns the durable end offset of each local log.
    pub fn synced_ends(&self) -> Vec<(PartitionIndex, Offset)> {
        let logs = self.replicas();
        logs.map(|log| (log.id.index, log.synced_end())).collect()
    }

    /// Returns the durable end offset of a log, or zero if this node has no records of that log.
    pub fn synced_end(&self, log: PartitionIndex) -> Offset {
        self.replica(log).map_or(Offset::ZERO, |it| it.synced_end())
    }

    /// Returns the highest end offset of each log that is known on any node.
    pub fn known_ends(&self) -> impl Iterator<Item = (PartitionIndex, Offset)> {
        self.partitions.iter().map(|it| (it.index, it.known_end()))
    }

    pub(super) const fn new(topic: Arc<Topic>, gossip: Arc<GossipState>) -> Self {
        Self { topic, gossip }
    }

    pub fn grow(&self, count: u32) {
        let state = Arc::new(PartitionState {
            replicas: vec![self.me],
            isr: vec![self.me],
            leader: Some(self.me),
            leader_epoch: LeaderEpoch(0),
            epoch: 0,
        });
        let make = |index| {
            let partition = Partition::new(index, &state);
            partition.agree(&state, self.me, Instant::ZERO);
            partition
        };
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        self.partitions.grow(count, &make);
    }

    pub fn own_log(&self) -> Option<Arc<Replica>> {
        self.replica(self.gossip.own()?)
    }

    /// Opens this node's origin log for writing, or closes it. The caller holds its append lock.
    pub fn set_own(&self, own: Option<PartitionIndex>) {
        let own = own.map_or(0, |it| it.0 + 1);
        self.gossip.own.store(own, Ordering::Release);
    }
}

/// Returns the node that writes an origin log, or `None` if that node was removed.
pub fn origin_of(catalog: &Catalog, log: PartitionIndex) -> Option<NodeId> {
    let origin = catalog.nodes().find(|node| node.slot.0 == log.0);
    origin.map(|node| node.id)
}
