//! One partition of a topic: its state in the catalog, and its local replica if there is one.

pub(crate) mod list;
pub mod senders;
mod sequencer;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use broker_api::{PartitionDescription, PartitionExtent};
use catalog::PartitionState;
use model::{Instant, NodeId, Offset, PartitionIndex};
use parking_lot::RwLock;

use self::senders::ForwardingProducerIds;
use self::sequencer::BatchReorderer;
use crate::replica::Replica;

#[derive(Debug)]
pub struct Partition {
    pub index: PartitionIndex,
    /// The append lock. It is fair, so appends keep their order while they wait for memory.
    append_lock: tokio::sync::Mutex<()>,
    pub senders: ForwardingProducerIds,
    pub sequencer: BatchReorderer,
    agreed: RwLock<Arc<PartitionState>>,
    replica: RwLock<Option<Arc<Replica>>>,
    is_led: AtomicBool,
    /// The highest end offset of this origin log that another node has reported.
    end_elsewhere: AtomicU64,
    /// The end offset, once the topic is superseded and the partition is closed.
    final_end: OnceLock<Offset>,
}

impl Partition {
    pub(crate) fn new(index: PartitionIndex, agreed: &Arc<PartitionState>) -> Self {
        Self {
            index,
            append_lock: tokio::sync::Mutex::default(),
            senders: ForwardingProducerIds::default(),
            sequencer: BatchReorderer::default(),
            agreed: RwLock::new(Arc::clone(agreed)),
            replica: RwLock::new(None),
            is_led: AtomicBool::new(false),
            end_elsewhere: AtomicU64::new(0),
            final_end: OnceLock::new(),
        }
    }

    pub async fn lock_appends(&self) -> tokio::sync::MutexGuard<'_, ()> {
        match self.append_lock.try_lock() {
            Ok(append_lock) => append_lock,
            Err(_) => self.append_lock.lock().await,
        }
    }

    /// Returns the local replica if this node is the leader and is ready to serve.
    pub fn led(&self) -> Option<Arc<Replica>> {
        if !self.is_led.load(Ordering::Acquire) {
            return None;
        }
        self.replica().filter(|replica| replica.serves())
    }

    /// Returns the local replica if it has all committed records. That is true of a serving leader, and of any replica
    /// that has reached the final end offset of a closed partition.
    pub fn complete_replica(&self) -> Option<Arc<Replica>> {
        self.led().or_else(|| {
            let end = *self.final_end.get()?;
            self.replica().filter(|replica| replica.end() >= end)
        })
    }

    /// Returns the local replica if it [has all committed records](Self::complete_replica) or is in the ISR.
    pub fn in_sync_replica(&self) -> Option<Arc<Replica>> {
        self.complete_replica().or_else(|| {
            let replica = self.replica()?;
            replica.is_one_of(&self.agreed().isr).then_some(replica)
        })
    }

    pub fn replica(&self) -> Option<Arc<Replica>> {
        self.replica.read().clone()
    }

    /// Records the final end offset of a closed partition. An in-sync replica has every record before that offset, so
    /// it can treat them as committed without hearing from a leader.
    pub fn close_at(&self, end: Offset) {
        self.final_end.get_or_init(|| end);
        if let Some(replica) = self.replica().filter(|it| it.is_one_of(&self.agreed().isr)) {
            replica.commit_final(end);
        }
    }

    pub fn observe_end(&self, end: Offset) {
        self.end_elsewhere.fetch_max(end.get(), Ordering::SeqCst);
    }

    /// Returns the highest end offset of this origin log known on any node.
    pub fn known_end(&self) -> Offset {
        let elsewhere = Offset::new(self.end_elsewhere.load(Ordering::SeqCst)).unwrap_or_default();
        self.replica()
            .map_or(elsewhere, |replica| replica.end().max(elsewhere))
    }

    pub fn agreed(&self) -> Arc<PartitionState> {
        Arc::clone(&self.agreed.read())
    }

    /// Calls `look` with the catalog state. Avoids cloning the `Arc` in loops over all partitions. `look` must not take
    /// a lock.
    pub fn with_agreed<T>(&self, look: impl FnOnce(&PartitionState) -> T) -> T {
        look(&self.agreed.read())
    }

    pub fn has_leader(&self) -> bool {
        self.agreed.read().leader.is_some()
    }

    pub(crate) fn agree(&self, agreed: &Arc<PartitionState>, me: NodeId, now: Instant) {
        let is_led = agreed.leader == Some(me);
        if !is_led {
            self.is_led.store(false, Ordering::Release);
        }
        let has_changed = *self.agreed.read() != *agreed;
        *self.agreed.write() = Arc::clone(agreed);
        if let Some(replica) = self.replica().filter(|_| has_changed) {
            replica.agree(agreed, now);
        }
        self.is_led.store(is_led, Ordering::Release);
    }

    pub fn attach_replica(&self, replica: Arc<Replica>, now: Instant) {
        replica.agree(&self.agreed(), now);
        let before = self.replica.write().replace(replica);
        debug_assert!(before.is_none(), "a replica is attached only once");
    }

    pub fn drop_replica(&self) {
        *self.replica.write() = None;
    }

    pub fn describe(&self) -> PartitionDescription {
        let agreed = self.agreed();
        let led = self.complete_replica();
        let skipped = |it: &Arc<Replica>| it.count_without_messages(&(it.start()..it.end()));
        PartitionDescription {
            index: self.index,
            leader: agreed.leader,
            leader_epoch: agreed.leader_epoch,
            replicas: agreed.replicas.clone(),
            isr: agreed.isr.clone(),
            lags: Vec::new(),
            note: None,
            skipped: led.as_ref().map_or(0, skipped),
            held: led.map(|replica| extent(&replica)),
            silence: None,
        }
    }
}

pub fn extent(replica: &Replica) -> PartitionExtent {
    PartitionExtent {
        start: replica.start(),
        end: replica.end(),
        bytes: replica.bytes(),
    }
}
