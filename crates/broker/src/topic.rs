//! One topic and its partitions.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catalog::{CopySettings, PartitionState};
use model::limits::BATCH_BYTES_MAX;
use model::{
    Instant, LeaderEpoch, Mode, NodeId, PartitionId, PartitionIndex, Timestamp, TopicId, TopicName,
};
use parking_lot::RwLock;
use wire::batch::SIGNATURE_BYTES;
use wire::{Batch, Spread};

use crate::api::{EffectiveSettings, TopicDescription, TopicSettings};
use crate::gossip::Twins;
use crate::interest::Reading;
use crate::partition::{Partition, Place};
use crate::seat::Seat;
use crate::seats::Seats;
use crate::settings::effective;
use crate::waiters::Waiters;

/// How far the clocks of two nodes may be apart.
const CLOCKS_DIFFER_MAX: Duration = Duration::from_secs(1);

/// A topic that exists, or existed until a moment ago.
pub(crate) struct Topic {
    pub(crate) id: TopicId,
    pub(crate) name: TopicName,
    pub(crate) created: Timestamp,
    pub(crate) seats: Seats,
    /// Whether its partitions are the logs of the nodes that publish.
    pub(crate) is_gossiped: bool,
    /// Whether a signature is added to each batch.
    is_signed: bool,
    me: NodeId,
    /// The log that this node writes, once it has begun.
    own: OnceLock<PartitionIndex>,
    pub(crate) waiters: Arc<Waiters>,
    /// Batches that two logs have, if it is gossiped.
    pub(crate) twins: Arc<Twins>,
    /// Whether it is read on this node, if it is gossiped.
    pub(crate) reading: Reading,
    /// The newest time of a record that came from another node, if it is gossiped.
    heard: AtomicI64,
    /// What the catalog says of it.
    agreed: RwLock<Arc<catalog::Topic>>,
    /// The same of its copies.
    copies: RwLock<CopySettings>,
    /// The node's, for what the topic does not set.
    defaults: Arc<TopicSettings>,
    deleted: AtomicBool,
    /// Whether another topic has its name now, so that it takes nothing more.
    pub(crate) former: Arc<AtomicBool>,
    /// Whether the topic that had this name before takes nothing more.
    is_open: AtomicBool,
    /// Counts publishes, so that small ones are spread over the partitions.
    publishes: AtomicU64,
    /// Counts reads, so that no partition is always first.
    turn: AtomicU64,
}

impl Topic {
    /// A topic of which nothing is in this node's store yet.
    pub(crate) fn new(
        agreed: Arc<catalog::Topic>,
        is_signed: bool,
        name: TopicName,
        twins: Arc<Twins>,
        me: NodeId,
        defaults: Arc<TopicSettings>,
        waiters: Arc<Waiters>,
    ) -> Self {
        let former = Arc::new(AtomicBool::new(agreed.name.is_former()));
        let states = (0..).map(PartitionIndex).zip(&agreed.partitions);
        let seats = states.map(|(index, state)| {
            let seat = Seat::new(index, state);
            seat.agree(state, me, Instant::ZERO);
            seat
        });
        Self {
            id: agreed.id,
            name,
            created: agreed.created,
            seats: seats.collect(),
            is_gossiped: agreed.mode == Mode::Gossip,
            is_signed,
            me,
            own: OnceLock::new(),
            waiters,
            twins,
            reading: Reading::default(),
            heard: AtomicI64::new(0),
            agreed: RwLock::new(agreed),
            copies: RwLock::default(),
            defaults,
            deleted: AtomicBool::new(false),
            former,
            is_open: AtomicBool::new(false),
            publishes: AtomicU64::new(0),
            turn: AtomicU64::new(0),
        }
    }

    /// Makes sure that there is room for the logs of so many nodes.
    pub(crate) fn grow(&self, count: u32) {
        let state = Arc::new(PartitionState {
            replicas: vec![self.me],
            isr: vec![self.me],
            leader: Some(self.me),
            leader_epoch: LeaderEpoch(0),
            epoch: 0,
        });
        let make = |index| {
            let seat = Seat::new(index, &state);
            seat.agree(&state, self.me, Instant::ZERO);
            seat
        };
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        self.seats.grow(count, &make);
    }

