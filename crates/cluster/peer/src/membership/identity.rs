//! The identity of a member in the gossip protocol.

use std::net::SocketAddr;

use foca::Identity;
use model::{BootId, Incarnation, NodeId};

/// The identity of one process of a node. Of two identities with the same node id, the greater one replaces the other.
/// `Ord` is derived, so the order of the fields matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId {
    pub node: NodeId,
    /// The number of times that the catalog has registered this node. It increases with every restart.
    pub incarnation: Incarnation,
    /// The boot id. In comparisons it is only a tie-breaker, because the catalog never assigns an incarnation twice.
    pub boot: BootId,
    /// The number of times that this process rejoined under a new identity after being declared down.
    pub renewals: u32,
    /// The UDP address that the member reports for itself. Peers prefer to resolve its registered address instead.
    pub address: SocketAddr,
}

impl MemberId {
    /// The placeholder for a member whose incarnation and boot id are unknown.
    pub(super) const UNKNOWN_PROCESS: (Incarnation, BootId) =
        (Incarnation(0), BootId::from_bytes([0; 16]));

    /// Returns the key that orders the processes of one node, oldest first.
    pub const fn process(&self) -> (Incarnation, BootId) {
        (self.incarnation, self.boot)
    }

    /// Creates a placeholder identity for first contact with a node.
    pub(super) const fn unknown(node: NodeId, address: SocketAddr) -> Self {
        let (incarnation, boot) = Self::UNKNOWN_PROCESS;
        Self {
            node,
            incarnation,
            boot,
            renewals: 0,
            address,
        }
    }
}

impl Identity for MemberId {
    type Addr = NodeId;

    fn renew(&self) -> Option<Self> {
        let renewals = self.renewals.checked_add(1)?;
        Some(Self { renewals, ..*self })
    }

    fn addr(&self) -> NodeId {
        self.node
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self > adversary
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_identity_of_a_node_takes_precedence() {
        let id = |incarnation, boot, renewals| MemberId {
            node: NodeId(1),
            incarnation: Incarnation(incarnation),
            boot: BootId::from_bytes([boot; 16]),
            renewals,
            address: SocketAddr::from(([127, 0, 0, 1], 7946)),
        };
        let ascending = [id(1, 9, 7), id(2, 1, 0), id(2, 1, 1), id(2, 5, 0)];
        for pair in ascending.windows(2) {
            assert!(pair[1].win_addr_conflict(&pair[0]));
            assert!(!pair[0].win_addr_conflict(&pair[1]));
        }
        let renewed = id(2, 1, 0).renew().unwrap();
        assert_eq!(renewed, id(2, 1, 1));
        assert_eq!(renewed.process(), id(2, 1, 0).process());
        assert_eq!(id(2, 1, u32::MAX).renew(), None);
    }
}
