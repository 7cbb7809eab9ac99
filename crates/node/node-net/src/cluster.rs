//! Implements the broker's [`Cluster`] trait on top of Raft, gossip and the peer connections.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use broker::environment::{
    self, CallError, Cluster, ClusterError, ClusterOverview, NodeOverview, ProposeError, RaftRole,
};
use bytes::Bytes;
use catalog::{Catalog, Command, CommandOutcome, Node};
use control::{Control, Status};
use futures_util::future::BoxFuture;
use model::{Clock as _, NodeId, Timestamp};
use overlay::Hypercube;
use peer::membership::{Liveness, MemberRow, MemberView, Membership as _, ObservedMember};
use peer::{DeliveryState, Release, Service};
use sorted::SortedSet;
use system::SystemClock;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::join_progress::JoinProgress;
use crate::majority::{self, QuorumMonitor};
use crate::transport::PeerLinks;

pub const LEADER_TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// Time that a request waits for a lost Raft majority to return. Shorter than the broker's timeout for a fresh catalog,
/// so that the broker reports the lost majority instead of a plain timeout.
const NO_MAJORITY_TIMEOUT: Duration = Duration::from_millis(800);

/// Timeout for the TCP connection that tests whether a node's process has exited.
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);
const EXIT_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The time for which progress on a slow transfer counts as proof that a node is alive, so that no ping is needed.
const PROGRESS_PROVES_LIFE: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct NodeCluster {
    pub me: NodeId,
    pub control: Control,
    pub links: PeerLinks,
    pub progress: JoinProgress,
    pub clock: SystemClock,
    pub failure_grace: Duration,
}

#[derive(Debug, Clone, Default)]
pub struct ClusterHealth {
    pub nodes: SortedSet<NodeId>,
    pub down: SortedSet<NodeId>,
    /// The unreachable voters, if there is no Raft majority.
    pub majority_lost: Option<Vec<NodeId>>,
}

impl NodeCluster {
    fn call_service(
        &self,
        to: NodeId,
        service: Service,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        Box::pin(async move {
            let response = self.links.call(to, service, request, deadline).await;
            response.map_err(|error| call_error(&error))
        })
    }
}

impl Cluster for NodeCluster {
    fn me(&self) -> NodeId {
        self.me
    }

    fn catalog(&self) -> Arc<Catalog> {
        self.control.view()
    }

    fn changes(&self) -> watch::Receiver<Arc<Catalog>> {
        self.control.watch()
    }

