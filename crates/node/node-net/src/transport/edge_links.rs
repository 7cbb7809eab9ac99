//! Calls between an edge node and a hub. They use no relay, and the edge node opens every connection.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use model::ClusterId;
use model::{Clock as _, Instant, NodeId, Timestamp};
use peer::Rejection;
use peer::{CallError, SentFlag, Service, ServiceLane};
use tasks::join_all;

use super::PeerLinks;

const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of round-trip times that are added to [`PING_TIMEOUT`], because a ping may need a new connection.
const PING_ROUND_TRIPS: u32 = 8;

/// The state of the connection between an edge node and a hub, as seen from this node, which may be either one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LinkState {
    pub is_connected: bool,
    /// The time at which `is_connected` last changed.
    pub since: Instant,
    /// That time on the wall clock.
    pub since_wall: Timestamp,
}

impl PeerLinks {
    pub fn is_edge(&self) -> bool {
        self.0.state.is_edge()
    }

    /// Returns whether this node or `other` is an edge node.
    pub(crate) fn is_edge_link(&self, other: NodeId) -> bool {
        // Also check for a connection: a hub that restarts as an edge node connects before the catalog lists it as an
        // edge node.
        self.is_edge() || self.is_connected(other) || self.0.state.view().is_edge(other)
    }

    pub fn is_connected(&self, other: NodeId) -> bool {
        self.0.peers.callback(other).is_some_and(|it| it.is_open)
    }

    /// Returns the state of the callback connection between this node and `other`, or `None` until the first one has
    /// been opened or has failed.
    pub(crate) fn presence(&self, other: NodeId) -> Option<LinkState> {
        let callback = self.0.peers.callback(other)?;
        let clock = self.0.clock;
        let ago = callback.since.elapsed();
        let since_start = clock.now().since(Instant::ZERO).saturating_sub(ago);
        Some(LinkState {
            is_connected: callback.is_open,
            since: Instant::ZERO.after(since_start),
            since_wall: clock.wall().before(ago),
        })
    }

    /// Connects this edge node to a hub, and serves the hub's calls. Returns why the connection ended.
    pub fn serve_callbacks<'a>(
        &'a self,
        hub: NodeId,
        address: &'a str,
        on_open: &'a (dyn Fn() + Sync),
    ) -> BoxFuture<'a, Result<String, CallError>> {
        Box::pin(async move {
            let on_open = || {
                *self.0.other_cluster.lock() = None;
                on_open();
            };
            let served = self.0.peers.serve_callbacks(hub, address, &on_open).await;
            if let Err(CallError::Refused(rejection)) = &served {
                self.note_other_cluster(rejection);
            }
            // The other connections have probably died with this one, and would delay the next calls to the hub.
            self.0.peers.disconnect(address);
            self.0.outdated.note(hub, served.as_ref().err());
            served.inspect_err(|error| self.note_rejection(hub, error))
        })
    }

    /// If this edge node cannot use its hubs because they were restored from a backup, returns the reason and the
    /// remedy.
    pub fn stranded(&self) -> Option<String> {
        let is_away = !self
            .0
            .state
            .view()
            .hubs()
            .any(|hub| self.is_connected(hub.id));
        let other = self.0.other_cluster.lock().filter(|_| is_away);
        let lost = self.0.lost_history.get().copied();
        lost.map(lost_history_advice)
            .or_else(|| other.map(other_cluster_advice))
    }

    /// Records the cluster id if this edge node has rejected a hub for belonging to another cluster.
    pub fn note_other_cluster(&self, rejection: &Rejection) {
        if let Some(cluster) = rejection.other_cluster.filter(|_| self.is_edge())
            && self.0.other_cluster.lock().replace(cluster) != Some(cluster)
        {
            tracing::warn!("{}", other_cluster_advice(cluster));
        }
    }

    /// Makes this edge node operate on its own until it has rejoined, because its hubs have been rolled back to an
    /// earlier state.
    pub fn leave_hubs(&self, cluster: ClusterId) {
        if self.0.lost_history.set(cluster).is_ok() {
            tracing::warn!("{}", lost_history_advice(cluster));
        }
        self.catalog()
            .hubs()
            .for_each(|hub| self.0.peers.close_callback(hub.id));
    }

    pub fn has_left_hubs(&self) -> bool {
        self.0.lost_history.get().is_some()
    }

    /// Pings the other hubs, and closes the connections to those that do not answer. When one connection ends, the
    /// whole uplink is probably down.
    pub async fn check_other_hubs(&self) {
        let check = async |hub: NodeId| {
            let timeout =
                PING_TIMEOUT + self.round_trip(hub).unwrap_or_default() * PING_ROUND_TRIPS;
            let is_silent = self
                .call(hub, Service::Ping, Bytes::new(), timeout)
                .await
                .is_err();
            // Keep a slow link open, because a ping is easily delayed on a saturated link.
            if is_silent && !self.link_speed(hub).is_slow() {
                self.0.peers.close_callback(hub);
            }
        };
        let catalog = self.catalog();
        let hubs = catalog
            .hubs()
            .map(|hub| hub.id)
            .filter(|hub| self.is_connected(*hub));
        join_all(hubs.map(check)).await;
    }

    pub(super) async fn call_over_edge_link(
        &self,
        to: NodeId,
        service: Service,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, CallError> {
        if !self.is_edge() {
            return self.0.peers.call_back(to, service, body, deadline).await;
        }
        let unreachable = |reason: &str| CallError::Unreachable {
            address: format!("node {to}"),
            reason: reason.to_owned(),
        };
        if self.0.state.view().is_edge(to) {
            return Err(unreachable("edge nodes do not connect to each other"));
        }
        if self.presence(to).is_some_and(|it| !it.is_connected) {
            return Err(unreachable("this edge node is not connected to it"));
        }
        let on = ServiceLane::from(service);
        let dispatch = SentFlag::default();
        let response = self.call_directly(to, on, body, deadline, &dispatch).await;
        if let Err(CallError::Unreachable { .. } | CallError::Lost { .. }) = response {
            self.0.peers.close_callback(to);
        }
        response
    }
}

fn other_cluster_advice(cluster: ClusterId) -> String {
    format!(
        "the hubs now belong to cluster {cluster}, so this edge node works alone and sends nothing; if they were restored or \
         recovered, stop it, run `hark node recover --rejoin {cluster} --data DIR --yes`, and start it"
    )
}

fn lost_history_advice(cluster: ClusterId) -> String {
    format!(
        "the hubs were restored while this edge node was away, so it works alone and sends nothing; stop it, run \
         `hark node recover --rejoin {cluster} --data DIR --yes`, and start it. It keeps its messages"
    )
}
