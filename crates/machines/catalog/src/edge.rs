//! Edge nodes: cluster members that are often offline, and on which no other node depends. All other nodes are *hubs*.
//!
//! A flag in the boot id (the id that a node generates at each start) marks a node as an edge node, so the role is
//! visible in every handshake. See `docs/decisions/2026-12-30-edge-nodes.md`.

mod commands;
mod confinement;
mod redaction;
mod rights;

use alloc::sync::Arc;

use model::{BootId, NodeId};

pub use self::confinement::{Confinement, ConfinementChanges, VERSION_OF_CONFINEMENT};
pub(crate) use self::rights::not_a_hub;
pub use self::rights::{EdgeRefusal, EdgeRights};
use crate::version::{FLAGS_POSITION, version_of};
use crate::{Catalog, Node, PeerIdentity};

/// The first version that supports edge nodes. The cluster version must be raised to it before an edge node registers.
pub const VERSION_OF_EDGES: u8 = 16;
/// The bit of a boot id's flags that marks an edge node.
pub(crate) const EDGE_FLAG: u8 = 0x80;

/// Marks a boot id from [`crate::new_boot_id`] as that of an edge node.
pub fn edge_boot_id(boot: BootId) -> BootId {
    let mut bytes = *boot.as_bytes();
    bytes[FLAGS_POSITION] |= EDGE_FLAG;
    BootId::from_bytes(bytes)
}

pub fn is_edge_boot(boot: BootId) -> bool {
    boot.as_bytes()[FLAGS_POSITION] & EDGE_FLAG != 0 && version_of(boot) >= Some(VERSION_OF_EDGES)
}

impl Node {
    pub fn is_edge(&self) -> bool {
        is_edge_boot(self.boot)
    }
}

impl PeerIdentity {
    pub fn is_edge(&self) -> bool {
        is_edge_boot(self.boot)
    }
}

impl Catalog {
    /// Returns the nodes that are not edge nodes, ordered by id.
    pub fn hubs(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes().filter(|node| !node.is_edge())
    }

    pub fn is_edge(&self, id: NodeId) -> bool {
        self.node(id).is_some_and(|node| node.is_edge())
    }
}