    fn fresh(&self) -> BoxFuture<'_, Result<Arc<Catalog>, ClusterError>> {
        Box::pin(async move {
            let fresh = self.await_controller(self.control.fresh()).await;
            fresh.map_err(|error| ClusterError::Unavailable(error.to_string()))
        })
    }

    fn propose(&self, command: Command) -> BoxFuture<'_, Result<CommandOutcome, ProposeError>> {
        Box::pin(async move {
            let outcome = self.await_controller(self.control.propose(command)).await;
            outcome.map_err(|error| match error {
                control::ProposeError::Refused(refusal) => ProposeError::Refused(refusal),
                control::ProposeError::Unavailable(why) => ProposeError::Unavailable(why),
            })
        })
    }

    fn is_down(&self, node: NodeId) -> bool {
        let catalog = self.control.view();
        let fenced = catalog.node(node).is_some_and(|node| node.fenced);
        if node != self.me && self.links.is_edge_link(node) {
            let presence = self.links.presence(node);
            return presence.map_or_else(|| fenced || catalog.is_edge(node), |it| !it.is_connected);
        }
        match self.seen().liveness(node) {
            // If a controller is able to fence the node (mark it as down in the catalog), wait for it to do so. The
            // node may be alive, with only its gossip datagrams being lost.
            Liveness::Down => fenced || !self.can_be_fenced(node),
            Liveness::Alive | Liveness::Suspected => false,
            // Just after startup gossip has seen no peers, so rely on the catalog.
            Liveness::NeverSeen => fenced || self.blocks_registration(node),
        }
    }

    fn is_edge(&self) -> bool {
        self.links.is_edge()
    }

    fn connection_count(&self, hub: NodeId) -> u64 {
        self.links.peers().callback(hub).map_or(0, |it| it.count)
    }

    fn retransmission_time(&self, node: NodeId) -> Duration {
        peer::retransmission_time(self.links.round_trip(node).unwrap_or_default())
    }

    fn edge_silence(&self, edge: NodeId) -> Duration {
        self.links
            .peers()
            .callback_silence(edge)
            .unwrap_or_default()
    }

    fn failure_grace(&self) -> Duration {
        self.failure_grace
    }

    fn has_ended(&self, node: NodeId) -> BoxFuture<'_, bool> {
        let catalog = self.control.view();
        // A node that is reachable through a relay is running, even if it refuses direct connections.
        let known = catalog
            .node(node)
            .filter(|known| !known.is_edge() && self.links.routes().relay_for(known.id).is_none());
        let address = known.map(|node| node.addresses.peer.clone());
        let limit = PROBE_TIMEOUT + self.links.round_trip(node).unwrap_or_default();
        Box::pin(async move {
            let Some(address) = address else {
                return false;
            };
            let connected = timeout(limit, TcpStream::connect(address)).await;
            let error = connected.ok().and_then(Result::err);
            error.is_some_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        })
    }

    fn answers(&self, node: NodeId, limit: Duration) -> BoxFuture<'_, bool> {
        // On a saturated link a ping is easily delayed or lost, but the transfer that saturates it proves that the node is
        // running.
        if self.is_transferring(node) {
            return Box::pin(async { true });
        }
        if self.links.is_edge_link(node) {
            let ping = self.links.call(node, Service::Ping, Bytes::new(), limit);
            return Box::pin(async { ping.await.is_ok() });
        }
        Box::pin(self.links.routes().answers(&self.links, node, limit))
    }

    fn heed_end(&self, node: NodeId) -> BoxFuture<'_, ()> {
        Box::pin(self.control.has_ended(node))
    }

    fn hand_over_control(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            // Skip the transfer if this node is the only voter. Moving its vote would be a Raft membership change,
            // which needs a write to this node's disk, and this method must work without one.
            if self.control.status().voters.len() > 1 {
                self.control.hand_over(LEADER_TRANSFER_TIMEOUT).await;
            }
        })
    }

    fn call(
        &self,
        to: NodeId,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        self.call_service(to, Service::Broker, request, deadline)
    }

    fn call_in_bulk(
        &self,
        to: NodeId,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        self.call_service(to, Service::Bulk, request, deadline)
    }

    fn is_relayed(&self, node: NodeId) -> bool {
        self.links.routes().relay_for(node).is_some()
    }

    fn round_trip(&self, node: NodeId) -> Duration {
        let catalog = self.control.view();
        let node = catalog.node(node);
        let round_trip = node.and_then(|it| self.observed(it, &self.seen()).2);
        round_trip.unwrap_or_default()
    }

    fn is_transferring(&self, node: NodeId) -> bool {
        let progress = self.links.peers().link_speed(node).since_slow_progress;
        progress.is_some_and(|it| it < PROGRESS_PROVES_LIFE)
    }

    fn link_speed(&self, node: NodeId) -> environment::LinkSpeed {
        let speed = self.links.link_speed(node);
        environment::LinkSpeed {
            send_bytes: speed.send_bytes,
            receive_bytes: speed.receive_bytes,
            is_slow: speed.is_slow(),
        }
    }

    fn overview(&self) -> ClusterOverview {
        let catalog = self.control.view();
        let status = self.control.status();
        let majority = self.majority(&status);

        let release = |node| {
            if node == self.me {
                Some(Release::own().version)
            } else {
                self.links.peers().release(node).map(|it| it.version)
            }
        };
        let me = self.me;
        let view = &self.seen();

        // Raft keeps reporting the last controller until a new one is elected, even without a majority.
        let controller = status
            .controller
            .filter(|_| majority.answers)
            .map(catalog::RaftId::node);

        let cube: Hypercube = catalog.hubs().map(|node| node.id).collect();
        let node = |node: &Arc<Node>| {
            let (liveness, since, round_trip) = self.observed(node, view);
            NodeOverview {
                id: node.id,
                registered: Arc::clone(node),
                liveness,
                since,
                round_trip,
                release: release(node.id),
                neighbours: if node.is_edge() {
                    Vec::new()
                } else {
                    cube.neighbours(node.id)
                },
                role: role(node, &status),
                is_controller: controller == Some(node.id),
            }
        };

        ClusterOverview {
            cluster: catalog.cluster(),
            me,
            controller,
            term: status.term,
            revision: catalog.revision(),
            voters_changing: !status.stable,
            has_majority: majority.answers,
            silent_voters: majority.silent,
            nodes: catalog.nodes().map(node).collect(),
        }
    }

    fn has_majority(&self) -> bool {
        self.majority(&self.control.status()).answers
    }

    fn stranded(&self) -> Option<String> {
        self.links.stranded()
    }

    fn waits_for(&self) -> Option<String> {
        let status = self.control.status();
        self.progress.waits_for(self.me, &status.voters)
    }
}

