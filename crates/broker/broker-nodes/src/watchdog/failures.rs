//! Detects a crashed or hung node much sooner than the membership protocol does.
//!
//! A leader or follower suspects a node when a connection breaks or a request is overdue. If nothing listens on the
//! node's port, its process has exited; otherwise the node is pinged. A failure is reported to the controller, which
//! verifies it and fences the node, so that its partitions get new leaders. If the controller itself has failed, all
//! hubs are notified, so that they elect a new controller first.
//!
//! A longer configured failure timeout delays the report of a silent node, but neither the report of an exited process
//! nor the verification. So only the timeout that is configured on the reporting node matters.

use std::sync::Arc;
use std::time::Duration;

use catalog::Command;
use futures_util::future::join;
use model::{Incarnation, NodeId, PartitionId};
use tasks::Backoff;
use tasks::join_all;
use tokio::time::{sleep, timeout};

use super::{Watchdog, rpc};

/// The ping timeout on the node that first suspects a failure.
const PING_TIMEOUT: Duration = Duration::from_millis(200);
/// The ping timeout when verifying another node's report. Shorter, because the reporter has already waited.
const VERIFY_TIMEOUT: Duration = Duration::from_millis(100);
/// Round trips added to a timeout, because a ping may need a new connection.
const ROUND_TRIPS: u32 = 4;
/// The step size in which a ping timeout is counted down.
const STEP: Duration = Duration::from_millis(10);
/// The initial delay between checks for an exited process. The checks are repeated because a process's listening port
/// may close shortly after its connections.
const EXIT_CHECK_DELAY: Duration = Duration::from_millis(2);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

enum PeerFailure {
    Exited,
    Silent,
}

impl Watchdog {
    /// Checks a suspected node, and has it fenced if it has failed.
    pub async fn check_alive(self: &Arc<Self>, node: NodeId) {
        // Ignore a broken connection to or from an edge node. It does not show that the node at either end has failed.
        let is_edge_link = self.node.is_edge_link(node);
        let Some(incarnation) = self.unfenced(node).filter(|_| !is_edge_link) else {
            return;
        };
        let has_grace = !self.node.cluster.failure_grace().is_zero();
        match self.failure(node, PING_TIMEOUT).await {
            None => {}
            // Wait out the grace period in a separate task, because the caller must keep watching the other nodes.
            Some(PeerFailure::Silent) if has_grace => {
                let is_new = self.stalled.lock().insert(node);
                if is_new {
                    tasks::spawn(Arc::clone(self).report_after_grace(node, incarnation));
                }
            }
            Some(_) => self.report_failure(node, incarnation).await,
        }
    }

    /// Waits for the rest of the failure timeout. If the node is still silent, keeps reporting it until it is fenced or
    /// responds.
    async fn report_after_grace(self: Arc<Self>, node: NodeId, incarnation: Incarnation) {
        let mut max_wait = PING_TIMEOUT + self.node.cluster.failure_grace();
        while self.is_silent(node, max_wait).await
            && self.unfenced(node) == Some(incarnation)
            && !self.node.is_closed()
        {
            self.report_failure(node, incarnation).await;
            max_wait = PING_TIMEOUT;
        }
        self.stalled.lock().remove(&node);
    }

    fn unfenced(&self, node: NodeId) -> Option<Incarnation> {
        let catalog = self.node.catalog();
        let known = catalog.node(node).filter(|known| !known.fenced);
        known.map(|known| known.incarnation)
    }

    async fn report_failure(&self, node: NodeId, incarnation: Incarnation) {
        let me = self.node.id();
        let catalog = self.node.catalog();
        tracing::debug!(%node, "detected a failed node");
        match self.controller_other_than(node) {
            Some(controller) if controller == me => self.fence(node, incarnation).await,
            Some(controller) => rpc::report_exit(&self.remote, controller, node, incarnation).await,
            None => {
                let others = catalog.hubs().filter(|other| !other.fenced);
                let others = others.filter(|other| other.id != node && other.id != me);
                let reports =
                    others.map(|other| rpc::report_exit(&self.remote, other.id, node, incarnation));
                join(self.elect_without(node, incarnation), join_all(reports)).await;
            }
        }
    }

