//! Where one partition of a topic is: here, on another node, or nowhere just now.

pub(crate) mod list;
pub(crate) mod senders;
mod sequencer;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use catalog::PartitionState;
use model::{Instant, NodeId, Offset, PartitionIndex};
use parking_lot::RwLock;

use self::senders::Senders;
use self::sequencer::Sequencer;
use crate::api::{Extent, PartitionDescription};
use crate::replica::Replica;

/// A partition as the catalog says and as this node has made it.
#[derive(Debug)]
pub(crate) struct Partition {
    pub(crate) index: PartitionIndex,
    /// Keeps the order in which appends were asked for, while they wait for their bytes' turn.
    line: tokio::sync::Mutex<()>,
    /// How this node signs what it sends to the leader.
    pub(crate) senders: Senders,
    /// Whose batches have come in how far.
    pub(crate) sequencer: Sequencer,
    agreed: RwLock<Arc<PartitionState>>,
    /// The copy in this node's store.
    replica: RwLock<Option<Arc<Replica>>>,
    /// Whether this node is its leader.
    is_led: AtomicBool,
    /// How far an origin log is on other nodes, as far as was heard.
    end_elsewhere: AtomicU64,
}

impl Partition {
    pub(crate) fn new(index: PartitionIndex, agreed: &Arc<PartitionState>) -> Self {
        Self {
            index,
            line: tokio::sync::Mutex::default(),
            senders: Senders::default(),
            sequencer: Sequencer::default(),
            agreed: RwLock::new(Arc::clone(agreed)),
            replica: RwLock::new(None),
            is_led: AtomicBool::new(false),
            end_elsewhere: AtomicU64::new(0),
        }
    }

    /// Stands in the line of those who append, until what is given here is dropped.
    pub(crate) async fn lock_appends(&self) -> tokio::sync::MutexGuard<'_, ()> {
        match self.line.try_lock() {
            Ok(line) => line,
            Err(_) => self.line.lock().await,
        }
    }

    /// The partition, if this node leads it, has made it, and knows that all of it is committed.
    pub(crate) fn led(&self) -> Option<Arc<Replica>> {
        if !self.is_led.load(Ordering::Acquire) {
            return None;
        }
        self.replica().filter(|replica| replica.serves())
    }

    /// The partition, if this node leads it or has a copy that is in sync.
    pub(crate) fn copy(&self) -> Option<Arc<Replica>> {
        self.led().or_else(|| {
            let replica = self.replica()?;
            replica.is_one_of(&self.agreed().isr).then_some(replica)
        })
    }

    /// The partition, if it is in this node's store.
    pub(crate) fn replica(&self) -> Option<Arc<Replica>> {
        self.replica.read().clone()
    }

    /// Another node has an origin log up to here.
    pub(crate) fn hear_end(&self, end: Offset) {
        self.end_elsewhere.fetch_max(end.get(), Ordering::SeqCst);
    }

    /// How far an origin log is known to be on any node.
    pub(crate) fn known_end(&self) -> Offset {
        let elsewhere = Offset::new(self.end_elsewhere.load(Ordering::SeqCst)).unwrap_or_default();
        self.replica()
            .map_or(elsewhere, |replica| replica.end().max(elsewhere))
    }

    /// What the catalog says.
    pub(crate) fn agreed(&self) -> Arc<PartitionState> {
        Arc::clone(&self.agreed.read())
    }

    /// Looks at what the catalog says without sharing it: cheaper, for loops over all partitions. `look` must take no lock.
    pub(crate) fn with_agreed<T>(&self, look: impl FnOnce(&PartitionState) -> T) -> T {
        look(&self.agreed.read())
    }

    /// Whether any node leads the partition.
    pub(crate) fn has_leader(&self) -> bool {
        self.agreed.read().leader.is_some()
    }

    /// Records what the catalog says now.
    pub(crate) fn agree(&self, agreed: &Arc<PartitionState>, me: NodeId, now: Instant) {
        let is_led = agreed.leader == Some(me);
        if !is_led {
            self.is_led.store(false, Ordering::Release);
        }
        let is_news = *self.agreed.read() != *agreed;
        *self.agreed.write() = Arc::clone(agreed);
        if let Some(replica) = self.replica().filter(|_| is_news) {
            replica.agree(agreed, now);
        }
        self.is_led.store(is_led, Ordering::Release);
    }

    /// The partition is in the store now.
    pub(crate) fn make(&self, replica: Arc<Replica>, now: Instant) {
        replica.agree(&self.agreed(), now);
        let before = self.replica.write().replace(replica);
        debug_assert!(before.is_none(), "a partition is made once");
    }

    /// The partition is in the store no longer.
    pub(crate) fn drop_copy(&self) {
        *self.replica.write() = None;
    }

    /// The partition as far as this node knows it.
    pub(crate) fn describe(&self) -> PartitionDescription {
        let (agreed, led) = (self.agreed(), self.led());
        let left_out = |it: &Arc<Replica>| it.origin.left_out.within(&(it.start()..it.end()));
        PartitionDescription {
            index: self.index,
            leader: agreed.leader,
            leader_epoch: agreed.leader_epoch,
            replicas: agreed.replicas.clone(),
            isr: agreed.isr.clone(),
            lags: Vec::new(),
            note: None,
            left_out: led.as_ref().map_or(0, left_out),
            held: led.map(|replica| extent(&replica)),
            silence: None,
        }
    }
}

/// What a partition of this node holds.
pub(crate) fn extent(replica: &Replica) -> Extent {
    Extent {
        start: replica.start(),
        end: replica.end(),
        bytes: replica.bytes(),
    }
}
