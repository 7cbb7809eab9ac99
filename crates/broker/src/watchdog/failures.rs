//! Notices that another node has ended or fallen silent, long before membership would tell.
//!
//! A leader and its followers notice when a connection breaks or a request does not come. Then each of them
//! asks the machine of that node. If nobody listens there, its process has ended. If somebody does, the node is
//! asked for a sign of life. What was found is told to the controller, which looks for itself and takes the node out:
//! others lead what it led. If the node was the controller, all others are told, so that the next one is elected first.

use std::time::Duration;

use catalog::Command;
use futures_util::future::{join, join_all};
use model::{Incarnation, NodeId, PartitionId};
use tokio::time::{sleep, timeout};

use super::Watchdog;

/// How long a node has to give a sign of life to the node that missed it first.
const FIRST_PATIENCE: Duration = Duration::from_millis(200);
/// The same for a node that was told of it: the other one has waited already.
const SECOND_PATIENCE: Duration = Duration::from_millis(100);
/// How many round trips a sign of life may take on top: it may need a new connection.
const ROUND_TRIPS: u32 = 4;
/// Steps in which a sign of life is waited for.
const STEP: Duration = Duration::from_millis(10);
/// Between the first two looks at whether a process has ended. Its port may close a moment after its connections.
const LOOK_AGAIN: Duration = Duration::from_millis(2);
/// How long the election of the next controller is waited for.
const ELECTION_PATIENCE: Duration = Duration::from_secs(1);
/// Between two looks at who is the controller.
const ELECTION_LOOK: Duration = Duration::from_millis(5);

impl Watchdog {
    /// Another node does not answer, or does not ask.
    pub(crate) async fn check_alive(&self, node: NodeId) {
        let catalog = self.node.catalog();
        let Some(known) = catalog.node(node).filter(|known| !known.fenced) else {
            return;
        };
        if !self.is_gone(node, FIRST_PATIENCE).await {
            return;
        }
        let (me, incarnation) = (self.node.id(), known.incarnation);
        tracing::debug!(%node, "a node is gone, as seen from here");
        match self.controller_but(node) {
            Some(controller) if controller == me => self.fence(node, incarnation).await,
            Some(controller) => self.remote.report_exit(controller, node, incarnation).await,
            None => {
                let others = catalog.nodes().filter(|other| !other.fenced);
                let others = others.filter(|other| other.id != node && other.id != me);
                let told = others.map(|other| self.remote.report_exit(other.id, node, incarnation));
                join(self.elect_without(node, incarnation), join_all(told)).await;
            }
        }
    }

    /// Repeats the fence of a node that still leads one of these partitions, although another replica is in sync. That
    /// happens when a topic is placed just before the fence and created just after it.
    pub(crate) async fn replace_if_fenced(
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

    /// Another node says that a node is gone. Believed once it is seen from here too.
    pub(crate) async fn hear_of_end(&self, node: NodeId, incarnation: Incarnation) {
        let catalog = self.node.catalog();
        let is_news = catalog.node(node).is_some_and(|known| !known.fenced);
        if is_news && self.is_gone(node, SECOND_PATIENCE).await {
            self.elect_without(node, incarnation).await;
        }
    }

    /// Takes part in the election of the next controller if the last one is gone. If this node is the
    /// controller by then, it takes the other one out.
    async fn elect_without(&self, node: NodeId, incarnation: Incarnation) {
        if self.controller_but(node).is_none() {
            self.node.cluster.heed_end(node).await;
        }
        let patience = ELECTION_PATIENCE + self.node.farthest() * ROUND_TRIPS;
        let elected = timeout(patience, async {
            loop {
                match self.controller_but(node) {
                    Some(controller) => return controller,
                    None => sleep(ELECTION_LOOK).await,
                }
            }
        });
        if elected.await == Ok(self.node.id()) {
            self.fence(node, incarnation).await;
        }
    }

    /// The controller, unless it is this one.
    fn controller_but(&self, gone: NodeId) -> Option<NodeId> {
        let controller = self.node.cluster.overview().controller;
        controller.filter(|controller| *controller != gone)
    }

    /// Whether the process of a node has ended, or gives no sign of life.
    async fn is_gone(&self, node: NodeId, patience: Duration) -> bool {
        tokio::select! {
            biased;
            () = self.end_of(node) => true,
            is_silent = self.is_silent(node, patience) => is_silent,
        }
    }

    /// Returns once the process of a node has ended.
    async fn end_of(&self, node: NodeId) {
        let mut pause = LOOK_AGAIN;
        while !self.node.cluster.has_ended(node).await {
            sleep(pause).await;
            pause *= 2;
        }
    }

    async fn is_silent(&self, node: NodeId, patience: Duration) -> bool {
        let patience = patience + self.node.round_trip(node) * ROUND_TRIPS;
        let answers = async {
            // A connection that was just lost fails at once, and is made again meanwhile.
            while !self.node.cluster.answers(node, patience).await {
                sleep(ELECTION_LOOK).await;
            }
        };
        tokio::pin!(answers);
        let mut left = patience;
        // On a busy machine this node's own timers are late. Such time counts only as far as it was asked for, so
        // that the other node, which may be as busy, has more of it.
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
            Ok(_) => {
                tracing::info!("node {node} does not answer and is fenced");
            }
            Err(error) => {
                tracing::debug!(%node, %error, "a node that is gone is not taken out yet");
            }
        }
    }
}