    /// The number of the log that this node writes, once it has begun.
    pub(crate) fn own(&self) -> Option<PartitionIndex> {
        self.own.get().copied()
    }

    /// From now on this node writes its log.
    pub(crate) fn begin(&self, own: PartitionIndex) {
        self.own.get_or_init(|| own);
    }

    /// Takes note of the times in batches of other nodes. A clock far ahead of this one is not believed.
    pub(crate) fn hear_times(&self, batches: &[Batch], now: Timestamp) {
        let times = batches.iter().map(|batch| batch.header().max_timestamp);
        let newest = times.filter(|time| *time <= now.after(CLOCKS_DIFFER_MAX));
        if let Some(newest) = newest.max() {
            self.heard.fetch_max(newest.as_millis(), Ordering::Relaxed);
        }
    }

    /// The time of a record that is published now: later than all that was heard, so that an answer has a later time
    /// than what it answers, as long as the clocks of their nodes differ by less than a second.
    pub(crate) fn time_of_next(&self, now: Timestamp) -> Timestamp {
        let heard = self.heard.load(Ordering::Relaxed);
        let next = Timestamp::from_millis(heard.saturating_add(1));
        next.map_or(now, |next| next.max(now))
    }

    /// Where a batch stands that its producer has given to another node before, as far as that has come here and is remembered.
    pub(crate) fn place_elsewhere(
        &self,
        own: PartitionIndex,
        batch: &Batch,
    ) -> Option<(PartitionIndex, Place)> {
        if !self.is_gossiped || batch.header().producer.is_none() {
            return None;
        }
        let others = self.here().filter(|log| log.id.index != own);
        let mut places = others.filter_map(|log| Some((log.id.index, log.place_of(batch)?)));
        places.next()
    }

    /// Whether this node reads the partition by itself. One of a gossiped topic that is not here yet has nothing.
    pub(crate) fn is_here(&self, index: PartitionIndex) -> bool {
        self.is_gossiped || self.led(index).is_some()
    }

    /// How many partitions this node leads; of a gossiped topic that is the log that it writes.
    pub(crate) fn led_count(&self) -> usize {
        match self.is_gossiped {
            true => usize::from(self.own().is_some()),
            false => self
                .seats
                .iter()
                .filter(|seat| seat.led().is_some())
                .count(),
        }
    }

    /// The partitions that there are, for people.
    pub(crate) fn known_seats(&self) -> impl Iterator<Item = &Seat> {
        let is_known = |seat: &&Seat| !self.is_gossiped || seat.here().is_some();
        self.seats.iter().filter(is_known)
    }

    /// The identity of the partition of this number.
    pub(crate) const fn partition_id(&self, index: PartitionIndex) -> PartitionId {
        PartitionId {
            topic: self.id,
            index,
        }
    }

    /// The partition of this number, wherever it is.
    pub(crate) fn seat(&self, index: PartitionIndex) -> Option<&Seat> {
        self.seats.get(usize::try_from(index.0).ok()?)
    }

    /// The partition of this number, if this node leads it.
    pub(crate) fn led(&self, index: PartitionIndex) -> Option<Arc<Partition>> {
        self.seat(index)?.led()
    }

    /// The partition of this number, if this node leads it or has a copy that is in sync.
    pub(crate) fn copy(&self, index: PartitionIndex) -> Option<Arc<Partition>> {
        self.seat(index)?.copy()
    }

    /// The partitions in this node's store.
    pub(crate) fn here(&self) -> impl Iterator<Item = Arc<Partition>> {
        self.seats.iter().filter_map(Seat::here)
    }

    /// Numbers of all partitions.
    pub(crate) fn indexes(&self) -> impl Iterator<Item = PartitionIndex> {
        (0..self.partition_count()).map(PartitionIndex)
    }

    pub(crate) fn partition_count(&self) -> u32 {
        // At most PARTITIONS_PER_TOPIC_MAX.
        self.seats.len() as u32
    }

