//! Implements the broker's `Cluster` trait on the simulated network.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use broker::environment::{
    CallError, Cluster, ClusterError, ClusterOverview, LinkSpeed, ProposeError,
};
use bytes::Bytes;
use catalog::{Catalog, Command, CommandOutcome};
use futures_util::future::BoxFuture;
use model::NodeId;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

use super::super::links::Machine;
use super::edge::HubConnection;
use super::life::Life;
use super::machine::Process;
use super::view::View;
use super::world::World;

const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub(super) struct Member {
    world: World,
    machine: Machine,
    me: NodeId,
    life: Life,
    view: View,
    is_registered: Arc<AtomicBool>,
}

enum CallOutcome {
    Answered(Bytes),
    /// No broker is listening on the machine.
    Refused,
    /// The callee exited before it responded.
    Broken,
}

impl Member {
    pub(super) fn new(world: World, machine: Machine, process: &Process) -> Self {
        let me = world.lock().id_of(machine);
        Self {
            world,
            machine,
            me,
            life: process.life.clone(),
            view: process.view.clone(),
            is_registered: Arc::clone(&process.is_registered),
        }
    }

    /// Returns the connection to a node, if one of the two is an edge node.
    fn edge_connection(&self, node: NodeId) -> Option<HubConnection> {
        let state = self.world.lock();
        let other = state.machine_of(node)?;
        state.edge.as_ref()?.connection(self.machine, other)
    }

    /// Sends a command to the controller. The request stays in flight even if the caller gives up.
    async fn decide(&self, command: Option<Command>) -> Result<CommandOutcome, ProposeError> {
        let (answer, answered) = oneshot::channel();
        let this = self.clone();
        drop(tokio::spawn(async move {
            if !this.life.wait_while_paused().await {
                return;
            }
            let agreed = this.world.agree(this.machine, command).await;
            if let Some((catalog, outcome)) = agreed
                && this.life.wait_while_paused().await
            {
                this.view.install(&catalog);
                let _ = answer.send(outcome);
            }
        }));
        match timeout(PROPOSE_TIMEOUT, answered).await {
            Ok(Ok(outcome)) => Ok(outcome?),
            _ => Err(ProposeError::Unavailable("no majority answers".to_owned())),
        }
    }

    /// Delivers a request to another node and returns the response. `None` is a ping that bypasses the broker.
    /// Adds the time on a slow link to `queued_us`.
    async fn carry(
        self,
        to: Machine,
        request: Option<Bytes>,
        queued_us: Arc<AtomicU64>,
    ) -> CallOutcome {
        let queue = |from, to, message: Option<&Bytes>| {
            let (now, bytes) = (
                self.world.now(),
                message.map(Bytes::len).filter(|it| *it > 0),
            );
            let time = bytes.map_or(Duration::ZERO, |it| {
                self.world.lock().cross_uplink(now, from, to, it)
            });
            queued_us.fetch_add(time.as_micros() as u64, Ordering::Relaxed);
            time
        };
        if !self.life.wait_while_paused().await {
            return pending().await;
        }
        let there = self.world.lock().links.stream(self.machine, to);
        let Some(there) = there else {
            return pending().await;
        };
        sleep(there + queue(self.machine, to, request.as_ref())).await;
        let Some((life, broker)) = self.world.broker_on(to) else {
            return CallOutcome::Refused;
        };
        if !life.wait_while_paused().await {
            return CallOutcome::Broken;
        }
        let answer = life.run_until_exit(async {
            match request {
                Some(request) => broker.rpc().answer(self.me, request).await,
                None => Bytes::new(),
            }
        });
        let Some(answer) = answer.await else {
            return CallOutcome::Broken;
        };
        let back = self.world.lock().links.stream(to, self.machine);
        let Some(back) = back else {
            return pending().await;
        };
        sleep(back + queue(to, self.machine, Some(&answer))).await;
        if self.life.wait_while_paused().await {
            CallOutcome::Answered(answer)
        } else {
            pending().await
        }
    }
}

impl Cluster for Member {
    fn me(&self) -> NodeId {
        self.me
    }

    fn catalog(&self) -> Arc<Catalog> {
        self.view.catalog()
    }

