//! Ways around links that are cut, and how long the ways are.

use std::cmp::Reverse;
use std::time::Duration;

use bytes::Bytes;
use catalog::Claim;
use futures_util::future::BoxFuture;
use model::NodeId;
use peer::membership::{Liveness, Membership as _};
use peer::{CallError, Direct, Lane, Service};

use super::{Links, LooseLinks};

impl Links {
    /// Calls a node, wherever it may be: through another one if it is not reached directly.
    pub(crate) async fn call(
        &self,
        to: NodeId,
        service: Service,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, CallError> {
        let direct = self.loose();
        let detours = &self.0.detours;
        detours.call(&direct, to, service, body, deadline).await
    }

    /// Whether a node gives a sign of life in time, to this one or to another.
    pub(crate) async fn is_answered_by(&self, node: NodeId, patience: Duration) -> bool {
        let direct = self.loose();
        self.0.detours.answers(&direct, node, patience).await
    }

    /// Whether calls to this node go through another one.
    pub(crate) fn has_detour(&self, node: NodeId) -> bool {
        self.0.detours.through(node).is_some()
    }

    /// How long a message to a node and back takes at least, as measured lately.
    pub(crate) fn round_trip(&self, to: NodeId) -> Option<Duration> {
        match self.0.detours.through(to) {
            // How far it is from there is not known here. It is about as far again.
            Some(relay) => Some(self.direct_round_trip(relay)? * 2),
            None => self.direct_round_trip(to),
        }
    }

    fn direct_round_trip(&self, to: NodeId) -> Option<Duration> {
        let ends = self.0.ends.get()?;
        let addresses = self.0.book.addresses(to, &ends.catalog.borrow());
        let mut measured = addresses.iter();
        let measured = measured.find_map(|address| ends.peers.distance(address));
        measured.or_else(|| self.0.gossip.now()?.view().get(to)?.row.round_trip)
    }
}

impl LooseLinks {
    /// Passes on a call of a node that does not reach another one.
    pub(crate) async fn pass_on(&self, from: Claim, body: Bytes) -> Bytes {
        match self.now() {
            Some(links) => links.0.detours.pass_on(self, from, body).await,
            None => Bytes::new(),
        }
    }

    pub(super) fn distance(&self, to: NodeId) -> Option<Duration> {
        self.now()?.round_trip(to)
    }
}

impl Direct for LooseLinks {
    fn call(
        &self,
        to: NodeId,
        on: (Lane, Service),
        body: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let links = self.now();
        Box::pin(async move {
            let links = links.ok_or(CallError::Closed)?;
            links.call_directly(to, on, body, deadline).await
        })
    }

    /// Those that are believed to be alive, the nearest first.
    fn others(&self, to: NodeId) -> Vec<NodeId> {
        let Some(links) = self.now() else {
            return Vec::new();
        };
        let Some(ends) = links.0.ends.get() else {
            return Vec::new();
        };
        let me = links.0.me.get().map(|me| me.node());
        let seen = links.0.gossip.now().map(|gossip| gossip.view());
        let catalog = ends.catalog.borrow().clone();
        let others = catalog.nodes().map(|node| (node.id, node.fenced));
        let others = others.filter(|(id, _)| *id != to && Some(*id) != me);
        let mut others: Vec<_> = others
            .filter_map(|(id, is_fenced)| {
                let seen = seen.as_ref().and_then(|view| view.get(id));
                let is_up = seen.map_or(!is_fenced, |seen| seen.row.liveness != Liveness::Down);
                let round_trip = seen.and_then(|seen| seen.row.round_trip);
                is_up.then_some((is_fenced, Reverse(round_trip.is_some()), round_trip, id))
            })
            .collect();
        others.sort_unstable();
        others.into_iter().map(|(.., id)| id).collect()
    }

    fn round_trip(&self, to: NodeId) -> Duration {
        let links = self.now();
        let round_trip = links.and_then(|links| links.direct_round_trip(to));
        round_trip.unwrap_or_default()
    }
}
