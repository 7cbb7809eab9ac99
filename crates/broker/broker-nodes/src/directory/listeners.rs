//! The addresses that nodes advertise for their extra client ports. The ports of different nodes correspond to each
//! other by their position in the list.
//!
//! The addresses cannot change while a node runs, and clients are sent only to live nodes. So the addresses are not
//! stored. A node that has extra ports asks each other hub for them, and again whenever that hub has restarted.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_remote::unexpected;
use futures_util::{StreamExt as _, stream};
use model::{Incarnation, NodeId};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::sync::watch;
use tokio::time::sleep;

use super::NodeDirectory;
use super::rpc::{Request, Response};

/// Interval between checks for restarted nodes, and between retries of failed calls.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
const CONCURRENT_CALLS: usize = 16;

/// The advertised `host:port` of each extra port of a node, if it has one.
type Addresses = Vec<Option<String>>;

#[derive(Debug, Default)]
pub(super) struct Listeners {
    /// `None` until this node has opened its ports.
    own: watch::Sender<Option<Addresses>>,
    others: Mutex<HashMap<NodeId, (Incarnation, Addresses)>>,
}

impl NodeDirectory {
    pub fn advertise_listeners(&self, addresses: Addresses) {
        self.listeners.own.send_replace(Some(addresses));
    }

    pub(crate) fn own_listeners(&self) -> Option<Addresses> {
        self.listeners.own.borrow().clone()
    }

    /// Returns the address that each node advertises for an extra port. Omits the nodes that have not responded yet.
    pub fn listener_addresses(&self, index: usize) -> SortedMap<NodeId, Option<String>> {
        let of = |addresses: &Addresses| addresses.get(index).cloned().flatten();
        let own = self.own_listeners().map(|it| (self.node.id(), of(&it)));
        let others = self.listeners.others.lock();
        let others = others.iter().map(|(node, (_, it))| (*node, of(it)));
        SortedMap::from_iter(others.chain(own))
    }

    pub async fn fetch_listeners(self: Arc<Self>) {
        let has_ports = |own: &Option<Addresses>| own.as_ref().is_some_and(|it| !it.is_empty());
        // The sender lives as long as `self`.
        drop(self.listeners.own.subscribe().wait_for(has_ports).await);
        loop {
            let fetch = |(node, incarnation)| self.fetch_listeners_of(node, incarnation);
            let due = stream::iter(self.nodes_with_unknown_listeners());
            due.for_each_concurrent(CONCURRENT_CALLS, fetch).await;
            sleep(CHECK_INTERVAL).await;
        }
    }

    fn nodes_with_unknown_listeners(&self) -> Vec<(NodeId, Incarnation)> {
        let catalog = self.node.catalog();
        let mut nodes = Vec::from_iter(catalog.hubs().map(|it| (it.id, it.incarnation)));
        let known = self.listeners.others.lock();
        nodes.retain(|(id, incarnation)| known.get(id).is_none_or(|it| it.0 != *incarnation));
        drop(known);
        nodes.retain(|(id, _)| *id != self.node.id() && self.node.is_up(*id));
        nodes
    }

    async fn fetch_listeners_of(&self, node: NodeId, incarnation: Incarnation) {
        match self.call(node, Request::Listeners).await {
            Ok(Response::Listeners(addresses)) => {
                let mut others = self.listeners.others.lock();
                others.insert(node, (incarnation, addresses));
            }
            other => {
                let reason = unexpected(node, other);
                tracing::debug!(%node, reason = reason.to_string(), "cannot fetch a node's advertised addresses");
            }
        }
    }
}
