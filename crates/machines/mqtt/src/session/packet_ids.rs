//! Chooses the ids of the publishes towards a client.
//!
//! A client drops a QoS 2 publish if it still holds the packet id from an earlier publish (section 4.3.3). In gossip
//! mode, several coordinators can have diverging copies of a session. So each coordinator has its own range of QoS 2
//! ids, and tracks which of them the client holds.

use core::ops::RangeInclusive;

use model::Slot;

use crate::limits::{LOCAL_WINDOW_MAX, WINDOW_MAX};
use crate::{ConnectionId, PacketId, PacketIdState};

const CLUSTER_IDS: RangeInclusive<u16> = 1..=WINDOW_MAX;
/// The packet ids for QoS 1, and for all publishes of sessions that cannot be resumed.
const COMMON_IDS: RangeInclusive<u16> = WINDOW_MAX + 1..=FIRST_NODE_ID - 1;
const FIRST_NODE_ID: u16 = 4096;
/// The highest node [`Slot`] that fits into the packet ids. Nodes with higher slots share its range of QoS 2 ids.
const LAST_SLOT: u16 = 4095;

/// The coordinator that stores a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionLocation {
    Cluster,
    /// The local log of a node.
    Node(Slot),
}

#[derive(Debug)]
pub(super) struct PacketIdAllocator {
    exact: RangeInclusive<u16>,
    last_exact: u16,
    last_common: u16,
}

impl SessionLocation {
    /// Returns true if a stored session in `state` lists every id from this coordinator's range that its client may
    /// hold.
    pub(super) fn knows_held_ids(self, state: PacketIdState) -> bool {
        match (self, state) {
            (_, PacketIdState::Inherited | PacketIdState::Unknown) => false,
            (Self::Cluster, _) => true,
            (Self::Node(_), PacketIdState::Unsaved) => false,
            (Self::Node(slot), PacketIdState::Known(_)) => slot.0 < LAST_SLOT.into(),
        }
    }

    /// Returns true if an in-flight QoS 2 message of a stored session in `state` is resent with its original packet id.
    pub(super) fn keeps_id(self, state: PacketIdState, id: PacketId) -> bool {
        self.knows_held_ids(state)
            || self != Self::Cluster && state != PacketIdState::Unknown && issuer_of(id).is_some()
    }

    fn ids(self) -> RangeInclusive<u16> {
        let Self::Node(slot) = self else {
            return CLUSTER_IDS;
        };
        let slot = u16::try_from(slot.0).map_or(LAST_SLOT, |it| it.min(LAST_SLOT));
        let first = FIRST_NODE_ID + slot * LOCAL_WINDOW_MAX;
        first..=first + (LOCAL_WINDOW_MAX - 1)
    }
}

impl PacketIdAllocator {
    /// Creates the id allocator of a connection. `home` is the coordinator that stores the session, or `None` for a
    /// session that ends with its connection.
    pub(super) fn new(
        home: Option<SessionLocation>,
        state: PacketIdState,
        connection: ConnectionId,
    ) -> Self {
        // Choose the first id so that a late acknowledgement from the previous connection is unlikely to match a new
        // publish.
        let last_id = match state {
            PacketIdState::Unsaved => 0,
            PacketIdState::Known(last) => last.get(),
            _ => connection.seed() as u16 % FIRST_NODE_ID,
        };
        Self {
            exact: home.map_or(COMMON_IDS, SessionLocation::ids),
            last_exact: 0,
            last_common: last_id.clamp(WINDOW_MAX, *COMMON_IDS.end()),
        }
    }

    /// Returns the [`PacketIdState`] to save while the session knows exactly which ids its client holds.
    pub(super) fn known(&self) -> PacketIdState {
        PacketId::new(self.last_common).map_or(PacketIdState::Unsaved, PacketIdState::Known)
    }

    /// Returns all ids for QoS 2.
    pub(super) fn exact(&self) -> impl Iterator<Item = PacketId> + use<> {
        self.exact.clone().filter_map(PacketId::new)
    }

    pub(super) fn exact_count(&self) -> usize {
        self.exact.len()
    }

    pub(super) fn next_exact(&mut self, is_free: impl Fn(PacketId) -> bool) -> PacketId {
        // Fall back to an id from the QoS 1 range. A session saved by an older Hark release may have in-flight QoS 1
        // publishes that occupy all the QoS 2 ids.
        next_in(&self.exact, &mut self.last_exact, &is_free)
            .unwrap_or_else(|| self.next_common(is_free))
    }

    pub(super) fn next_common(&mut self, is_free: impl Fn(PacketId) -> bool) -> PacketId {
        #[expect(clippy::expect_used, reason = "there are more ids than any window")]
        next_in(&COMMON_IDS, &mut self.last_common, &is_free).expect("a free packet id")
    }
}

/// Returns the slot of the node whose QoS 2 range contains this id, if the range belongs to only one node.
pub(crate) fn issuer_of(id: PacketId) -> Option<Slot> {
    let slot = id.get().checked_sub(FIRST_NODE_ID)? / LOCAL_WINDOW_MAX;
    (slot < LAST_SLOT).then_some(Slot(slot.into()))
}

/// Returns the packet ids for QoS 1. A stored QoS 2 message that has one of these ids is resent as a new message,
/// unless the ids that the client holds are known.
pub(crate) fn common_ids() -> impl Iterator<Item = PacketId> {
    COMMON_IDS.filter_map(PacketId::new)
}

/// Returns the first free id after `last`, and wraps around.
fn next_in(
    range: &RangeInclusive<u16>,
    last: &mut u16,
    is_free: &impl Fn(PacketId) -> bool,
) -> Option<PacketId> {
    let after = last.saturating_add(1).max(*range.start())..=*range.end();
    let mut ids = after.chain(range.clone()).filter_map(PacketId::new);
    ids.find(|it| is_free(*it)).inspect(|it| *last = it.get())
}
