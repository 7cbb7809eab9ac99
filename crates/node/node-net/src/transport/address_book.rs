//! The addresses of other nodes.
//!
//! The catalog holds each node's address as of its last registration. A node that restarts at a new address cannot
//! register until peers can reach it. So the address in the node's probes is kept as a hint until the catalog has a
//! newer registration.
//!
//! The registered address is tried first; otherwise a copy of a data directory could displace the running original. A
//! wrong hint is harmless, because the handshake verifies the peer's identity.

use catalog::Catalog;
use http_api::PeerAddress;
use model::{Incarnation, NodeId};
use parking_lot::Mutex;
use sorted::{SortedMap, SortedSet};

#[derive(Debug, Default)]
pub struct AddressBook(Mutex<SortedMap<NodeId, AddressHint>>);

#[derive(Debug)]
struct AddressHint {
    address: PeerAddress,
    /// The node's incarnation in the catalog when the hint arrived. A later registration supersedes the hint.
    as_of: Incarnation,
}

impl AddressBook {
    pub fn add_hint(&self, id: NodeId, address: PeerAddress, catalog: &Catalog) {
        let as_of = registered(id, catalog);
        self.0.lock().insert(id, AddressHint { address, as_of });
    }

    /// Returns the addresses of a node, in the order in which to try them.
    pub fn addresses(&self, id: NodeId, catalog: &Catalog) -> Vec<String> {
        let mut hints = self.0.lock();
        let is_old = |hint: &AddressHint| hint.as_of < registered(id, catalog);
        if hints.get(&id).is_some_and(is_old) {
            hints.remove(&id);
        }
        let hint = hints.get(&id).map(|hint| hint.address.to_string());
        let known = catalog.node(id).map(|node| node.addresses.peer.clone());
        let mut addresses: Vec<String> = known.into_iter().chain(hint).collect();
        addresses.dedup();
        addresses
    }

    pub fn hinted_nodes(&self) -> SortedSet<NodeId> {
        self.0.lock().keys().copied().collect()
    }

    /// Returns all known addresses of hubs.
    pub fn everywhere(&self, catalog: &Catalog) -> SortedSet<PeerAddress> {
        let hints = self.0.lock();
        let hinted = hints.iter().filter(|(id, _)| !catalog.is_edge(**id));
        let hinted = hinted.map(|(_, hint)| hint.address.clone());
        let known = catalog.hubs().map(|node| node.addresses.peer.parse());
        hinted.chain(known.filter_map(Result::ok)).collect()
    }
}

fn registered(id: NodeId, catalog: &Catalog) -> Incarnation {
    catalog
        .node(id)
        .map_or(Incarnation(0), |node| node.incarnation)
}
