//! What a node knows of a gossiped topic besides its logs.

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catalog::PartitionState;
use model::{Instant, LeaderEpoch, PartitionIndex, Timestamp};
use wire::Batch;

use super::Topic;
use super::duplicates::Duplicates;
use crate::partition::Partition;
use crate::replica::Replica;

/// How long a node stays subscribed to a topic that nobody reads there any more.
const READ_PATIENCE: Duration = Duration::from_secs(300);

/// How far the clocks of two nodes may be apart.
const CLOCKS_DIFFER_MAX: Duration = Duration::from_secs(1);

/// A topic that is known to be gossiped. [`Topic::gossiped`] makes it.
#[derive(Debug, Clone)]
pub(crate) struct GossipedTopic {
    topic: Arc<Topic>,
    pub(crate) gossip: Arc<GossipState>,
}

/// The state that only gossiped topics have.
#[derive(Debug, Default)]
pub(crate) struct GossipState {
    /// Whether a signature is added to each batch.
    pub(super) is_signed: bool,
    /// The log that this node writes, once it has begun.
    own: OnceLock<PartitionIndex>,
    /// Batches that two logs have.
    pub(crate) duplicates: Arc<Duplicates>,
    /// Whether it is read on this node.
    pub(crate) demand: Demand,
    /// The newest time of a record that came from another node.
    heard: AtomicI64,
}

/// Whether a topic is read on this node, and whether it has what there was when that began.
#[derive(Debug, Default)]
pub(crate) struct Demand {
    /// Milliseconds of the clock at the last read, and one more; 0 for none.
    last: AtomicU64,
    pub(crate) is_whole: AtomicBool,
    /// Held while others are asked, with the time of the last attempt.
    pub(crate) asking: tokio::sync::Mutex<Option<Instant>>,
}

impl Demand {
    /// It is read now.
    pub(crate) fn note(&self, now: Instant) {
        let millis = u64::try_from(now.since(Instant::ZERO).as_millis()).unwrap_or(u64::MAX);
        self.last.store(millis.saturating_add(1), Ordering::Relaxed);
    }

    /// Nobody reads it any more.
    pub(crate) fn end(&self) {
        self.last.store(0, Ordering::Relaxed);
    }

    pub(crate) fn is_recent(&self, now: Instant) -> bool {
        let last = self.last.load(Ordering::Relaxed).checked_sub(1);
        let last = last.map(|millis| Instant::ZERO.after(Duration::from_millis(millis)));
        last.is_some_and(|last| now.since(last) < READ_PATIENCE)
    }

    /// Whether this node has everything that there was when it began to keep the topic.
    pub(crate) fn is_whole(&self) -> bool {
        self.is_whole.load(Ordering::Acquire)
    }

    /// It no longer keeps the topic.
    pub(crate) fn forget(&self) {
        self.is_whole.store(false, Ordering::Release);
    }
}

impl GossipState {
    pub(crate) fn new(is_signed: bool, duplicates: Duplicates) -> Self {
        Self {
            is_signed,
            duplicates: Arc::new(duplicates),
            ..Self::default()
        }
    }

    /// The number of the log that this node writes, once it has begun.
    pub(crate) fn own(&self) -> Option<PartitionIndex> {
        self.own.get().copied()
    }
}

impl Deref for GossipedTopic {
    type Target = Arc<Topic>;

    fn deref(&self) -> &Arc<Topic> {
        &self.topic
    }
}

impl GossipedTopic {
    pub(super) const fn new(topic: Arc<Topic>, gossip: Arc<GossipState>) -> Self {
        Self { topic, gossip }
    }

    /// Makes sure that there are partitions for the logs of this many nodes.
    pub(crate) fn grow(&self, count: u32) {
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

    /// This node's own log, once it has begun.
    pub(crate) fn own_log(&self) -> Option<Arc<Replica>> {
        self.replica(self.gossip.own()?)
    }

    /// From now on this node writes its log.
    pub(crate) fn begin(&self, own: PartitionIndex) {
        self.gossip.own.get_or_init(|| own);
    }

    /// Records the times in batches of other nodes. A clock far ahead of this one is not believed.
    pub(crate) fn hear_times(&self, batches: &[Batch], now: Timestamp) {
        let times = batches.iter().map(|batch| batch.header().max_timestamp);
        let newest = times.filter(|time| *time <= now.after(CLOCKS_DIFFER_MAX));
        if let Some(newest) = newest.max() {
            self.gossip
                .heard
                .fetch_max(newest.as_millis(), Ordering::Relaxed);
        }
    }

    /// The time of a record that is published now: later than all that was heard, so that an answer has a later time
    /// than what it answers, as long as the clocks of their nodes differ by less than a second.
    pub(crate) fn time_of_next(&self, now: Timestamp) -> Timestamp {
        let heard = self.gossip.heard.load(Ordering::Relaxed);
        let next = Timestamp::from_millis(heard.saturating_add(1));
        next.map_or(now, |next| next.max(now))
    }
}
