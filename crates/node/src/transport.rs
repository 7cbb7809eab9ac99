//! Calls to other nodes by their id, for consensus, gossip and the broker. [`services`] answers their calls.

mod address_book;
pub(crate) mod services;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use catalog::{Claim, Refusal};
use control::Observer;
use futures_util::future::BoxFuture;
use model::{Entropy as _, NodeId};
use parking_lot::Mutex;
use peer::membership::{Exchange, Gossip, Liveness, Membership as _};
use peer::{
    Admission, CallError, Delivery, Direct, Dispatch, Lane, PeerOptions, Peers, Rejection,
    RejectionCode, Routes, Security, Service, Side, Target,
};
use redact::escape::escaped;
use system::OsEntropy;
use tokio::time::Instant;

use self::address_book::AddressBook;

/// Longest wait for an exchange of all that two nodes know of the members.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// A node that comes back is noticed within this time: consensus may be waiting for it.
const BACKOFF_MAX: Duration = Duration::from_millis(300);
/// How long calls of other nodes may take to end.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The connections to other nodes. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Links(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    peers: Peers,
    state: Observer,
    book: AddressBook,
    gossip: Gossip,
    routes: Routes,
    /// Why a member no longer accepts this process as its node.
    final_rejection: OnceLock<Rejection>,
    /// Logs that the cluster was recovered without this node.
    missed_recovery: Once,
    /// Why there is no connection to a node. A call during the backoff only sees a timeout.
    obstacles: Mutex<BTreeMap<NodeId, CallError>>,
}

/// Admits the nodes that the catalog admits.
#[derive(Debug)]
struct Gate(Observer);

impl Links {
    /// Ready to call. Others can call after [`services::serve`].
    pub(crate) fn new(security: Security, state: Observer, gossip: Gossip) -> Self {
        let mut options = PeerOptions::new(security, OsEntropy.u64());
        options.timings.backoff_max = BACKOFF_MAX;
        Self(Arc::new(Inner {
            peers: Peers::new(options, Arc::new(Gate(state.clone()))),
            state,
            book: AddressBook::default(),
            gossip,
            routes: Routes::default(),
            final_rejection: OnceLock::new(),
            missed_recovery: Once::new(),
            obstacles: Mutex::default(),
        }))
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.0.peers
    }

    pub(crate) fn book(&self) -> &AddressBook {
        &self.0.book
    }

    pub(crate) fn gossip(&self) -> &Gossip {
        &self.0.gossip
    }

    pub(crate) fn routes(&self) -> &Routes {
        &self.0.routes
    }

