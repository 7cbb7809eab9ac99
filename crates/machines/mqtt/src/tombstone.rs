//! Tombstones record that a session has ended. A coordinator keeps them because an unreachable node may still have a
//! copy of the session.

use alloc::sync::Arc;
use core::time::Duration;

use model::Timestamp;
use sorted::{SortedMap, SortedSet};

use crate::{ClientId, ConnectionId, NodeRun, SessionExpiry, SessionHeader, StoredSession};

/// The memory of a tombstone and its index entry, without the client id and the user's name.
const TOMBSTONE_BYTES: usize = 224;
/// The revision that marks a [`SessionHeader`] as a tombstone. No real session is saved this often.
const FINAL_REVISION: u64 = u64::MAX;

/// A marker that ends all copies of a user's session whose last connection began before a given time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tombstone {
    pub before: Timestamp,
    /// The connection that ended its own session. If the session ended in another way, this id has the number 0 and
    /// identifies only the node.
    pub connection: ConnectionId,
    pub user: Option<Arc<str>>,
    /// True if a persistent session is known to have ended. Most clean starts do not end one.
    pub is_confirmed: bool,
}

/// The tombstones of one log. When they exceed a size limit, the oldest are dropped, starting with the unconfirmed
/// ones.
#[derive(Debug, Default)]
pub(crate) struct Tombstones {
    by_client: SortedMap<ClientId, Tombstone>,
    eviction_order: SortedSet<(bool, Timestamp, ClientId)>,
    bytes: usize,
    bytes_max: usize,
}

impl Tombstone {
    /// Returns the tombstone of a persistent session that its last connection has ended.
    pub fn of(ended: &SessionHeader) -> Self {
        Self {
            before: ended.connected_at.after(Duration::from_millis(1)),
            connection: ended.connection,
            user: ended.user.clone(),
            is_confirmed: true,
        }
    }

    /// Returns the tombstone of a session that `node` deletes without publishing its will.
    pub fn of_deletion(deleted: &SessionHeader, node: NodeRun) -> Self {
        Self {
            connection: placeholder(node),
            ..Self::of(deleted)
        }
    }

    /// Returns the tombstone that a connection implies for all earlier copies of its session. There is one if the
    /// connection is a clean start, or if its session is not persistent.
    pub fn implied_by(header: &SessionHeader) -> Option<Self> {
        let is_clean_start = !header.is_resumed && !header.lacks_predecessor;
        (is_clean_start || !header.expiry.is_persistent()).then(|| Self {
            before: header.connected_at,
            connection: placeholder(header.connection.owner),
            user: header.user.clone(),
            is_confirmed: false,
        })
    }

    /// Decodes a header made by [`Self::to_header`]. Returns `None` for the header of a real session.
    pub fn from_header(header: &SessionHeader) -> Option<Self> {
        header.is_tombstone().then(|| Self {
            before: header.connected_at,
            connection: header.connection,
            user: header.user.clone(),
            is_confirmed: header.is_resumed,
        })
    }

    /// Converts the tombstone to the header of a session that has ended with its connection. Tombstones are stored and
    /// sent in this form, because it also makes a node of release 0.4.0 end its copy.
    pub fn to_header(&self) -> SessionHeader {
        SessionHeader {
            user: self.user.clone(),
            connection: self.connection,
            connected_at: self.before,
            is_resumed: self.is_confirmed,
            lineage: 0,
            lacks_predecessor: false,
            revision: FINAL_REVISION,
            offline_since: Some(self.before),
            expiry: SessionExpiry::AT_DISCONNECT,
            will: None,
        }
    }

    pub fn to_session(&self) -> StoredSession {
        StoredSession::empty(self.to_header())
    }

    /// Returns true if this tombstone ends a copy. A session without a user may be ended by any user's tombstone.
    pub fn covers(&self, copy: &SessionHeader) -> bool {
        copy.connected_at < self.before && (copy.user.is_none() || copy.user == self.user)
    }

    /// Returns the later of two tombstones. The result is confirmed if either of them is.
    #[must_use]
    pub fn merged(self, other: Self) -> Self {
        let is_confirmed = self.is_confirmed || other.is_confirmed;
        Self {
            is_confirmed,
            ..self.max(other)
        }
    }

    fn size(&self, client: &str) -> usize {
        TOMBSTONE_BYTES + client.len() + self.user.as_ref().map_or(0, |it| it.len())
    }
}

impl SessionHeader {
    pub const fn is_tombstone(&self) -> bool {
        self.revision == FINAL_REVISION && !self.expiry.is_persistent()
    }
}

impl Tombstones {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            ..Self::default()
        }
    }

    pub(crate) fn get(&self, client: &str) -> Option<&Tombstone> {
        self.by_client.get(client)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ClientId, &Tombstone)> {
        self.by_client.iter()
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn insert(&mut self, client: ClientId, tombstone: Tombstone) {
        self.remove(&client);
        self.bytes += tombstone.size(&client);
        let rank = (tombstone.is_confirmed, tombstone.before, client.clone());
        self.eviction_order.insert(rank);
        self.by_client.insert(client, tombstone);

        while self.bytes > self.bytes_max
            && let Some((_, _, oldest)) = self.eviction_order.pop_first()
        {
            self.remove(&oldest);
        }
    }

    pub(crate) fn remove(&mut self, client: &ClientId) {
        if let Some(tombstone) = self.by_client.remove(client) {
            self.bytes -= tombstone.size(client);
            let rank = (tombstone.is_confirmed, tombstone.before, client.clone());
            self.eviction_order.remove(&rank);
        }
    }
}

/// Returns a connection id that is never used by a real connection, because a node numbers its connections from 1.
const fn placeholder(owner: NodeRun) -> ConnectionId {
    ConnectionId { owner, number: 0 }
}