impl NodeCluster {
    /// Reports to gossip which suspected nodes have exited, so that it does not wait for the failure timeout.
    pub async fn report_exits(self: Arc<Self>) {
        loop {
            tokio::time::sleep(EXIT_CHECK_INTERVAL).await;
            for seen in &self.seen().members {
                let MemberRow { id, liveness, .. } = seen.row;
                if liveness == Liveness::Suspected && self.has_ended(id).await {
                    self.links.gossip().report_exit(id).await;
                }
            }
        }
    }

    /// Returns a node's liveness, the time at which that changed, and its round-trip time.
    fn observed(
        &self,
        node: &Node,
        view: &MemberView,
    ) -> (environment::Liveness, Timestamp, Option<Duration>) {
        if !self.links.is_edge_link(node.id) {
            let seen = view.get(node.id);
            let since = seen.map_or_else(Timestamp::default, |seen| seen.since);
            let round_trip = seen.and_then(|seen| seen.row.round_trip);
            return (self.reported_liveness(node.id, view), since, round_trip);
        }
        let presence = self.links.presence(node.id);
        let since = presence.map_or_else(Timestamp::default, |it| it.since_wall);
        if presence.is_some_and(|it| it.is_connected) {
            (
                environment::Liveness::Alive,
                since,
                self.links.round_trip(node.id),
            )
        } else if node.id == self.me {
            (environment::Liveness::Alive, since, None)
        } else if node.is_edge() {
            (environment::Liveness::Away, since, None)
        } else {
            (environment::Liveness::Down, since, None)
        }
    }

    /// Returns a node's liveness for listings. A suspicion is shown only after the failure grace period, because a busy
    /// node often misses probes.
    fn reported_liveness(&self, id: NodeId, view: &MemberView) -> environment::Liveness {
        let is_recent =
            |seen: &ObservedMember| self.clock.now().since(seen.row.since) < self.failure_grace;
        match view.liveness(id) {
            _ if id == self.me => environment::Liveness::Alive,
            Liveness::Alive => environment::Liveness::Alive,
            Liveness::Suspected if view.get(id).is_some_and(is_recent) => {
                environment::Liveness::Alive
            }
            Liveness::Suspected => environment::Liveness::Suspect,
            Liveness::Down | Liveness::NeverSeen => environment::Liveness::Down,
        }
    }

    /// Awaits a request to the controller. Without a majority, fails early with a message that names the silent voters.
    async fn await_controller<T>(
        &self,
        request: impl Future<Output = Result<T, control::ProposeError>>,
    ) -> Result<T, control::ProposeError> {
        let outcome = tokio::select! {
            outcome = request => outcome,
            silent = self.majority_lost() => {
                return Err(control::ProposeError::Unavailable(self.describe_loss(&silent)));
            }
        };
        outcome.map_err(
            |error| match (error, self.majority(&self.control.status())) {
                (control::ProposeError::Unavailable(_), seen) if !seen.answers => {
                    control::ProposeError::Unavailable(self.describe_loss(&seen.silent))
                }
                (error, _) => error,
            },
        )
    }

