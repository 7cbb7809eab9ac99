//! Sends profiles to the other nodes.
//!
//! A node sends its own profile to every node. A hub also relays all profiles to the edge nodes, and to the next two
//! live hubs in id order, wrapping around. That is how a new node learns the profiles of nodes that are down. Finally,
//! a node sends each node's profile back to that node, in case the node has lost its disk. Nothing is sent while
//! nothing changes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_partitions::revision::RevisionWatcher;
use broker_remote::unexpected;
use model::{Incarnation, Instant, NodeId};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::rpc::{Request, Response};
use super::{NodeDirectory, NodeProfile};

/// Interval between checks for restarted nodes, and between retries of failed calls.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The longest time that a slow node can delay a change of subscriptions.
const SHARE_TIMEOUT: Duration = Duration::from_millis(300);
const RELAY_SUCCESSORS: usize = 2;
const CONCURRENT_CALLS: usize = 16;
/// A message is full once its profiles have this many entries.
const ENTRIES_PER_MESSAGE: usize = 4096;

/// The state of the exchange with one other node. A restart of that node resets it.
#[derive(Debug, Default)]
pub(super) struct PeerExchange {
    incarnation: Incarnation,
    /// True if the last exchange with the peer succeeded.
    is_responsive: bool,
    /// The version of each node's profile that the peer has acknowledged.
    acknowledged: HashMap<NodeId, u64>,
    is_call_running: bool,
    retry_at: Option<Instant>,
}

#[derive(Debug)]
struct ProfileDelivery {
    to: NodeId,
    incarnation: Incarnation,
    profiles: Vec<Arc<NodeProfile>>,
}

impl NodeDirectory {
    pub async fn share_profiles(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut calls = JoinSet::new();
        loop {
            while calls.try_join_next().is_some() {}
            for delivery in self.due_deliveries(CONCURRENT_CALLS.saturating_sub(calls.len())) {
                let directory = Arc::clone(&self);
                calls.spawn(async move {
                    directory.deliver(delivery).await;
                    directory.deliveries.advance();
                });
            }
            tokio::select! {
                biased;
                () = stopped.changed() => break,
                () = self.changed.notified() => {}
                () = sleep(CHECK_INTERVAL) => {}
            }
        }
        calls.shutdown().await;
    }

    /// Waits briefly until the reachable nodes have this node's profile, so that a client sees its change whichever
    /// node it asks next.
    pub async fn until_shared(&self) {
        let me = self.node.id();
        let version = self.own().version;
        let is_awaited = |id: NodeId| {
            let is_up = self.node.is_up(id);
            let peers = self.peers.lock();
            is_up
                && peers.get(&id).is_some_and(|peer| {
                    peer.is_responsive && peer.acknowledged.get(&me).copied().unwrap_or(0) < version
                })
        };
        let is_shared = || !self.node.other_hubs().into_iter().any(is_awaited);
        // The profile is on disk, and is delivered later if this times out.
        let _ = timeout(SHARE_TIMEOUT, self.deliveries.until(is_shared)).await;
    }

    pub(crate) fn note_sender(&self, node: NodeId) {
        if let Some(peer) = self.peers.lock().get_mut(&node) {
            peer.is_responsive = true;
            peer.retry_at = None;
        }
    }

    /// Returns up to `limit` deliveries, and marks them as running.
    fn due_deliveries(&self, limit: usize) -> Vec<ProfileDelivery> {
        let profiles = self.profiles.lock().clone();
        if profiles.is_empty() {
            return Vec::new();
        }

        let me = self.node.id();
        let catalog = self.node.catalog();
        let now = self.node.now();
        let higher = catalog.nodes().filter(|node| node.id > me);
        let ring = higher.chain(catalog.nodes().filter(|node| node.id < me));
        let live: Vec<_> = ring.filter(|node| self.node.is_up(node.id)).collect();

        let mut peers = self.peers.lock();
        let mut deliveries = Vec::new();
        let mut successors = 0;
        for node in live {
            let peer = peers.entry(node.id).or_default();
            if peer.incarnation != node.incarnation {
                *peer = PeerExchange {
                    incarnation: node.incarnation,
                    ..PeerExchange::default()
                };
            }

            // Edge nodes do not relay profiles to hubs. They learn of each other only from the hubs, so they are sent
            // all profiles.
            let is_successor =
                node.is_edge() || successors < RELAY_SUCCESSORS && !self.node.cluster.is_edge();
            successors += usize::from(!node.is_edge());

            let must_wait =
                peer.is_call_running || peer.retry_at > Some(now) || deliveries.len() == limit;
            if must_wait {
                continue;
            }

            let profiles = if is_successor {
                peer.unacknowledged(profiles.values())
            } else {
                peer.unacknowledged([me, node.id].iter().filter_map(|id| profiles.get(id)))
            };
            if !profiles.is_empty() {
                peer.is_call_running = true;
                deliveries.push(ProfileDelivery {
                    to: node.id,
                    incarnation: node.incarnation,
                    profiles,
                });
            }
        }
        deliveries
    }

    async fn deliver(&self, delivery: ProfileDelivery) {
        let profiles = delivery.profiles.iter().map(|it| NodeProfile::clone(it));
        let profiles = profiles.collect();
        let sent = self.call(delivery.to, Request::Profiles { profiles }).await;
        let now = self.node.now();
        let mut peers = self.peers.lock();
        let peer = peers.get_mut(&delivery.to);
        let Some(peer) = peer.filter(|peer| peer.incarnation == delivery.incarnation) else {
            return;
        };
        peer.is_call_running = false;
        peer.is_responsive = matches!(sent, Ok(Response::Done));
        match sent {
            Ok(Response::Done) => {
                let versions = delivery.profiles.iter().map(|it| (it.node, it.version));
                peer.acknowledged.extend(versions);
                self.changed.notify_one();
            }
            other => {
                let reason = unexpected(delivery.to, other);
                tracing::debug!(node = %delivery.to, reason = reason.to_string(), "node profiles were not delivered");
                peer.retry_at = Some(now.after(CHECK_INTERVAL));
            }
        }
    }
}

impl PeerExchange {
    /// Returns the profiles that the node lacks, as many as fit in one message.
    fn unacknowledged<'a>(
        &self,
        profiles: impl Iterator<Item = &'a Arc<NodeProfile>>,
    ) -> Vec<Arc<NodeProfile>> {
        let mut entries = 0;
        let lacking = profiles.filter(|it| self.acknowledged.get(&it.node) < Some(&it.version));
        let fitting = lacking.take_while(|profile| {
            let has_room = entries < ENTRIES_PER_MESSAGE;
            entries += profile.entries() + 1;
            has_room
        });
        fitting.cloned().collect()
    }
}
