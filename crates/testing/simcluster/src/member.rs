//! Implements the broker's `Cluster` trait for one simulated process.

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
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use crate::call::Call;
use crate::host::{SimCluster, pass};
use crate::life::ProcessHandle;
use crate::links::Machine;
use crate::state::{Process, machine_of, node_id};
use crate::view::View;

const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub(crate) struct Member {
    cluster: SimCluster,
    machine: Machine,
    life: ProcessHandle,
    view: View,
}

impl Member {
    pub(crate) fn new(cluster: SimCluster, machine: Machine, process: Process) -> Self {
        Self {
            cluster,
            machine,
            life: process.life,
            view: process.view,
        }
    }

    /// Sends a command to the controller, or only reads the catalog if `command` is `None`. The request stays in flight
    /// even if the caller gives up.
    async fn decide(&self, command: Option<Command>) -> Result<CommandOutcome, ProposeError> {
        if self.cluster.lock().nodes[self.machine].is_in_minority {
            return pending().await;
        }

        let (respond, response) = oneshot::channel();
        let member = self.clone();
        drop(tokio::spawn(async move {
            if let Some(outcome) = member.agree(command).await {
                let _ = respond.send(outcome);
            }
        }));

        match timeout(PROPOSE_TIMEOUT, response).await {
            Ok(Ok(outcome)) => outcome,
            _ => Err(ProposeError::Unavailable("no majority answers".to_owned())),
        }
    }

    /// Returns the outcome once this node has applied it, or `None` if no response arrives.
    async fn agree(
        &self,
        command: Option<Command>,
    ) -> Option<Result<CommandOutcome, ProposeError>> {
        self.life.wait_while_paused().await.then_some(())?;
        let (catalog, outcome) = self.cluster.agree(self.machine, command.as_ref()).await?;
        self.life.wait_while_paused().await.then_some(())?;

        // The response normally updates this node's catalog. But nodes reserve producer ids on a timer, and that must
        // not update a node that a test keeps stale on purpose.
        let is_periodic = matches!(command, Some(Command::TakeProducerIds { .. }));
        let stays_stale = is_periodic && self.cluster.lock().nodes[self.machine].is_stale;
        if !stays_stale {
            self.view.install(&catalog);
        }
        Some(outcome)
    }

    fn call_to(&self, node: NodeId) -> Call {
        Call {
            cluster: self.cluster.clone(),
            from: self.machine,
            to: machine_of(node),
            caller: self.life.clone(),
            is_bulk: false,
            queued_us: Arc::default(),
        }
    }

    /// Returns the round-trip time of a probe that finds a hub's port closed. Returns `None` if the hub has a process
    /// or is unreachable.
    fn time_to_find_closed(&self, hub: Machine) -> Option<Duration> {
        let mut cluster = self.cluster.lock();
        let node = cluster.nodes.get(hub)?;
        // An edge node has no port to probe.
        if node.is_edge || node.process.is_some() {
            return None;
        }

        let there = cluster.links.stream(self.machine, hub)?;
        let back = cluster.links.stream(hub, self.machine)?;
        Some(there + back)
    }
}

impl Cluster for Member {
    fn me(&self) -> NodeId {
        node_id(self.machine)
    }

    fn catalog(&self) -> Arc<Catalog> {
        self.view.catalog()
    }

    fn changes(&self) -> watch::Receiver<Arc<Catalog>> {
        self.view.changes()
    }

    fn fresh(&self) -> BoxFuture<'_, Result<Arc<Catalog>, ClusterError>> {
        Box::pin(async {
            let read = self.decide(None).await;
            read.map_err(|error| ClusterError::Unavailable(error.to_string()))?;
            Ok(self.view.catalog())
        })
    }

    fn propose(&self, command: Command) -> BoxFuture<'_, Result<CommandOutcome, ProposeError>> {
        Box::pin(self.decide(Some(command)))
    }

    fn is_down(&self, node: NodeId) -> bool {
        let cluster = self.cluster.lock();
        let other = machine_of(node);
        if let Some(connection) = cluster.edge_connection(self.machine, other) {
            return !connection.is_open;
        }

        let is_fenced = self.catalog().node(node).is_some_and(|it| it.fenced);
        // A node in the minority gets no catalog updates, and so never learns that others were fenced. It treats the
        // nodes that it cannot reach as down.
        let is_in_minority = cluster.nodes[self.machine].is_in_minority;
        is_fenced || (is_in_minority && !cluster.reaches(self.machine, other))
    }

    fn is_edge(&self) -> bool {
        let node = &self.cluster.lock().nodes[self.machine];
        node.is_edge && !node.skips_edge_checks
    }

    fn connection_count(&self, hub: NodeId) -> u64 {
        let cluster = self.cluster.lock();
        let connection = cluster.edge_connection(self.machine, machine_of(hub));
        connection.map_or(0, |it| it.count)
    }

    fn failure_grace(&self) -> Duration {
        self.cluster.lock().failure_grace
    }

    fn has_ended(&self, node: NodeId) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let Some(time) = self.time_to_find_closed(machine_of(node)) else {
                return false;
            };
            pass(time.min(PROBE_TIMEOUT)).await;
            true
        })
    }

    fn answers(&self, node: NodeId, time_limit: Duration) -> BoxFuture<'_, bool> {
        Box::pin(async move { self.call_to(node).run(None, time_limit).await.is_ok() })
    }

    fn call(
        &self,
        to: NodeId,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        Box::pin(self.call_to(to).run(Some(request), deadline))
    }

    fn call_in_bulk(
        &self,
        to: NodeId,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        let call = Call {
            is_bulk: true,
            ..self.call_to(to)
        };
        Box::pin(call.run(Some(request), deadline))
    }

    fn link_speed(&self, node: NodeId) -> LinkSpeed {
        let cluster = self.cluster.lock();
        cluster.link_speed(self.machine, machine_of(node))
    }

    fn is_transferring(&self, node: NodeId) -> bool {
        let cluster = self.cluster.lock();
        cluster.is_transferring(self.machine, machine_of(node))
    }

    fn waits_for(&self) -> Option<String> {
        let is_unregistered = self.cluster.lock().nodes[self.machine].is_unregistered;
        is_unregistered.then(|| "a majority of the voters".to_owned())
    }

    fn overview(&self) -> ClusterOverview {
        let catalog = self.view.catalog();
        let cluster = self.cluster.lock();
        ClusterOverview {
            cluster: catalog.cluster(),
            me: self.me(),
            controller: cluster.controller_seen_by(self.machine).map(node_id),
            term: 1,
            revision: catalog.revision(),
            voters_changing: false,
            has_majority: cluster.sees_majority(self.machine),
            silent_voters: Vec::new(),
            nodes: Vec::new(),
        }
    }
}
