//! The test cluster's implementation of [`Cluster`].

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use broker::environment::{
    CallError, Cluster, ClusterError, ClusterOverview, LinkSpeed, ProposeError,
};
use bytes::Bytes;
use catalog::{Catalog, Command, CommandOutcome};
use futures_util::future::BoxFuture;
use model::NodeId;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{Hub, take_fault};

/// The request kinds that nodes send periodically to compare clocks.
const CLOCK_REQUESTS: [u8; 2] = [14, 30];
/// The request kinds that forward client requests: appends, reads and group requests.
const CLIENT_REQUESTS: [u8; 9] = [1, 2, 3, 4, 5, 6, 7, 8, 80];
/// A bulk call has its own connection, so others wait only for one of its packets.
const PACKET_BYTES: usize = 1500;

#[derive(Debug)]
pub(super) struct Member {
    pub(super) me: NodeId,
    pub(super) hub: Arc<Hub>,
}

impl Member {
    fn is_cut(&self) -> bool {
        self.hub.state.lock().cut.contains(&self.me)
    }

    /// Calls a node. On a slow link, other messages can pass after every `slice_bytes`.
    fn carry(
        &self,
        to: NodeId,
        request: Bytes,
        deadline: Duration,
        slice_bytes: usize,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        Box::pin(async move {
            // The request kind is byte 9, after the version and the revision.
            let is_among = |kinds: &[u8]| request.get(9).is_some_and(|it| kinds.contains(it));
            if !is_among(&CLOCK_REQUESTS) {
                self.hub.state.lock().calls += 1;
            }
            let is_for_client = is_among(&CLIENT_REQUESTS);
            let broker = self.hub.state.lock().reached(self.me, to)?;
            if self.hub.state.lock().mute.contains(&to) {
                sleep(deadline).await;
                return Err(CallError::TimedOut);
            }
            self.hub
                .cross_link(self.me, to, request.len(), slice_bytes)
                .await;
            let answer = timeout(deadline, async {
                let answer = broker.rpc().answer(self.me, request).await;
                if self.hub.state.lock().paused.contains(&to) {
                    pending::<()>().await;
                }
                self.hub.send(to, answer).await
            });
            let answer = answer.await;
            let bytes = answer.as_ref().map_or(0, Bytes::len);
            self.hub.cross_link(to, self.me, bytes, slice_bytes).await;
            if self.hub.state.lock().reached(self.me, to).is_err() {
                return Err(CallError::Broken("cut off during the call".to_owned()));
            }
            if is_for_client && take_fault(&mut self.hub.state.lock().lost_answers, to) {
                return Err(CallError::Broken("the answer is lost".to_owned()));
            }
            if is_for_client && take_fault(&mut self.hub.state.lock().rerouted_answers, to) {
                return Err(CallError::Rerouted);
            }
            answer.map_err(|_| CallError::TimedOut)
        })
    }

    /// Never completes if this node is in the minority.
    async fn majority(&self) {
        if self.hub.state.lock().minority.contains(&self.me) {
            pending::<()>().await;
        }
    }
}

impl Cluster for Member {
    fn me(&self) -> NodeId {
        self.me
    }

    fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.changes().borrow())
    }

    fn changes(&self) -> watch::Receiver<Arc<Catalog>> {
        self.hub.state.lock().views[&self.me].subscribe()
    }

    fn fresh(&self) -> BoxFuture<'_, Result<Arc<Catalog>, ClusterError>> {
        Box::pin(async {
            self.majority().await;
            if self.is_cut() {
                return Err(ClusterError::Unavailable("cut off".to_owned()));
            }
            self.hub.state.lock().catalog_reads += 1;
            self.hub.state.lock().push_catalog(self.me);
            Ok(self.catalog())
        })
    }

    fn propose(&self, command: Command) -> BoxFuture<'_, Result<CommandOutcome, ProposeError>> {
        Box::pin(async move {
            self.majority().await;
            if self.is_cut() {
                return Err(ProposeError::Unavailable("cut off".to_owned()));
            }
            let takes_ids = matches!(command, Command::TakeProducerIds { .. });
            if takes_ids && self.hub.state.lock().withholds_producer_ids {
                return Err(ProposeError::Unavailable("withheld".to_owned()));
            }
            // The tests decide when a node that does not answer is fenced.
            if let Command::Fence { id, .. } = command
                && id != self.me
                && self.hub.catalog().node(id).is_some_and(|it| !it.fenced)
            {
                return Err(ProposeError::Unavailable("left to the test".to_owned()));
            }
            let catalog = self.hub.catalog();
            if catalog.is_edge(self.me) {
                let checked = catalog.edge_rights(self.me).check_command(&command);
                checked.map_err(catalog::Refusal::from)?;
            }
            let outcome = self.hub.agree(&command)?;
            // Nodes reserve producer ids on a timer, which must not refresh a stale node in the middle of a test.
            if !takes_ids {
                self.hub.state.lock().push_catalog(self.me);
            }
            Ok(outcome)
        })
    }

    fn call(
        &self,
        to: NodeId,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        self.carry(to, request, deadline, usize::MAX)
    }

    fn call_in_bulk(
        &self,
        to: NodeId,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        self.carry(to, request, deadline, PACKET_BYTES)
    }

    fn answers(&self, node: NodeId, _: Duration) -> BoxFuture<'_, bool> {
        let state = self.hub.state.lock();
        let answers = state.reached(self.me, node).is_ok() && !state.paused.contains(&node);
        Box::pin(async move { answers })
    }

    fn is_edge(&self) -> bool {
        self.catalog().is_edge(self.me) && !self.hub.state.lock().unchecked.contains(&self.me)
    }

    fn failure_grace(&self) -> Duration {
        self.hub.state.lock().failure_grace
    }

    fn link_speed(&self, node: NodeId) -> LinkSpeed {
        self.hub.link_speed(self.me, node)
    }

    fn is_transferring(&self, node: NodeId) -> bool {
        self.hub.is_transferring(self.me, node)
    }

    fn is_down(&self, node: NodeId) -> bool {
        let catalog = self.catalog();
        let state = self.hub.state.lock();
        // A node in the minority sees no fences, so it judges by reachability.
        let is_edge_link = node != self.me && (catalog.is_edge(node) || catalog.is_edge(self.me));
        let is_alone = is_edge_link || state.minority.contains(&self.me);
        catalog.node(node).is_some_and(|node| node.fenced)
            || is_alone && state.reached(self.me, node).is_err()
    }

    fn connection_count(&self, _: NodeId) -> u64 {
        self.hub
            .state
            .lock()
            .cuts
            .get(&self.me)
            .copied()
            .unwrap_or(0)
    }

    fn waits_for(&self) -> Option<String> {
        let unregistered = self.hub.state.lock().unregistered.contains(&self.me);
        unregistered.then(|| "a majority of the voters: 000".to_owned())
    }

    fn overview(&self) -> ClusterOverview {
        let catalog = self.catalog();
        let controller = self.hub.state.lock().controller;
        ClusterOverview {
            cluster: catalog.cluster(),
            me: self.me,
            controller,
            term: 1,
            revision: catalog.revision(),
            voters_changing: false,
            has_majority: !self.hub.state.lock().minority.contains(&self.me),
            silent_voters: Vec::new(),
            nodes: Vec::new(),
        }
    }
}
