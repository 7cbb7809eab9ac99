//! Outgoing calls to other nodes by id, for Raft, gossip and the broker. [`services`] handles incoming calls.

mod address_book;
mod edge_links;
mod outdated;
pub mod services;

use std::cmp::Reverse;
use std::sync::{Arc, Once};
use std::time::Duration;

use bytes::Bytes;
use catalog::{Catalog, PeerIdentity, Refusal};
use control::{CatalogObserver, MemberLiveness};
use futures_util::future::BoxFuture;
use model::ClusterId;
use model::{Entropy as _, NodeId};
use parking_lot::Mutex;
use peer::membership::{Gossip, Liveness, MemberRow, MemberSyncClient, Membership as _};
use peer::{
    AdmissionPolicy, CallError, DeliveryState, DirectLinks, LinkSpeed, PeerOptions, PeerSecurity,
    Peers, RejectingSide, Rejection, RejectionCode, Routes, SentFlag, Service, ServiceLane, Target,
};
use redact::escape::escaped;
use sorted::{Order as _, SortedMap, SortedSet};
use system::{OsEntropy, SystemClock};
use tokio::time::Instant;

pub use self::address_book::AddressBook;
use self::outdated::OutdatedPeers;

const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum reconnect delay. It is short because Raft may need a returning node for its majority.
const BACKOFF_MAX: Duration = Duration::from_millis(300);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The connections to other nodes. Clones share them.
#[derive(Debug, Clone)]
pub struct PeerLinks(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    peers: Peers,
    state: CatalogObserver,
    book: AddressBook,
    gossip: Gossip,
    routes: Routes,
    clock: SystemClock,
    /// The members that have rejected this process's data directory as outdated or removed.
    final_rejections: Mutex<SortedMap<NodeId, Rejection>>,
    /// The id of a different cluster that has answered at a hub's address since this edge node last connected to a hub,
    /// if any.
    other_cluster: Mutex<Option<ClusterId>>,
    /// Set once this edge node finds that its catalog has changes that the cluster has lost in a restore. The node then
    /// no longer connects to any hub.
    lost_history: std::sync::OnceLock<ClusterId>,
    outdated: OutdatedPeers,
    missed_recovery: Once,
    /// The last connection error for each node. A call during the reconnect backoff would otherwise see only a timeout.
    last_errors: Mutex<SortedMap<NodeId, CallError>>,
}

#[derive(Debug)]
struct CatalogAdmission(CatalogObserver);

impl PeerLinks {
    /// Enables outgoing calls. Incoming calls need [`services::serve`].
    pub fn new(
        security: PeerSecurity,
        state: CatalogObserver,
        gossip: Gossip,
        clock: SystemClock,
        failure_grace: Duration,
    ) -> Self {
        let mut options = PeerOptions::new(security, OsEntropy.u64());
        options.timings.backoff_max = BACKOFF_MAX;
        options.timings.silence += failure_grace;
        Self(Arc::new(Inner {
            peers: Peers::new(options, Arc::new(CatalogAdmission(state.clone()))),
            state,
            book: AddressBook::default(),
            gossip,
            routes: Routes::default(),
            clock,
            final_rejections: Mutex::default(),
            other_cluster: Mutex::default(),
            lost_history: Default::default(),
            outdated: OutdatedPeers::default(),
            missed_recovery: Once::new(),
            last_errors: Mutex::default(),
        }))
    }

    pub fn peers(&self) -> &Peers {
        &self.0.peers
    }

    pub fn catalog(&self) -> Arc<Catalog> {
        self.0.state.view()
    }

    pub fn book(&self) -> &AddressBook {
        &self.0.book
    }

    pub fn gossip(&self) -> &Gossip {
        &self.0.gossip
    }

    pub(crate) fn routes(&self) -> &Routes {
        &self.0.routes
    }

