//! The step that backs the cluster up and restores it, with the code of `hark backup` and `hark restore`.

use std::sync::Arc;
use std::time::Duration;

use archive::{ClusterSummary, Request, Response};
use backup_records::calls::{Transport, call};
use backup_records::directory::Directory;
use futures_util::future::BoxFuture;
use hark_client::{Backoff, CallError};
use model::{ClusterId, ErrorCode};
use simcluster::Machine;

use super::super::check::{H1, HARNESS};
use super::super::machine::bytes;
use super::super::world::World;
use super::nodes::AbsentNodes;
use super::{DEADLINE, HUBS, Run};
use crate::check::{OrViolate as _, Violation, ensure};

/// The wait after killing all processes, in which their requests in flight end.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// A transport for backup calls that passes them directly to one hub's broker, without HTTP.
#[derive(Debug)]
struct DirectCalls {
    world: World,
    hub: Machine,
}

impl Run<'_> {
    pub(super) async fn restore(&mut self) -> Result<(), Violation> {
        backup_records::meter::silence();
        self.heal().await?;
        self.check_new_reader(0).await?;

        let root = self.world.lock().machines[0].root.clone();
        let path = root.join(format!("backup-{}", self.world.next_batch()));
        let directory = Directory::to_write(&path, None).or_violate(HARNESS)?;
        let directory = directory.without_threads();
        let (transport, cluster) = self.connect().await?;
        let problems = backup::save::back_up(transport, &directory, cluster, DEADLINE).await;
        let problems = problems.or_violate(H1)?;
        ensure(problems.is_empty(), H1, || format!("{problems:?}"))?;

        self.replace_cluster().await?;
        let (transport, cluster) = self.connect().await?;
        let restored = backup::restore::restore_all(transport, directory, cluster).await;
        restored.or_violate(H1)?;

        // A restored topic has a new id.
        self.readers.forget_cursors();
        Ok(())
    }

    async fn connect(&self) -> Result<(Arc<dyn Transport>, ClusterSummary), Violation> {
        let transport = DirectCalls {
            world: self.world.clone(),
            hub: self.world.below(HUBS as u64) as Machine,
        };
        match call(&transport, &Request::DescribeCluster).await {
            Ok(Response::Cluster(cluster)) => Ok((Arc::new(transport), cluster)),
            other => Err(Violation::new(H1, format!("{other:?}"))),
        }
    }

    /// Replaces all nodes with empty hubs of a new cluster.
    async fn replace_cluster(&mut self) -> Result<(), Violation> {
        let machines = self.world.machine_count();
        (0..machines).for_each(|it| self.world.lock().kill(it, None));
        self.world.pass(SETTLE_TIME).await?;

        {
            let state = &mut *self.world.lock();
            for machine in &mut state.machines {
                machine.wipe(state.rng.next());
            }
            let cluster = ClusterId::from_bytes(bytes(state.rng.next(), 3));
            state.cluster.found(cluster);
        }
        self.absences = AbsentNodes::default();

        (0..HUBS).for_each(|hub| self.world.start(hub));
        self.until_ready().await
    }
}

impl DirectCalls {
    async fn send_once(&self, request: &Request) -> Result<Response, CallError> {
        let stopped = || CallError::Lost("the node has stopped".to_owned());
        let (_, broker) = self.world.broker_on(self.hub).ok_or_else(stopped)?;

        let response = broker.backup(archive::encode(request).into()).await;
        let response = response.map_err(|it| refusal(it.code(), it.to_string()))?;
        archive::decode(&response.into()).map_err(|it| CallError::InvalidResponse(it.to_string()))
    }
}

impl Transport for DirectCalls {
    fn send<'a>(
        &'a self,
        request: &'a Request,
        mut backoff: Backoff,
    ) -> BoxFuture<'a, Result<Response, CallError>> {
        Box::pin(async move {
            loop {
                match self.send_once(request).await {
                    Err(error) if error.is_transient() && backoff.pause(&error).await => {}
                    response => return response,
                }
            }
        })
    }
}

/// Converts a broker's error to the client's. It needs an HTTP status, from which the client decides whether to retry.
fn refusal(code: ErrorCode, message: String) -> CallError {
    let status: u16 = if code.is_transient() { 503 } else { 400 };
    CallError::Refused {
        status: status.try_into().unwrap_or_default(),
        code: code.as_str().to_owned(),
        message,
    }
}