    fn describe_loss(&self, silent: &[NodeId]) -> String {
        if self.is_edge() {
            majority::AWAY.to_owned()
        } else if self.control.view().hubs().count() == 2 {
            format!("{}. {}", majority::lost(silent), majority::PAIR_ADVICE)
        } else {
            majority::lost(silent)
        }
    }

    /// Waits until a periodic check finds no majority, and returns the silent voters.
    async fn majority_lost(&self) -> Vec<NodeId> {
        loop {
            tokio::time::sleep(NO_MAJORITY_TIMEOUT).await;
            let seen = self.majority(&self.control.status());
            if !seen.answers {
                return seen.silent;
            }
        }
    }

    /// Returns true if this node has restarted without a majority, and `node` does not answer its probes. Gossip starts
    /// only after the registration, so nothing else would report `node` as down.
    fn blocks_registration(&self, node: NodeId) -> bool {
        node != self.me
            && !self.progress.has_responded(node)
            && !self
                .progress
                .has_majority(self.me, &self.control.status().voters)
    }

    /// Returns true if a controller other than `node` has a majority, and so can mark `node` as down (fence it).
    fn can_be_fenced(&self, node: NodeId) -> bool {
        let status = self.control.status();
        let controller = status.controller.map(catalog::RaftId::node);
        controller.is_some_and(|controller| controller != node) && self.majority(&status).answers
    }

    fn majority(&self, status: &Status) -> QuorumMonitor {
        if self.is_edge() {
            return QuorumMonitor::of(status, true, |id| self.is_down(id));
        }
        if !self.links.gossip().is_started() {
            let is_silent = |id| id != self.me && !self.progress.has_responded(id);
            return QuorumMonitor::of(status, true, is_silent);
        }
        let view = self.seen();
        let catalog = self.control.view();
        let is_fenced = |id| catalog.node(id).is_some_and(|node| node.fenced);
        let is_silent = |id| match view.liveness(id) {
            Liveness::Down => true,
            // Just after startup gossip has seen no peers, so rely on the catalog.
            Liveness::NeverSeen => is_fenced(id),
            Liveness::Alive | Liveness::Suspected => false,
        };
        let is_led = self.control.is_led();
        QuorumMonitor::of(status, is_led, |id| id != self.me && is_silent(id))
    }

    /// Returns the cluster's health, or `None` before gossip has started.
    pub fn health(&self) -> Option<ClusterHealth> {
        if !self.links.gossip().is_started() {
            return None;
        }
        let view = self.seen();
        let catalog = self.control.view();
        let others = catalog.hubs().filter(|node| node.id != self.me);
        let is_down = |node: &Arc<Node>| node.fenced || view.liveness(node.id) == Liveness::Down;
        let down = others.filter(|node| is_down(node)).map(|node| node.id);
        let majority = self.majority(&self.control.status());
        Some(ClusterHealth {
            nodes: catalog.hubs().map(|node| node.id).collect(),
            down: down.collect(),
            majority_lost: (!majority.answers).then_some(majority.silent),
        })
    }

    /// Returns gossip's member view, which is empty before gossip has started.
    fn seen(&self) -> Arc<MemberView> {
        self.links.gossip().view()
    }
}

fn call_error(error: &peer::CallError) -> CallError {
    match (error.delivery(), error) {
        (DeliveryState::NotSent, error) => CallError::Unreachable(error.to_string()),
        (DeliveryState::Unknown, peer::CallError::TimedOut { .. }) => CallError::TimedOut,
        (DeliveryState::Unknown, peer::CallError::Rerouted) => CallError::Rerouted,
        (DeliveryState::Unknown, error) => CallError::Broken(error.to_string()),
    }
}

fn role(node: &Node, status: &Status) -> RaftRole {
    if status.voters.contains(&node.raft_id()) {
        RaftRole::Voter
    } else if status.learners.contains(&node.raft_id()) {
        RaftRole::Learner
    } else {
        RaftRole::None
    }
}
