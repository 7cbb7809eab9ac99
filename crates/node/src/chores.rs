//! What a running node does beside its work.

use std::sync::Arc;

use broker::seams::{Entropy as _, OsEntropy};
use catalog::{Catalog, Node};
use control::Control;
use model::NodeId;
use peer::membership::{Gossip, Membership as _, Registered};

use super::wiring::{AddressBook, Late};
use crate::discovery;

/// Tells gossip who is in the cluster, whenever that changes, once there is gossip.
pub(super) async fn follow_roster(
    control: Control,
    gossip: Late<Arc<Gossip>>,
    book: Arc<AddressBook>,
) {
    let gossip = gossip.wait().await;
    let mut catalogs = control.watch();
    let mut told = Vec::new();
    loop {
        let roster = roster(&catalogs.borrow_and_update(), &book);
        if roster != told {
            gossip.set_roster(roster.clone());
            told = roster;
        }
        if catalogs.changed().await.is_err() {
            return;
        }
    }
}

/// Who is in the cluster, and where.
pub(super) fn roster(catalog: &Catalog, book: &AddressBook) -> Vec<Registered> {
    let listed = |node: &Arc<Node>| {
        Some(Registered {
            id: node.id,
            address: book.addresses(node.id, catalog).into_iter().next()?,
            process: (node.incarnation, node.boot),
        })
    };
    catalog.nodes().filter_map(listed).collect()
}

/// Tells the discovery service which id this node has, again and again: it may lose its map, and whoever starts must find
/// the cluster.
pub(super) async fn register(discovery: discovery::Client, control: Control, id: NodeId) {
    let mut is_away = false;
    loop {
        let registered = discovery.register(Some(id)).await;
        if let (Err(why), false) = (&registered, is_away) {
            tracing::warn!(%discovery, why, "not registered; the node runs on without");
        }
        is_away = registered.is_err();
        // Nodes that started together must not all come together.
        let mean = discovery::pause(control.view().nodes().count());
        tokio::time::sleep(mean.mul_f64(2.0 * chance())).await;
    }
}

/// From 0 to 1.
fn chance() -> f64 {
    let mut bytes = [0; 4];
    OsEntropy.fill(&mut bytes);
    f64::from(u32::from_ne_bytes(bytes)) / f64::from(u32::MAX)
}