    fn changes(&self) -> watch::Receiver<Arc<Catalog>> {
        self.view.changes()
    }

    fn fresh(&self) -> BoxFuture<'_, Result<Arc<Catalog>, ClusterError>> {
        Box::pin(async {
            let asked = self.decide(None).await;
            asked.map_err(|error| ClusterError::Unavailable(error.to_string()))?;
            Ok(self.view.catalog())
        })
    }

    fn propose(&self, command: Command) -> BoxFuture<'_, Result<CommandOutcome, ProposeError>> {
        Box::pin(self.decide(Some(command)))
    }

    fn is_down(&self, node: NodeId) -> bool {
        match self.edge_connection(node) {
            Some(connection) => !connection.is_open,
            None => self.catalog().node(node).is_some_and(|node| node.fenced),
        }
    }

    fn connection_count(&self, hub: NodeId) -> u64 {
        self.edge_connection(hub).map_or(0, |it| it.count)
    }

    fn has_ended(&self, node: NodeId) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let (there, back) = {
                let mut state = self.world.lock();
                // An edge node has no port to probe.
                let Some(to) = state.machine_of(node).filter(|it| !state.is_edge(*it)) else {
                    return false;
                };
                let ways = (
                    state.links.stream(self.machine, to),
                    state.links.stream(to, self.machine),
                );
                match ways {
                    (Some(there), Some(back)) if state.machines[to].process.is_none() => {
                        (there, back)
                    }
                    _ => return false,
                }
            };
            sleep(PROBE_TIMEOUT.min(there + back)).await;
            true
        })
    }

    fn answers(&self, node: NodeId, time_limit: Duration) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let Some(machine) = self.world.lock().machine_of(node) else {
                return false;
            };
            let carried = timeout(
                time_limit,
                self.clone().carry(machine, None, Arc::default()),
            )
            .await;
            matches!(carried, Ok(CallOutcome::Answered(_)))
        })
    }

    fn call(
        &self,
        to: NodeId,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        Box::pin(async move {
            let unreachable = || CallError::Unreachable(format!("node {to} does not listen"));
            let machine = self.world.lock().machine_of(to).ok_or_else(unreachable)?;
            if self.edge_connection(to).is_some_and(|it| !it.is_open) {
                return Err(unreachable());
            }
            // The request stays in flight even if the caller gives up.
            let ((arrived, mut answer), queued_us) =
                (oneshot::channel(), Arc::<AtomicU64>::default());
            let carried = self
                .clone()
                .carry(machine, Some(request), Arc::clone(&queued_us));
            drop(tokio::spawn(async move { arrived.send(carried.await) }));
            let mut outcome = timeout(deadline, &mut answer).await;
            while outcome.is_err()
                && let extension @ 1.. = queued_us.swap(0, Ordering::Relaxed)
            {
                outcome = timeout(Duration::from_micros(extension), &mut answer).await;
            }
            match outcome {
                Ok(Ok(CallOutcome::Answered(answer))) => Ok(answer),
                Ok(Ok(CallOutcome::Refused)) => Err(unreachable()),
                Ok(_) => Err(CallError::Broken("the process has ended".to_owned())),
                Err(_) => Err(CallError::TimedOut),
            }
        })
    }

    fn link_speed(&self, node: NodeId) -> LinkSpeed {
        let state = self.world.lock();
        let other = state.machine_of(node);
        other.map_or(LinkSpeed::UNLIMITED, |other| {
            state.link_speed(self.machine, other)
        })
    }

    fn waits_for(&self) -> Option<String> {
        let is_registered = self.is_registered.load(Ordering::SeqCst);
        (!is_registered).then(|| "the controller".to_owned())
    }

    fn overview(&self) -> ClusterOverview {
        let (catalog, state) = (self.view.catalog(), self.world.lock());
        let controller = state.agreement.controller;
        let seen = controller.filter(|it| state.links.are_connected(*it, self.machine));
        ClusterOverview {
            cluster: catalog.cluster(),
            me: self.me,
            controller: seen.map(|controller| state.id_of(controller)),
            term: 1,
            revision: catalog.revision(),
            voters_changing: false,
            has_majority: seen.is_some(),
            silent_voters: Vec::new(),
            nodes: Vec::new(),
        }
    }
}
