//! The sessions that a client or an operator has ended in a local log, while the cluster may still have copies of them.

use model::Timestamp;
use sorted::SortedMap;

use crate::{ClientId, ConnectionId, SessionHeader};

/// The memory of a tombstone, without its client id.
const TOMBSTONE_BYTES: usize = 128;

/// Identifies a deleted session by its last connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tombstone {
    pub(crate) connection: ConnectionId,
    pub(crate) connected_at: Timestamp,
    pub(crate) lineage: u64,
}

#[derive(Debug, Default)]
pub struct Tombstones {
    by_client: SortedMap<ClientId, Tombstone>,
    bytes: usize,
}

impl Tombstone {
    pub const fn of(deleted: &SessionHeader) -> Self {
        Self {
            connection: deleted.connection,
            connected_at: deleted.connected_at,
            lineage: deleted.lineage,
        }
    }

    /// Returns a tombstone if a client's request has ended a persistent session, or has made it end with its connection.
    pub fn of_change(before: &SessionHeader, after: Option<&SessionHeader>) -> Option<Self> {
        let continues =
            after.is_some_and(|it| it.lineage == before.lineage && it.expiry.is_persistent());
        (before.expiry.is_persistent() && !continues).then(|| Self::of(before))
    }

    /// Returns true while the local log keeps the ended session, which it does until the will is published.
    pub fn awaits_will(self, local: Option<&SessionHeader>) -> bool {
        local.is_some_and(|it| it.connection == self.connection)
    }

    /// Returns true for a copy of the deleted session, and for one of an earlier session that the same node has replaced.
    pub fn covers(self, copy: &SessionHeader) -> bool {
        let is_related = copy.lineage == self.lineage
            || copy.connection.owner.node == self.connection.owner.node;
        copy.connection == self.connection || (is_related && copy.connected_at < self.connected_at)
    }
}

impl Tombstones {
    pub fn get(&self, client: &str) -> Option<Tombstone> {
        self.by_client.get(client).copied()
    }

    pub fn set(&mut self, client: &ClientId, tombstone: Option<Tombstone>) {
        let size = TOMBSTONE_BYTES + client.len();
        if self.by_client.remove(client).is_some() {
            self.bytes -= size;
        }
        if let Some(tombstone) = tombstone {
            self.by_client.insert(client.clone(), tombstone);
            self.bytes += size;
        }
    }

    pub fn clients(&self) -> impl Iterator<Item = &ClientId> {
        self.by_client.keys()
    }

    pub const fn bytes(&self) -> usize {
        self.bytes
    }
}
