//! Chooses the ids of the publishes towards a client.
//!
//! A client drops a QoS 2 publish if it holds that id from an earlier one (section 4.3.3). In gossip mode, several coordinators
//! can have diverging copies of a session. So each coordinator has its own range of QoS 2 ids, and knows which of them are held.

use core::ops::RangeInclusive;

use model::Slot;

use crate::limits::{LOCAL_WINDOW_MAX, WINDOW_MAX};
use crate::{ConnectionId, PacketId, SessionProgress};

const CLUSTER_IDS: RangeInclusive<u16> = 1..=WINDOW_MAX;
/// For QoS 1, and for sessions that cannot be resumed.
const COMMON_IDS: RangeInclusive<u16> = WINDOW_MAX + 1..=FIRST_NODE_ID - 1;
const FIRST_NODE_ID: u16 = 4096;
/// The later slots share the range of this one.
const LAST_SLOT: u16 = 4095;

/// The coordinator that stores a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Home {
    Cluster,
    /// The local log of a node.
    Node(Slot),
}

#[derive(Debug)]
pub(super) struct PacketIds {
    exact: RangeInclusive<u16>,
    last_exact: u16,
    last_common: u16,
}

impl Home {
    /// Returns true if a stored session with this last packet id lists all ids of this home that its client may hold.
    pub(super) fn knows_held_ids(self, last_id: u16) -> bool {
        match self {
            _ if last_id >= SessionProgress::INHERITED_PACKET_ID => false,
            Self::Cluster => true,
            // A session that was never saved may have replaced one that its client still has.
            Self::Node(slot) => last_id != 0 && slot.0 < LAST_SLOT.into(),
        }
    }

    /// Returns true if the open publishes of a stored session with this last packet id have the ids that its client knows.
    pub(super) fn knows_open_ids(self, last_id: u16) -> bool {
        self.knows_held_ids(last_id)
            || self != Self::Cluster && matches!(last_id, 0 | SessionProgress::INHERITED_PACKET_ID)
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

impl PacketIds {
    /// Continues after `last_id`. A session without a home ends with its connection.
    pub(super) fn new(home: Option<Home>, last_id: u16, connection: ConnectionId) -> Self {
        // A late acknowledgement from the previous connection should not match a new publish.
        let last_id = match last_id {
            SessionProgress::INHERITED_PACKET_ID.. => connection.seed() as u16 % FIRST_NODE_ID,
            known => known,
        };
        Self {
            exact: home.map_or(COMMON_IDS, Home::ids),
            last_exact: 0,
            last_common: last_id.clamp(WINDOW_MAX, *COMMON_IDS.end()),
        }
    }

    /// Returns the id to store. It is neither 0 nor a mark of unknown or inherited ids.
    pub(super) const fn last(&self) -> u16 {
        self.last_common
    }

    /// Returns all ids for QoS 2.
    pub(super) fn exact(&self) -> impl Iterator<Item = PacketId> + use<> {
        self.exact.clone().filter_map(PacketId::new)
    }

    pub(super) fn is_exact(&self, id: PacketId) -> bool {
        self.exact.contains(&id.get())
    }

    pub(super) fn exact_count(&self) -> usize {
        self.exact.len()
    }

    pub(super) fn next_exact(&mut self, is_free: impl Fn(PacketId) -> bool) -> PacketId {
        // An earlier release may have left open QoS 1 publishes with all these ids.
        next_in(&self.exact, &mut self.last_exact, &is_free)
            .unwrap_or_else(|| self.next_common(is_free))
    }

    pub(super) fn next_common(&mut self, is_free: impl Fn(PacketId) -> bool) -> PacketId {
        #[expect(clippy::expect_used, reason = "there are more ids than any window")]
        next_in(&COMMON_IDS, &mut self.last_common, &is_free).expect("a free packet id")
    }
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
