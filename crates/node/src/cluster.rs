//! The cluster, as the broker sees it.

pub(crate) mod notices;

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use broker::seams::{
    self, CallError, Cluster, ClusterError, ClusterOverview, NodeOverview, ProposeError, Role,
};
use bytes::Bytes;
use catalog::{Catalog, Command, Node, Outcome};
use control::{Control, Status};
use futures_util::future::BoxFuture;
use model::{NodeId, Timestamp};
use overlay::Cube;
use peer::membership::{Liveness, MemberView, Membership as _};
use peer::{Delivery, Release, Service};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use self::notices::Troubles;
use crate::join::Progress;
use crate::majority::{self, Majority};
use crate::transport::Links;

/// How long a command waits for a majority that does not answer: it may be back soon. Shorter than the
/// broker waits for a fresh catalog, so that it hears why there is none.
const NO_MAJORITY_PATIENCE: Duration = Duration::from_millis(800);

/// How long the machine of a node has to say whether anybody listens there.
const PROBE_PATIENCE: Duration = Duration::from_millis(300);

/// Control, gossip and connections as one.
#[derive(Debug)]
pub(crate) struct NodeCluster {
    pub me: NodeId,
    pub control: Control,
    pub links: Links,
    pub progress: Progress,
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
            let fresh = self.agreed(self.control.fresh()).await;
            fresh.map_err(|error| ClusterError::Unavailable(error.to_string()))
        })
    }

    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Outcome, ProposeError>> {
        Box::pin(async move {
            let agreed = self.agreed(self.control.propose(command)).await;
            agreed.map_err(|error| match error {
                control::ProposeError::Refused(refusal) => ProposeError::Refused(refusal),
                control::ProposeError::Unavailable(why) => ProposeError::Unavailable(why),
            })
        })
    }

    fn is_down(&self, node: NodeId) -> bool {
        let catalog = self.control.view();
        let fenced = catalog.node(node).is_some_and(|node| node.fenced);
        match self.seen().liveness(node) {
            // The controller may know better: a node whose datagrams alone are lost still answers it.
            Liveness::Down => fenced || !self.is_decided_by_another(node),
            Liveness::Alive | Liveness::Suspected => false,
            // A node that has just started has seen no others yet.
            Liveness::NeverSeen => fenced,
        }
    }

    fn has_ended(&self, node: NodeId) -> BoxFuture<'_, bool> {
        let catalog = self.control.view();
        // A node that others reach has not ended, even if a connection from here is refused.
        let known = catalog
            .node(node)
            .filter(|known| self.links.routes().relay_for(known.id).is_none());
        let address = known.map(|node| node.addresses.peer.clone());
        let patience = PROBE_PATIENCE + self.links.round_trip(node).unwrap_or_default();
        Box::pin(async move {
            let Some(address) = address else {
                return false;
            };
            let connected = timeout(patience, TcpStream::connect(address)).await;
            let error = connected.ok().and_then(Result::err);
            error.is_some_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        })
    }

    fn answers(&self, node: NodeId, patience: Duration) -> BoxFuture<'_, bool> {
        Box::pin(self.links.routes().answers(&self.links, node, patience))
    }

    fn heed_end(&self, node: NodeId) -> BoxFuture<'_, ()> {
        Box::pin(self.control.has_ended(node))
    }

    fn call(
        &self,
        to: NodeId,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        Box::pin(async move {
            let answer = self
                .links
                .call(to, Service::Broker, request, deadline)
                .await;
            answer.map_err(|error| call_error(&error))
        })
    }

    fn overview(&self) -> ClusterOverview {
        let (catalog, status) = (self.control.view(), self.control.status());
        let majority = self.majority(&status);
        let release = |node| match node == self.me {
            true => Some(Release::own().version),
            false => self.links.peers().release(node).map(|it| it.version),
        };
        let (me, view) = (self.me, &self.seen());
        // A node goes on naming its last controller until it hears of the next.
        let controller = status.controller.filter(|_| majority.answers);
        let controller = controller.map(catalog::RaftId::node);
        let cube: Cube = catalog.nodes().map(|node| node.id).collect();
        let node = |node: &Arc<Node>| {
            let seen = view.get(node.id);
            NodeOverview {
                id: node.id,
                registered: Arc::clone(node),
                liveness: liveness(me, node.id, view),
                since: seen.map_or_else(Timestamp::default, |seen| seen.since),
                round_trip: seen.and_then(|seen| seen.row.round_trip),
                release: release(node.id),
                neighbours: cube.neighbours(node.id),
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

    fn waits_for(&self) -> Option<String> {
        let status = self.control.status();
        self.progress.waits_for(self.me, &status.voters)
    }
}

impl NodeCluster {
    /// The outcome of asking the controller. While no majority answers it is not waited for long, and the
    /// person is told what that means.
    async fn agreed<T>(
        &self,
        asking: impl Future<Output = Result<T, control::ProposeError>>,
    ) -> Result<T, control::ProposeError> {
        let outcome = tokio::select! {
            outcome = asking => outcome,
            silent = self.majority_lost() => {
                return Err(control::ProposeError::Unavailable(majority::lost(&silent)));
            }
        };
        outcome.map_err(
            |error| match (error, self.majority(&self.control.status())) {
                (control::ProposeError::Unavailable(_), seen) if !seen.answers => {
                    control::ProposeError::Unavailable(majority::lost(&seen.silent))
                }
                (error, _) => error,
            },
        )
    }

    /// Returns when no majority answers, not at once, with the voters that are silent.
    async fn majority_lost(&self) -> Vec<NodeId> {
        loop {
            tokio::time::sleep(NO_MAJORITY_PATIENCE).await;
            let seen = self.majority(&self.control.status());
            if !seen.answers {
                return seen.silent;
            }
        }
    }

    /// Whether there is a controller, and a majority for what it says of this node.
    fn is_decided_by_another(&self, node: NodeId) -> bool {
        let status = self.control.status();
        let controller = status.controller.map(catalog::RaftId::node);
        controller.is_some_and(|controller| controller != node) && self.majority(&status).answers
    }

    fn majority(&self, status: &Status) -> Majority {
        if !self.links.gossip().is_started() {
            let is_silent = |id| id != self.me && !self.progress.has_heard(id);
            return Majority::of(status, true, is_silent);
        }
        let (view, catalog) = (self.seen(), self.control.view());
        let is_fenced = |id| catalog.node(id).is_some_and(|node| node.fenced);
        let is_silent = |id| match view.liveness(id) {
            Liveness::Down => true,
            // A node that has just started has seen no others yet.
            Liveness::NeverSeen => is_fenced(id),
            Liveness::Alive | Liveness::Suspected => false,
        };
        let is_led = self.control.is_led();
        Majority::of(status, is_led, |id| id != self.me && is_silent(id))
    }

    /// What is wrong with the cluster; none while this node does not know yet.
    fn troubles(&self) -> Option<Troubles> {
        if !self.links.gossip().is_started() {
            return None;
        }
        let (view, catalog) = (self.seen(), self.control.view());
        let others = catalog.nodes().filter(|node| node.id != self.me);
        let is_down = |node: &Arc<Node>| node.fenced || view.liveness(node.id) == Liveness::Down;
        let down = others.filter(|node| is_down(node)).map(|node| node.id);
        let majority = self.majority(&self.control.status());
        Some(Troubles {
            nodes: catalog.nodes().map(|node| node.id).collect(),
            down: down.collect(),
            majority_lost: (!majority.answers).then_some(majority.silent),
        })
    }

    /// What gossip says; nothing before there is gossip.
    fn seen(&self) -> Arc<MemberView> {
        self.links.gossip().view()
    }
}

fn call_error(error: &peer::CallError) -> CallError {
    match (error.delivery(), error) {
        (Delivery::NotSent, error) => CallError::Unreachable(error.to_string()),
        (Delivery::Unknown, peer::CallError::TimedOut { .. }) => CallError::TimedOut,
        (Delivery::Unknown, peer::CallError::Rerouted) => CallError::Rerouted,
        (Delivery::Unknown, error) => CallError::Broken(error.to_string()),
    }
}

fn liveness(me: NodeId, id: NodeId, view: &MemberView) -> seams::Liveness {
    if id == me {
        return seams::Liveness::Alive;
    }
    match view.liveness(id) {
        Liveness::Alive => seams::Liveness::Alive,
        Liveness::Suspected => seams::Liveness::Suspect,
        Liveness::Down | Liveness::NeverSeen => seams::Liveness::Down,
    }
}

fn role(node: &Node, status: &Status) -> Role {
    if status.voters.contains(&node.raft_id()) {
        Role::Voter
    } else if status.learners.contains(&node.raft_id()) {
        Role::Learner
    } else {
        Role::None
    }
}
