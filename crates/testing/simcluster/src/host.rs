//! The owner of a simulated cluster, and the handle through which the cluster's tasks reach it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use broker::Broker;
use broker::environment::{CallError, Cluster, ProposeError};
use bytes::Bytes;
use catalog::{Command, CommandOutcome};
use futures_util::future::BoxFuture;
use model::NodeId;
use parking_lot::MappedMutexGuard;
use tokio::time::sleep;

use crate::links::Machine;
use crate::member::Member;
use crate::state::ClusterState;

/// The test rig that owns a cluster. No method is called while the state is locked.
pub trait Host: fmt::Debug + Send + Sync + 'static {
    fn cluster(&self) -> MappedMutexGuard<'_, ClusterState>;

    /// Passes a node's command to [`ClusterState::commit`]. A host may check invariants around that, or refuse the command.
    fn commit(&self, proposer: Machine, command: &Command) -> Result<CommandOutcome, ProposeError>;

    /// Receives an event for the trace.
    fn note(&self, _event: fmt::Arguments<'_>) {}

    /// Observes each request between brokers before it is sent, even if it will not arrive.
    fn on_call(&self, _request: &[u8]) {}

    /// Passes a request that has arrived to the broker, and returns the response.
    fn serve<'a>(
        &'a self,
        from: NodeId,
        _to: NodeId,
        broker: &'a Broker,
        request: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(async move { Ok(broker.rpc().answer(from, request).await) })
    }
}

/// A handle to a host's cluster.
#[derive(Debug, Clone)]
pub struct SimCluster {
    pub(crate) host: Arc<dyn Host>,
}

impl SimCluster {
    pub fn new(host: Arc<dyn Host>) -> Self {
        Self { host }
    }

    /// Returns the cluster as a machine's current process sees it, or `None` if the machine runs no process.
    pub fn member(&self, machine: Machine) -> Option<Arc<dyn Cluster>> {
        let process = self.lock().nodes[machine].process.clone()?;
        Some(Arc::new(Member::new(self.clone(), machine, process)))
    }

    pub(crate) fn lock(&self) -> MappedMutexGuard<'_, ClusterState> {
        self.host.cluster()
    }
}

/// Sleeps for `delay`. A zero delay returns at once, whereas a tokio timer would round it up to the next millisecond.
pub(crate) async fn pass(delay: Duration) {
    if !delay.is_zero() {
        sleep(delay).await;
    }
}