    /// Calls a node, through a relay if it cannot be reached directly.
    pub async fn call(
        &self,
        to: NodeId,
        service: Service,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, CallError> {
        if self.is_edge_link(to) {
            return Box::pin(self.call_over_edge_link(to, service, body, deadline)).await;
        }
        self.0.routes.call(self, to, service, body, deadline).await
    }

    /// Returns the recently measured minimum round-trip time to a node.
    pub(crate) fn round_trip(&self, to: NodeId) -> Option<Duration> {
        match self.0.routes.relay_for(to) {
            // The second hop is not measured here, so assume that it equals the first.
            Some(relay) => Some(self.direct_round_trip(relay)? * 2),
            None => self.direct_round_trip(to),
        }
    }

    /// Returns the speed estimates for the network link that carries the calls to a node. For a relayed node that is
    /// the first hop.
    pub(crate) fn link_speed(&self, to: NodeId) -> LinkSpeed {
        let next_hop = self.0.routes.relay_for(to).unwrap_or(to);
        self.0.peers.link_speed(next_hop)
    }

    /// Returns the members' permanent rejections of this process. A removed or replaced node gets no catalog updates,
    /// so a rejection is the only way for it to learn of that.
    pub fn final_rejections(&self) -> SortedMap<NodeId, Rejection> {
        self.0.final_rejections.lock().clone()
    }

    /// Returns the peers that keep running although this node considers their data directories stale copies.
    pub fn outdated_peers(&self) -> SortedSet<NodeId> {
        self.0.outdated.persistent()
    }

    /// Returns true if no other clone exists.
    pub fn is_last(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    pub async fn close(&self) {
        self.0.gossip.close().await;
        self.0.peers.close(CLOSE_TIMEOUT).await;
    }

    pub fn known_addresses(&self, to: NodeId) -> Vec<String> {
        self.0.book.addresses(to, &self.0.state.view())
    }

    pub fn addresses(&self, to: NodeId) -> Vec<String> {
        let connected = self.0.peers.callback(to).and_then(|it| it.address);
        connected.map_or_else(|| self.known_addresses(to), |address| vec![address])
    }

    fn direct_round_trip(&self, to: NodeId) -> Option<Duration> {
        if self.is_edge_link(to) {
            return self.0.peers.least_round_trip(to);
        }
        let addresses = self.addresses(to);
        let mut measured = addresses.iter();
        let measured = measured.find_map(|address| self.0.peers.distance(address));
        measured.or_else(|| self.0.gossip.view().get(to)?.row.round_trip)
    }

    async fn call_directly(
        &self,
        to: NodeId,
        on: ServiceLane,
        body: Bytes,
        deadline: Duration,
        dispatch: &SentFlag,
    ) -> Result<Bytes, CallError> {
        let until = Instant::now() + deadline;
        let addresses = self.addresses(to);
        let mut response = Err(unknown_address(to));
        let mut untried = addresses.len();

        for address in addresses {
            let target = Target::node(to, address);
            // Split the remaining time, so that a dead address does not starve the next one.
            let left = until.saturating_duration_since(Instant::now());
            let share = left / u32::try_from(untried).unwrap_or(u32::MAX);
            untried -= 1;

            response = self
                .0
                .peers
                .call_on(&target, on, body.clone(), share, dispatch)
                .await;
            // Try the next address only if the request was certainly not sent.
            match &response {
                Err(error) if error.delivery() == DeliveryState::NotSent => {}
                _ => break,
            }
        }

        self.0.outdated.note(to, response.as_ref().err());
        if let Err(error) = &response {
            self.note_rejection(to, error);
        }
        self.with_last_error(to, response)
    }

    /// Remembers connection errors, and replaces the timeout of an unsent call with the last such error.
    fn with_last_error(
        &self,
        to: NodeId,
        response: Result<Bytes, CallError>,
    ) -> Result<Bytes, CallError> {
        let mut last_errors = self.0.last_errors.lock();
        match &response {
            Err(CallError::TimedOut {
                delivery: DeliveryState::NotSent,
            }) => {
                if let Some(last_error) = last_errors.get(&to) {
                    return Err(last_error.clone());
                }
            }
            Err(error @ (CallError::Refused(_) | CallError::Unreachable { .. })) => {
                last_errors.insert(to, error.clone());
            }
            _ => drop(last_errors.remove(&to)),
        }
        response
    }

    fn note_rejection(&self, by: NodeId, error: &CallError) {
        let CallError::Refused(rejection) = error else {
            return;
        };
        if is_final(rejection) {
            let reason = escaped(&rejection.reason).into_owned();
            self.0.final_rejections.lock().insert(
                by,
                Rejection {
                    reason,
                    ..*rejection
                },
            );
        }
        // The peer belongs to a cluster that was recovered without this node. Keep running: the recovery may have been
        // a mistake, and the old cluster may still have a majority.
        if rejection.code == RejectionCode::Recovered && rejection.by == RejectingSide::Us {
            let log = || tracing::error!(reason = %rejection.reason, "a node was recovered without this one");
            self.0.missed_recovery.call_once(log);
        }
    }
}

impl DirectLinks for PeerLinks {
    fn call<'a>(
        &'a self,
        to: NodeId,
        on: ServiceLane,
        body: Bytes,
        deadline: Duration,
        dispatch: &'a SentFlag,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(self.call_directly(to, on, body, deadline, dispatch))
    }

    /// Returns the relay candidates for `to`: the other live hubs, nearest first. Hubs that the controller has fenced
    /// come last.
    fn others(&self, to: NodeId) -> Vec<NodeId> {
        let me = self.0.state.member().map(|me| me.raft_id.node());
        let view = self.0.gossip.view();
        let catalog = self.0.state.view();
        let others = catalog.hubs().map(|node| (node.id, node.fenced));
        let others = others.filter(|(id, _)| *id != to && Some(*id) != me);
        let mut others: Vec<_> = others
            .filter_map(|(id, is_fenced)| {
                let seen = view.get(id);
                let is_up = seen.map_or(!is_fenced, |seen| seen.row.liveness != Liveness::Down);
                let round_trip = seen.and_then(|seen| seen.row.round_trip);
                is_up.then_some((is_fenced, Reverse(round_trip.is_some()), round_trip, id))
            })
            .collect();
        others.order();
        others.into_iter().map(|(.., id)| id).collect()
    }

    fn round_trip(&self, to: NodeId) -> Duration {
        self.direct_round_trip(to).unwrap_or_default()
    }

    fn silence(&self, to: NodeId) -> Option<Duration> {
        let addresses = self.addresses(to).into_iter();
        addresses.filter_map(|it| self.0.peers.silence(&it)).min()
    }

    fn disconnect(&self, to: NodeId) {
        for address in self.addresses(to) {
            self.0.peers.disconnect(&address);
        }
    }
}

impl MemberSyncClient for PeerLinks {
    fn exchange(&self, with: NodeId, body: Bytes) -> BoxFuture<'static, Option<Bytes>> {
        let links = self.clone();
        Box::pin(async move {
            let call = links.call(with, Service::MemberSync, body, EXCHANGE_TIMEOUT);
            call.await.ok()
        })
    }
}

