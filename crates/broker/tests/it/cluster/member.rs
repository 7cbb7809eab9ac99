//! The cluster as one node sees it.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use broker::environment::{CallError, Cluster, ClusterError, ClusterOverview, ProposeError};
use bytes::Bytes;
use catalog::{Catalog, Command, Outcome};
use futures_util::future::BoxFuture;
use model::NodeId;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::Hub;

/// What nodes ask each other all the time, to compare their clocks.
const ABOUT_TIME: [u8; 2] = [14, 30];
/// The kinds of requests that pass on what a client asks: appends, reads and groups.
const FOR_CLIENTS: [u8; 8] = [1, 2, 3, 4, 5, 6, 7, 8];

/// The cluster as one of its nodes sees it.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) me: NodeId,
    pub(super) hub: Arc<Hub>,
}

impl Member {
    fn is_cut(&self) -> bool {
        self.hub.state.lock().cut.contains(&self.me)
    }

    /// Waits for a majority, indefinitely if there is none.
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
            self.hub.state.lock().tell(self.me);
            Ok(self.catalog())
        })
    }

    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Outcome, ProposeError>> {
        Box::pin(async move {
            self.majority().await;
            if self.is_cut() {
                return Err(ProposeError::Unavailable("cut off".to_owned()));
            }
            let outcome = self.hub.agree(&command)?;
            self.hub.state.lock().tell(self.me);
            Ok(outcome)
        })
    }

    fn call(
        &self,
        to: NodeId,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        Box::pin(async move {
            // Behind the version and the revision stands what is asked.
            if !request.get(9).is_some_and(|ask| ABOUT_TIME.contains(ask)) {
                self.hub.state.lock().calls += 1;
            }
            let is_for_client = request.get(9).is_some_and(|ask| FOR_CLIENTS.contains(ask));
            let broker = self.hub.state.lock().reached(self.me, to)?;
            if self.hub.state.lock().mute.contains(&to) {
                sleep(deadline).await;
                return Err(CallError::TimedOut);
            }
            let answer = timeout(deadline, async {
                let answer = broker.rpc().answer(self.me, request).await;
                if self.hub.state.lock().paused.contains(&to) {
                    pending::<()>().await;
                }
                self.hub.send(to, answer).await
            });
            let answer = answer.await;
            if self.hub.state.lock().reached(self.me, to).is_err() {
                return Err(CallError::Broken("cut off meanwhile".to_owned()));
            }
            if self.hub.state.lock().loses_answer(to) {
                return Err(CallError::Broken("the answer is lost".to_owned()));
            }
            if is_for_client && self.hub.state.lock().reroutes_answer(to) {
                return Err(CallError::Rerouted);
            }
            answer.map_err(|_| CallError::TimedOut)
        })
    }

    fn answers(&self, node: NodeId, _: Duration) -> BoxFuture<'_, bool> {
        // A paused node is fenced when a test says so, not by the other nodes.
        let is_paused = self.hub.state.lock().paused.contains(&node);
        let answers = !(is_paused && self.is_down(node));
        Box::pin(async move { answers })
    }

    fn is_down(&self, node: NodeId) -> bool {
        let catalog = self.catalog();
        let state = self.hub.state.lock();
        // Without a majority nobody fences others: what this node sees counts.
        let is_alone = state.minority.contains(&self.me);
        catalog.node(node).is_some_and(|node| node.fenced)
            || is_alone && state.reached(self.me, node).is_err()
    }

    fn waits_for(&self) -> Option<String> {
        let unregistered = self.hub.state.lock().unregistered.contains(&self.me);
        unregistered.then(|| "a majority of the voters: 000".to_owned())
    }

    fn overview(&self) -> ClusterOverview {
        let catalog = self.catalog();
        ClusterOverview {
            cluster: catalog.cluster(),
            me: self.me,
            controller: Some(NodeId(0)),
            term: 1,
            revision: catalog.revision(),
            voters_changing: false,
            has_majority: !self.hub.state.lock().minority.contains(&self.me),
            silent_voters: Vec::new(),
            nodes: Vec::new(),
        }
    }
}
