//! Checks the identity that a connecting peer claims against the catalog.

use alloc::sync::Arc;
use alloc::vec::Vec;

use model::{BootId, ClusterId, Incarnation, NodeId, StorageId};

use crate::{Catalog, Node, Refusal};

/// The identity that a peer sends at the start of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerIdentity {
    /// `None` until the peer has joined a cluster.
    pub cluster: Option<ClusterId>,
    /// `None` until the peer has joined a cluster.
    pub id: Option<NodeId>,
    pub storage: StorageId,
    pub boot: BootId,
    /// The id of the peer's last boot (process start) that the cluster has confirmed, and of those that the peer has
    /// tried to register since. See [`crate::Registration::known_boots`].
    pub known_boots: Vec<BootId>,
    /// The peer's last confirmed incarnation, or 0. If the peer's identity differs from the catalog's record, this
    /// number shows which is out of date: this node's catalog, or the peer's data directory.
    pub incarnation: Incarnation,
}

impl Catalog {
    /// Checks that a peer may connect as a cluster member.
    ///
    /// Rejects only claims that are certainly wrong. An unknown peer is accepted, because a newly registered node has
    /// an empty catalog. A peer with a newer incarnation than the catalog's is accepted too, because that peer may be
    /// the one that brings this node up to date.
    pub fn admit(&self, claim: &PeerIdentity) -> Result<(), Refusal> {
        let Some(ours) = self.cluster else {
            return Ok(());
        };
        if let Some(theirs) = claim.cluster.filter(|theirs| *theirs != ours) {
            return Err(Refusal::OtherCluster { theirs, ours });
        }
        // Check the node id even if the claim has no cluster id.
        let Some(id) = claim.id else {
            return Ok(());
        };
        if self.is_removed(id) {
            return Err(Refusal::Removed(id));
        }
        match self.owner(id, claim.storage) {
            Some(node) if node.id != id => Err(Refusal::OtherId {
                registered: node.id,
            }),
            _ => self.admit_as(id, claim),
        }
    }

    /// Returns the node registered with `storage`. Tries `id` first to avoid a scan, because this runs for every RPC.
    fn owner(&self, id: NodeId, storage: StorageId) -> Option<&Node> {
        let there = self.node(id).filter(|node| node.storage == storage);
        there
            .or_else(|| self.node_of_storage(storage))
            .map(Arc::as_ref)
    }

    fn admit_as(&self, id: NodeId, claim: &PeerIdentity) -> Result<(), Refusal> {
        let Some(node) = self.node(id) else {
            return Ok(());
        };
        // The certificate proves only the node id, so an edge node could claim to be a hub.
        if node.is_edge() && !claim.is_edge() {
            return Err(crate::edge::not_a_hub(id));
        }
        if node.awaits_disk && claim.storage == node.storage {
            return Err(Refusal::DiskForgotten(id));
        }
        if claim.incarnation > node.incarnation {
            return Ok(());
        }
        if claim.storage != node.storage {
            return Err(Refusal::OtherDisk {
                id,
                registered: node.storage,
                given: claim.storage,
            });
        }
        if claim.boot == node.boot || claim.known_boots.contains(&node.boot) {
            return Ok(());
        }
        Err(Refusal::OldCopy(id))
    }
}
