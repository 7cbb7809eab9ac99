//! What a topic's mode means. It is decided once, when the topic is opened.
//!
//! A service either asks one of the questions below, or gets a [`GossipedTopic`] for work that only gossip needs.

use std::sync::Arc;

use model::limits::BATCH_BYTES_MAX;
use model::{Mode, Offset, PartitionIndex};
use wire::batch::SIGNATURE_BYTES;

use super::Topic;
use super::duplicates::Duplicates;
use super::gossiped::{GossipState, GossipedTopic};
use crate::partition::Partition;

/// A mode, with the state that only its topics have.
#[derive(Debug)]
pub(crate) enum Kind {
    /// A fixed number of partitions, each with a leader.
    Led,
    /// One log for each node that publishes. Every node reads its own copies.
    Gossiped(Arc<GossipState>),
}

impl Kind {
    pub(crate) fn new(mode: Mode, gossip: impl FnOnce() -> GossipState) -> Self {
        match mode {
            Mode::Leader => Self::Led,
            Mode::Gossip => Self::Gossiped(Arc::new(gossip())),
        }
    }
}

impl Topic {
    pub(crate) const fn mode(&self) -> Mode {
        match self.kind {
            Kind::Led => Mode::Leader,
            Kind::Gossiped(_) => Mode::Gossip,
        }
    }

    /// The only way to a topic that the gossip service takes.
    pub(crate) fn gossiped(self: &Arc<Self>) -> Option<GossipedTopic> {
        let state = Arc::clone(self.gossip_state()?);
        Some(GossipedTopic::new(Arc::clone(self), state))
    }

    /// Whether a partition is read from its leader, and is unavailable without one.
    pub(crate) const fn needs_leaders(&self) -> bool {
        matches!(self.kind, Kind::Led)
    }

    /// Whether partitions are added while it lives. Readers take all that such a partition has.
    pub(crate) const fn gains_partitions(&self) -> bool {
        matches!(self.kind, Kind::Gossiped(_))
    }

    /// Whether a key decides the partition. Otherwise its records may be in any log.
    pub(crate) const fn places_keys(&self) -> bool {
        matches!(self.kind, Kind::Led)
    }

    /// The batches that stand in two of its logs, if there can be any.
    pub(crate) fn duplicates(&self) -> Option<&Arc<Duplicates>> {
        self.gossip_state().map(|state| &state.duplicates)
    }

    /// Whether this node reads the partition by itself. A gossiped log that is not here yet counts as empty.
    pub(crate) fn is_local(&self, index: PartitionIndex) -> bool {
        !self.needs_leaders() || self.led(index).is_some()
    }

    /// How far a gossiped log is known to reach on any node. A led partition has to ask its leader.
    pub(crate) fn known_end(&self, index: PartitionIndex) -> Option<Offset> {
        self.gossip_state()?;
        self.partition(index).map(Partition::known_end)
    }

    /// How many partitions this node leads. Of a gossiped topic, it leads the log that it writes.
    pub(crate) fn led_count(&self) -> usize {
        match &self.kind {
            Kind::Led => self.partitions.iter().filter_map(Partition::led).count(),
            Kind::Gossiped(state) => usize::from(state.own().is_some()),
        }
    }

    /// The partitions that a description lists.
    pub(crate) fn known_partitions(&self) -> impl Iterator<Item = &Partition> {
        let is_known = |it: &&Partition| !self.gains_partitions() || it.replica().is_some();
        self.partitions.iter().filter(is_known)
    }

    /// How many copies must be in sync. An origin log waits for none, whatever the topic had set when it was led.
    pub(crate) fn in_sync_min(&self) -> Option<u16> {
        self.copies().in_sync_min.filter(|_| self.needs_leaders())
    }

    /// Whether other nodes have copies of it, or may take records for it.
    pub(crate) fn has_copies(&self) -> bool {
        let agreed = self.config.agreed.read();
        let first = agreed.partitions.first();
        !self.needs_leaders() || first.is_none_or(|state| state.replicas != [self.me])
    }

    /// The largest batch that the topic takes, in bytes. It must still be readable with its signature.
    pub(crate) fn max_message_bytes(&self) -> usize {
        let set = self.effective().max_message_bytes;
        match self.gossip_state().is_some_and(|state| state.is_signed) {
            true => set.min(BATCH_BYTES_MAX - SIGNATURE_BYTES),
            false => set,
        }
    }

    const fn gossip_state(&self) -> Option<&Arc<GossipState>> {
        match &self.kind {
            Kind::Led => None,
            Kind::Gossiped(state) => Some(state),
        }
    }
}