    /// What the catalog says of it.
    pub(crate) fn agreed(&self) -> Arc<catalog::Topic> {
        Arc::clone(&self.agreed.read())
    }

    /// Takes note of what the catalog says now, and tells readers whose partitions have moved.
    pub(crate) fn agree(
        &self,
        agreed: Arc<catalog::Topic>,
        copies: CopySettings,
        me: NodeId,
        now: Instant,
    ) {
        let before = std::mem::replace(&mut *self.copies.write(), copies);
        if before.in_sync_min != copies.in_sync_min {
            let led = self.here().filter(|_| !self.is_gossiped);
            led.for_each(|partition| partition.require(copies.in_sync_min));
        }
        for (seat, state) in self.seats.iter().zip(&agreed.partitions) {
            seat.agree(state, me, now);
        }
        *self.agreed.write() = agreed;
        self.waiters.notify_all();
    }

    /// What is set for its copies.
    pub(crate) fn copies(&self) -> CopySettings {
        *self.copies.read()
    }

    /// The settings that hold.
    pub(crate) fn effective(&self) -> EffectiveSettings {
        effective(&self.agreed.read().settings, &self.defaults)
    }

    /// The largest batch that the topic takes, in bytes. With its signature it must still be one that can be read.
    pub(crate) fn max_message_bytes(&self) -> usize {
        let set = self.effective().max_message_bytes;
        match self.is_signed {
            true => set.min(BATCH_BYTES_MAX - SIGNATURE_BYTES),
            false => set,
        }
    }

    /// Whether the topic is gone: readers that wait must stop.
    pub(crate) fn is_deleted(&self) -> bool {
        self.deleted.load(Ordering::SeqCst)
    }

    /// Whether both this node and others have copies of any of its partitions.
    pub(crate) fn is_copied(&self) -> bool {
        let agreed = self.agreed.read();
        let mut states = agreed.partitions.iter();
        states.any(|state| state.replicas.len() > 1 && state.is_held_by(self.me))
    }

    /// Whether this node leads a partition of which others have copies.
    pub(crate) fn leads_copies(&self) -> bool {
        let agreed = self.agreed.read();
        let mut states = agreed.partitions.iter();
        states.any(|state| state.replicas.len() > 1 && state.is_led_by(self.me))
    }

    /// Whether other nodes have copies of it, or may take records for it.
    pub(crate) fn has_copies(&self) -> bool {
        let agreed = self.agreed.read();
        let first = agreed.partitions.first();
        self.is_gossiped || first.is_none_or(|state| state.replicas != [self.me])
    }

    /// Whether another topic has its name now.
    pub(crate) fn is_former(&self) -> bool {
        self.former.load(Ordering::SeqCst)
    }

    /// Whether the topic that had this name before takes nothing more.
    pub(crate) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Relaxed)
    }

    /// It takes records from now on.
    pub(crate) fn open(&self) {
        self.is_open.store(true, Ordering::Relaxed);
    }

    /// Tells readers that the topic is gone.
    pub(crate) fn delete(&self) {
        self.deleted.store(true, Ordering::SeqCst);
        self.waiters.notify_all();
    }

    /// Where the records without a key of the next publish go.
    pub(crate) fn spread(&self) -> Spread {
        let first = self.publishes.fetch_add(1, Ordering::Relaxed);
        Spread::new(self.partition_count(), first)
    }

    /// Which of `of` partitions a read begins with. Spread, so that two readers that take turns do
    /// not each always begin with the same ones.
    pub(crate) fn turn(&self, of: usize) -> usize {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        // The golden ratio's multiples fill the range evenly.
        let spread = turn.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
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
            effective: effective(&agreed.settings, &self.defaults),
            settings: agreed.settings.clone(),
            copies: self.copies(),
            homes: 0,
            is_compacted: false,
            is_signed: false,
            partitions: self.known_seats().map(Seat::describe).collect(),
            publishers: Vec::new(),
        }
    }
}

impl fmt::Debug for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Topic({} {})", self.name, self.id)
    }
}