    /// Calls a node, through another one if it cannot be reached directly.
    pub(crate) async fn call(
        &self,
        to: NodeId,
        service: Service,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, CallError> {
        self.0.routes.call(self, to, service, body, deadline).await
    }

    /// How long a message to a node and back takes at least, as measured lately.
    pub(crate) fn round_trip(&self, to: NodeId) -> Option<Duration> {
        match self.0.routes.relay_for(to) {
            // How far it is from there is not known here. It is about as far again.
            Some(relay) => Some(self.direct_round_trip(relay)? * 2),
            None => self.direct_round_trip(to),
        }
    }

    /// Why this process can no longer be its node, if a member has said so. A node that was removed or replaced
    /// gets no catalog updates, and learns it only this way.
    pub(crate) fn final_rejection(&self) -> Option<&Rejection> {
        self.0.final_rejection.get()
    }

    #[cfg(test)]
    pub(crate) fn is_last(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    /// Leaves the gossip, and closes all connections.
    pub(crate) async fn close(&self) {
        self.0.gossip.close().await;
        self.0.peers.close(CLOSE_TIMEOUT).await;
    }

    fn addresses(&self, to: NodeId) -> Vec<String> {
        self.0.book.addresses(to, &self.0.state.view())
    }

    fn direct_round_trip(&self, to: NodeId) -> Option<Duration> {
        let addresses = self.addresses(to);
        let mut measured = addresses.iter();
        let measured = measured.find_map(|address| self.0.peers.distance(address));
        measured.or_else(|| self.0.gossip.view().get(to)?.row.round_trip)
    }

    /// Calls a node, wherever it may be, but not through another one.
    async fn call_directly(
        &self,
        to: NodeId,
        on: (Lane, Service),
        body: Bytes,
        deadline: Duration,
        dispatch: &Dispatch,
    ) -> Result<Bytes, CallError> {
        let until = Instant::now() + deadline;
        let addresses = self.addresses(to);
        let mut answer = Err(nowhere(to));
        let mut untried = addresses.len();
        for address in addresses {
            let target = Target::node(to, address);
            // A dead address must not use up the time for the next one.
            let left = until.saturating_duration_since(Instant::now());
            let share = left / u32::try_from(untried).unwrap_or(u32::MAX);
            untried -= 1;
            answer = self
                .0
                .peers
                .call_on(&target, on, body.clone(), share, dispatch)
                .await;
            match &answer {
                Err(error) if error.delivery() == Delivery::NotSent => {}
                _ => break,
            }
        }
        self.report(to, &answer);
        self.note_rejection(&answer);
        self.explained(to, answer)
    }

    /// The same answer, or why there is no connection, if that is known from before.
    fn explained(&self, to: NodeId, answer: Result<Bytes, CallError>) -> Result<Bytes, CallError> {
        let mut obstacles = self.0.obstacles.lock();
        match &answer {
            Err(CallError::TimedOut {
                delivery: Delivery::NotSent,
            }) => {
                if let Some(obstacle) = obstacles.get(&to) {
                    return Err(obstacle.clone());
                }
            }
            Err(error @ (CallError::Refused(_) | CallError::Unreachable { .. })) => {
                obstacles.insert(to, error.clone());
            }
            _ => drop(obstacles.remove(&to)),
        }
        answer
    }

    fn note_rejection(&self, answer: &Result<Bytes, CallError>) {
        let Err(CallError::Refused(rejection)) = answer else {
            return;
        };
        if is_final(rejection) {
            let reason = escaped(&rejection.reason).into_owned();
            self.0.final_rejection.get_or_init(|| Rejection {
                reason,
                ..*rejection
            });
        }
        // It goes on: the recovery may have been a mistake, and the others may still agree.
        if rejection.code == RejectionCode::Recovered && rejection.by == Side::Us {
            let log = || tracing::error!(reason = %rejection.reason, "a node was recovered without this one");
            self.0.missed_recovery.call_once(log);
        }
    }

    /// Gossip hears of connections that fail, so that it looks for another way.
    fn report(&self, to: NodeId, answer: &Result<Bytes, CallError>) {
        let works = match answer {
            Ok(_) => true,
            Err(CallError::Unreachable { .. } | CallError::Lost { .. }) => false,
            // A node that is busy, slow or unwilling is there.
            Err(_) => return,
        };
        self.0.gossip.report_link(to, works);
    }
}

impl Direct for Links {
    fn call<'a>(
        &'a self,
        to: NodeId,
        on: (Lane, Service),
        body: Bytes,
        deadline: Duration,
        dispatch: &'a Dispatch,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(self.call_directly(to, on, body, deadline, dispatch))
    }

    /// Those that are believed to be alive, the nearest first.
    fn others(&self, to: NodeId) -> Vec<NodeId> {
        let me = self.0.state.member().map(|me| me.raft_id.node());
        let (view, catalog) = (self.0.gossip.view(), self.0.state.view());
        let others = catalog.nodes().map(|node| (node.id, node.fenced));
        let others = others.filter(|(id, _)| *id != to && Some(*id) != me);
        let mut others: Vec<_> = others
            .filter_map(|(id, is_fenced)| {
                let seen = view.get(id);
                let is_up = seen.map_or(!is_fenced, |seen| seen.row.liveness != Liveness::Down);
                let round_trip = seen.and_then(|seen| seen.row.round_trip);
                is_up.then_some((is_fenced, Reverse(round_trip.is_some()), round_trip, id))
            })
            .collect();
        others.sort_unstable();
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

impl Exchange for Links {
    fn exchange(&self, with: NodeId, body: Bytes) -> BoxFuture<'static, Option<Bytes>> {
        let links = self.clone();
        Box::pin(async move {
            let call = links.call(with, Service::MemberSync, body, EXCHANGE_TIMEOUT);
            call.await.ok()
        })
    }
}

impl Admission for Gate {
    fn claim(&self) -> Claim {
        self.0.claim()
    }

    fn admit(&self, claim: &Claim) -> Result<(), Refusal> {
        self.0.view().admit(claim)
    }
}

/// Whether the other side says that this process can never be its node again. One member's word is enough: what a
/// catalog refuses for these reasons, every later one refuses too.
pub(crate) fn is_final(rejection: &Rejection) -> bool {
    use RejectionCode::{OldCopy, OtherDisk, Removed};
    matches!(rejection.code, OldCopy | Removed | OtherDisk) && rejection.by == Side::Them
}

fn nowhere(to: NodeId) -> CallError {
    CallError::Unreachable {
        address: format!("node {to}"),
        reason: "its address is not known".to_owned(),
    }
}
