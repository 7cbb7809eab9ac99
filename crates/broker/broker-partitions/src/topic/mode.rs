//! The behaviour that depends on a topic's mode, which is fixed when the topic is opened.
//!
//! Services either call one of these predicates, or get a [`GossipTopic`] for gossip-only work.

use std::sync::Arc;

use model::limits::BATCH_BYTES_MAX;
use model::{Mode, Offset, PartitionIndex};
use wire::batch::SIGNATURE_BYTES;

use super::Topic;
use super::clock::TopicClock;
use super::duplicates::DuplicateTracker;
use super::gossiped::{GossipState, GossipTopic};
use crate::partition::Partition;

#[derive(Debug)]
pub enum ModeState {
    /// A fixed number of partitions, each with a leader.
    Led,
    /// One origin log per publishing node. Every node reads its local replicas.
    Gossip(Arc<GossipState>),
}

impl ModeState {
    pub fn new(mode: Mode, gossip: impl FnOnce() -> GossipState) -> Self {
        match mode {
            Mode::Leader => Self::Led,
            Mode::Gossip => Self::Gossip(Arc::new(gossip())),
        }
    }
}

impl Topic {
    pub const fn mode(&self) -> Mode {
        match self.kind {
            ModeState::Led => Mode::Leader,
            ModeState::Gossip(_) => Mode::Gossip,
        }
    }

    pub fn as_gossip(self: &Arc<Self>) -> Option<GossipTopic> {
        let state = Arc::clone(self.gossip_state()?);
        Some(GossipTopic::new(Arc::clone(self), state))
    }

    /// Returns true if partitions are read from their leader, and are unavailable without one.
    pub const fn needs_leaders(&self) -> bool {
        matches!(self.kind, ModeState::Led)
    }

    /// Returns true if the topic gains partitions as nodes join. Readers read a new partition from its start.
    pub const fn gains_partitions(&self) -> bool {
        matches!(self.kind, ModeState::Gossip(_))
    }

    /// Returns true if a key determines its partition. Otherwise its records may be in any log.
    pub const fn places_keys(&self) -> bool {
        matches!(self.kind, ModeState::Led)
    }

    pub fn duplicates(&self) -> Option<&Arc<DuplicateTracker>> {
        self.gossip_state().map(|state| &state.duplicates)
    }

    /// Returns the [lock](GossipState::id_lookup) for looking up message ids across a gossip topic's logs, or `None` in
    /// leader mode.
    pub fn id_lookup(&self) -> Option<&tokio::sync::Mutex<()>> {
        self.gossip_state().map(|state| &state.id_lookup)
    }

    pub fn clock(&self) -> Option<&TopicClock> {
        self.gossip_state().map(|state| &state.clock)
    }

    /// Returns true if this node reads the partition without a remote call. An origin log that has not arrived yet
    /// counts as empty.
    pub fn is_local(&self, index: PartitionIndex) -> bool {
        !self.needs_leaders() || self.complete_replica(index).is_some()
    }

    /// Returns an origin log's highest end offset known on any node; `None` in leader mode.
    pub fn known_end(&self, index: PartitionIndex) -> Option<Offset> {
        self.gossip_state()?;
        self.partition(index).map(Partition::known_end)
    }

    /// Returns the number of partitions that this node leads. In a gossip topic, only its own origin log counts.
    pub fn led_count(&self) -> usize {
        match &self.kind {
            ModeState::Led => self.partitions.iter().filter_map(Partition::led).count(),
            ModeState::Gossip(state) => usize::from(state.own().is_some()),
        }
    }

    /// Returns the partitions to list in a description.
    pub fn known_partitions(&self) -> impl Iterator<Item = &Partition> {
        let is_known = |it: &&Partition| !self.gains_partitions() || it.replica().is_some();
        self.partitions.iter().filter(is_known)
    }

    /// Returns the configured minimum ISR size. A gossip topic ignores a value left over from leader mode.
    pub fn in_sync_min(&self) -> Option<u16> {
        self.copies().in_sync_min.filter(|_| self.needs_leaders())
    }

    /// Returns true if other nodes may hold replicas of the topic, or accept records for it.
    pub fn has_copies(&self) -> bool {
        let agreed = self.config.agreed.read();
        let first = agreed.partitions.first();
        !self.needs_leaders() || first.is_none_or(|state| state.replicas != [self.me])
    }

    /// Returns the maximum batch size. A signed topic leaves room for the signature.
    pub fn max_message_bytes(&self) -> usize {
        let set = self.effective().max_message_bytes;
        if self.gossip_state().is_some_and(|state| state.is_signed) {
            set.min(BATCH_BYTES_MAX - SIGNATURE_BYTES)
        } else {
            set
        }
    }

    pub(super) const fn gossip_state(&self) -> Option<&Arc<GossipState>> {
        match &self.kind {
            ModeState::Led => None,
            ModeState::Gossip(state) => Some(state),
        }
    }
}