impl control::Liveness for PeerLinks {
    fn members(&self) -> Vec<(NodeId, MemberLiveness)> {
        let view = self.gossip().view();
        let seen = view.members.iter().map(|seen| seen.row);
        let heard = seen.filter(|row| row.liveness != Liveness::NeverSeen);
        let liveness_of = |row: MemberRow| MemberLiveness {
            alive: row.liveness.is_up(),
            since: row.since,
        };
        let catalog = self.catalog();
        let edges = catalog.nodes().filter(|node| node.is_edge());
        let edges = edges.filter_map(|edge| {
            let presence = self.presence(edge.id)?;
            let alive = presence.is_connected;
            let since = presence.since;
            Some((edge.id, MemberLiveness { alive, since }))
        });
        let hubs = heard.filter(|row| !catalog.is_edge(row.id));
        hubs.map(|row| (row.id, liveness_of(row)))
            .chain(edges)
            .collect()
    }
}

impl AdmissionPolicy for CatalogAdmission {
    fn claim(&self) -> PeerIdentity {
        self.0.claim()
    }

    fn admit(&self, claim: &PeerIdentity) -> Result<(), Refusal> {
        self.0.view().admit(claim)
    }
}

/// Returns true if the peer's rejection of this process is permanent, because every later revision of the peer's
/// catalog would reject it too.
///
/// [`control::Control::yields_to`] decides whether this node accepts the rejection.
pub fn is_final(rejection: &Rejection) -> bool {
    use RejectionCode::{OldCopy, OtherDisk, Removed};
    matches!(rejection.code, OldCopy | Removed | OtherDisk) && rejection.by == RejectingSide::Them
}

fn unknown_address(to: NodeId) -> CallError {
    CallError::Unreachable {
        address: format!("node {to}"),
        reason: "its address is not known".to_owned(),
    }
}