    /// Fences a node again if it still leads one of these partitions although another replica is in sync. That happens
    /// when a topic's replicas are placed just before the node is fenced, and the topic is created just after.
    pub async fn replace_if_fenced(
        &self,
        leader: NodeId,
        partitions: impl Iterator<Item = PartitionId>,
    ) {
        let catalog = self.node.catalog();
        let Some(fenced) = catalog.node(leader).filter(|node| node.fenced) else {
            return;
        };
        let mut states = partitions.filter_map(|id| catalog.partition(id));
        if states.any(|state| state.is_led_by(leader) && state.isr.len() > 1) {
            self.fence(leader, fenced.incarnation).await;
        }
    }

    /// Handles another node's failure report, after verifying the failure from this node.
    pub(crate) async fn on_failure(&self, node: NodeId, incarnation: Incarnation) {
        if self.unfenced(node).is_some() && self.failure(node, VERIFY_TIMEOUT).await.is_some() {
            self.elect_without(node, incarnation).await;
        }
    }

    /// Joins the election of a new controller if `node` was the controller. Then fences `node` if this node is the
    /// controller.
    async fn elect_without(&self, node: NodeId, incarnation: Incarnation) {
        if self.controller_other_than(node).is_none() {
            self.node.cluster.heed_end(node).await;
        }
        let max_wait = ELECTION_TIMEOUT + self.node.farthest() * ROUND_TRIPS;
        let elected = timeout(max_wait, async {
            loop {
                match self.controller_other_than(node) {
                    Some(controller) => return controller,
                    None => sleep(POLL_INTERVAL).await,
                }
            }
        });
        if elected.await == Ok(self.node.id()) {
            self.fence(node, incarnation).await;
        }
    }

    fn controller_other_than(&self, gone: NodeId) -> Option<NodeId> {
        let controller = self.node.cluster.overview().controller;
        controller.filter(|controller| *controller != gone)
    }

    async fn failure(&self, node: NodeId, max_wait: Duration) -> Option<PeerFailure> {
        tokio::select! {
            biased;
            () = self.until_exited(node) => Some(PeerFailure::Exited),
            is_silent = self.is_silent(node, max_wait) => is_silent.then_some(PeerFailure::Silent),
        }
    }

    async fn until_exited(&self, node: NodeId) {
        let mut backoff = Backoff::new(EXIT_CHECK_DELAY, Duration::MAX);
        while !self.node.cluster.has_ended(node).await {
            sleep(backoff.next_delay()).await;
        }
    }

    async fn is_silent(&self, node: NodeId, max_wait: Duration) -> bool {
        let max_wait = max_wait
            + self.node.round_trip(node) * ROUND_TRIPS
            + self.node.cluster.retransmission_time(node);
        let answers = async {
            // A ping fails at once on a connection that just broke, so retry while it reconnects.
            while !self.node.cluster.answers(node, max_wait).await {
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::pin!(answers);
        let mut left = max_wait;
        // Count down in small steps. On an overloaded machine the timers fire late, which extends the timeout for a
        // peer that may be just as overloaded.
        while !left.is_zero() {
            let step = STEP.min(left);
            if timeout(step, &mut answers).await.is_ok() {
                return false;
            }
            left -= step;
        }
        true
    }

    async fn fence(&self, node: NodeId, incarnation: Incarnation) {
        let fence = Command::Fence {
            id: node,
            incarnation,
            fenced: true,
        };
        match self.node.cluster.propose(fence).await {
            Ok(_) => tracing::info!("node {node} does not answer and is fenced"),
            Err(error) => tracing::debug!(%node, %error, "could not fence a failed node"),
        }
    }
}
