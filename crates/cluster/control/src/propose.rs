//! Getting commands agreed on, and views that are fresh, from any node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::{Catalog, Command, Outcome, RaftId, Refusal};
use model::limits;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use crate::control::{Inner, Running};
use crate::engine::Proposal;
use crate::handle::leader_of;
use crate::quiet::ServerMetrics;
use crate::rpc::{Request, Response};
use crate::{Control, ProposeError, Status};

impl Control {
    /// Gets a command agreed on by the current leader, and returns when the catalog of this node holds it.
    ///
    /// The command takes effect once, however often it had to be sent. After
    /// [`ProposeError::Unavailable`] it may still take effect.
    pub async fn propose(&self, command: Command) -> Result<Outcome, ProposeError> {
        let encoded = command.encode();
        if encoded.len() > limits::COMMAND_BYTES_MAX {
            let max = limits::COMMAND_BYTES_MAX;
            let why = format!(
                "the command has {} bytes, and at most {max} are taken",
                encoded.len()
            );
            return Err(ProposeError::Refused(Refusal::Limit(why)));
        }
        let request = Request::Propose(Proposal {
            id: self.inner.draw(),
            command: encoded.into(),
        });
        match self.inner.ask_leader(request).await? {
            Response::Proposed(index, result) => {
                // A refusal has changed nothing that would have to arrive here; nor may it ever, for a
                // node that is refused because it is not the one that the others talk to.
                let outcome = result?;
                self.inner.catch_up(index).await?;
                Ok(outcome)
            }
            other => Err(ProposeError::Unavailable(unexpected(&other))),
        }
    }

    /// A catalog that holds everything that was agreed on before this call. The leader makes sure, by
    /// asking a quorum, that it still leads; no clock is trusted.
    pub async fn fresh(&self) -> Result<Arc<Catalog>, ProposeError> {
        let index = self.inner.read_index().await?;
        tokio::select! {
            biased;
            applied = self.inner.catch_up(index) => applied?,
            () = Box::pin(self.inner.repeat_read()) => {}
        }
        Ok(self.view())
    }

    /// What another node knows of the agreement.
    pub async fn status_of(&self, node: RaftId) -> Result<Status, ProposeError> {
        let patience = self.inner.timings().call;
        let answer = self.inner.ask(node, &Request::Status, patience).await;
        match answer.map_err(ProposeError::Unavailable)? {
            Response::Status(status) => Ok(*status),
            other => Err(ProposeError::Unavailable(unexpected(&other))),
        }
    }
}

impl Inner {
    /// Returns the index that a fresh read must have applied (`ReadIndex`).
    async fn read_index(self: &Arc<Self>) -> Result<u64, ProposeError> {
        match self.ask_leader(Request::Read).await? {
            Response::ReadFrom(index) => Ok(index),
            other => Err(ProposeError::Unavailable(unexpected(&other))),
        }
    }

    /// Requests new read indexes until one is applied. A read index may name the uncommitted first entry of a leader. If
    /// the next leader has a shorter log, an idle cluster never reaches that index.
    async fn repeat_read(self: &Arc<Self>) {
        let interval = self.timings().election_min;
        loop {
            tokio::time::sleep(interval).await;
            if let Ok(index) = self.read_index().await
                && self.wait_applied(index, interval).await
            {
                return;
            }
        }
    }

    /// Asks the leader, until one answers or the time is over.
    async fn ask_leader(self: &Arc<Self>, request: Request) -> Result<Response, ProposeError> {
        let Some(running) = self.engine.get() else {
            let why = "this node has not joined a cluster yet".to_owned();
            return Err(ProposeError::Unavailable(why));
        };
        let deadline = Instant::now() + self.timings().propose;
        let mut changes = running.raft.server_metrics();
        let mut why = "no controller is known".to_owned();
        let mut hint = None;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                let patience = self.timings().propose;
                let why = format!("no controller took it within {patience:?}: {why}");
                return Err(ProposeError::Unavailable(why));
            }
            let hinted = hint.take();
            let was_hinted = hinted.is_some();
            if let Some(leader) = hinted.or_else(|| leader_of(running)) {
                let patience = left.min(self.timings().call);
                match self.ask_either(running, leader, &request, patience).await {
                    Ok(Response::NotLeader(other)) => {
                        why = format!("node {} does not lead", leader.node());
                        hint = other.filter(|other| *other != leader && !was_hinted);
                    }
                    Ok(Response::Failed(told)) | Err(told) => {
                        why = format!("node {}: {told}", leader.node());
                    }
                    Ok(answer) => return Ok(answer),
                }
            }
            if hint.is_none() {
                self.pause(&mut changes, left).await?;
            }
        }
    }

    /// Asks this node itself, or another one.
    async fn ask_either(
        self: &Arc<Self>,
        running: &Running,
        node: RaftId,
        request: &Request,
        patience: Duration,
    ) -> Result<Response, String> {
        if node == running.me {
            let answer = self.answer(node, self.boot, request.clone());
            return tokio::time::timeout(patience, answer)
                .await
                .map_err(|_| "no quorum in time".to_owned());
        }
        tokio::select! {
            biased;
            answer = self.ask(node, request, patience) => answer,
            // A paused or isolated leader closes no connection.
            () = until_replaced(running, node) => Err("another node leads now".to_owned()),
        }
    }

    /// Asks another node.
    pub(crate) async fn ask(
        &self,
        node: RaftId,
        request: &Request,
        patience: Duration,
    ) -> Result<Response, String> {
        let call = self.seams.network.call(node, request.encode(), patience);
        let answer = tokio::time::timeout(patience, call).await;
        let bytes: Bytes = match answer {
            Ok(answer) => answer.map_err(|error| error.to_string())?,
            Err(_) => return Err("no answer in time".to_owned()),
        };
        Response::decode(bytes).map_err(|error| error.to_string())
    }

    /// Waits for a better time to ask again: until something has changed here, but not for long.
    async fn pause(&self, changes: &mut ServerMetrics, left: Duration) -> Result<(), ProposeError> {
        let moment = left.min(self.timings().heartbeat / 2);
        let changed = tokio::time::timeout(moment, changes.changed()).await;
        if matches!(changed, Ok(Err(_))) {
            let why = "the agreement has stopped on this node".to_owned();
            return Err(ProposeError::Unavailable(why));
        }
        Ok(())
    }

    async fn catch_up(&self, index: u64) -> Result<(), ProposeError> {
        if self.wait_applied(index, self.timings().propose).await {
            return Ok(());
        }
        let why = format!("it is agreed on, but this node has not heard of entry {index} yet");
        Err(ProposeError::Unavailable(why))
    }
}

/// Returns when this node learns of a new leader other than `leader`.
async fn until_replaced(running: &Running, leader: RaftId) {
    let mut changes = running.raft.server_metrics();
    // If `leader` comes from a hint, this node still knows its predecessor.
    let known = leader_of(running);
    while leader_of(running).is_none_or(|now| now == leader || Some(now) == known) {
        if changes.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

fn unexpected(response: &Response) -> String {
    format!("an answer to another question: {response:?}")
}
