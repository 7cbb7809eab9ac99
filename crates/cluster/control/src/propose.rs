//! Proposals and linearizable reads, which any node forwards to the leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::{Catalog, Command, CommandOutcome, RaftId, Refusal};
use model::limits;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use crate::control::{Inner, RaftNode};
use crate::heartbeat::ServerMetrics;
use crate::raft_types::Proposal;
use crate::rpc::{Request, Response};
use crate::rpc_server::leader_of;
use crate::{Control, ProposeError, Status};

impl Control {
    /// Commits a command through the leader, and returns once this node has applied it.
    ///
    /// Internal retries are deduplicated, so the command takes effect at most once. It may still take effect after
    /// [`ProposeError::Unavailable`].
    pub async fn propose(&self, command: Command) -> Result<CommandOutcome, ProposeError> {
        let encoded = command.encode();
        if encoded.len() > limits::COMMAND_BYTES_MAX {
            let max = limits::COMMAND_BYTES_MAX;
            let why = format!(
                "the command has {} bytes, and at most {max} are taken",
                encoded.len()
            );
            return Err(ProposeError::Refused(Refusal::Limit(
                catalog::ExceededLimit::Other(why),
            )));
        }

        let request = Request::Propose(Proposal {
            id: self.inner.draw(),
            command: encoded.into(),
        });
        match self.inner.send_to_leader(request).await? {
            Response::Proposed(index, result) => {
                // If the command was refused, return without waiting until its entry is applied. The entry changed
                // nothing, and a node that was refused as a duplicate process may never receive it.
                let outcome = result?;
                self.inner.catch_up(index).await?;
                Ok(outcome)
            }
            other => Err(ProposeError::Unavailable(unexpected(&other))),
        }
    }

    /// Returns a catalog with every command committed before this call. Uses `ReadIndex`, so it does not depend on
    /// clocks.
    pub async fn fresh(&self) -> Result<Arc<Catalog>, ProposeError> {
        let index = self.inner.read_index().await?;
        tokio::select! {
            biased;
            applied = self.inner.catch_up(index) => applied?,
            () = Box::pin(self.inner.repeat_read()) => {}
        }
        Ok(self.view())
    }

    pub async fn status_of(&self, node: RaftId) -> Result<Status, ProposeError> {
        let timeout = self.inner.timings().call;
        let answer = self
            .inner
            .send_request(node, &Request::Status, timeout)
            .await;
        match answer.map_err(ProposeError::Unavailable)? {
            Response::Status(status) => Ok(*status),
            other => Err(ProposeError::Unavailable(unexpected(&other))),
        }
    }
}

impl Inner {
    /// Returns the log index that this node must have applied before it serves a linearizable read (`ReadIndex`).
    async fn read_index(self: &Arc<Self>) -> Result<u64, ProposeError> {
        match self.send_to_leader(Request::Read).await? {
            Response::ReadIndex(index) => Ok(index),
            other => Err(ProposeError::Unavailable(unexpected(&other))),
        }
    }

    /// Keeps requesting new read indexes until this node has applied one of them. A single read index may never be
    /// reached: it can refer to an uncommitted entry that the next leader discards, and an idle cluster writes no new
    /// entry at that index.
    async fn repeat_read(self: &Arc<Self>) {
        let interval = self.timings().election_min;
        loop {
            tokio::time::sleep(interval).await;
            if let Ok(index) = self.read_index().await
                && self.views.wait_applied(index, interval).await
            {
                return;
            }
        }
    }

    /// Sends a request to the leader, following redirects and retrying until the proposal timeout.
    async fn send_to_leader(self: &Arc<Self>, request: Request) -> Result<Response, ProposeError> {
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
                let timeout = self.timings().propose;
                let why = format!("no controller took it within {timeout:?}: {why}");
                return Err(ProposeError::Unavailable(why));
            }

            let hinted = hint.take();
            let was_hinted = hinted.is_some();
            if let Some(leader) = hinted.or_else(|| leader_of(running)) {
                let timeout = left.min(self.timings().call);
                match self
                    .send_or_handle(running, leader, &request, timeout)
                    .await
                {
                    Ok(Response::NotLeader(other)) => {
                        why = format!("node {} does not lead", leader.node());
                        // Follow a redirect without a pause, unless the previous attempt has already followed one.
                        hint = other.filter(|other| *other != leader && !was_hinted);
                    }
                    Ok(Response::Failed(reason)) | Err(reason) => {
                        why = format!("node {}: {reason}", leader.node());
                    }
                    Ok(answer) => return Ok(answer),
                }
            }

            if hint.is_none() {
                self.pause(&mut changes, left).await?;
            }
        }
    }

    async fn send_or_handle(
        self: &Arc<Self>,
        running: &RaftNode,
        node: RaftId,
        request: &Request,
        timeout: Duration,
    ) -> Result<Response, String> {
        if node == running.me {
            let answer = self.answer(node, self.boot, request.clone());
            return tokio::time::timeout(timeout, answer)
                .await
                .map_err(|_| "no quorum in time".to_owned());
        }
        tokio::select! {
            biased;
            answer = self.send_request(node, request, timeout) => answer,
            // A paused or isolated leader does not close its connections, so stop waiting for its response once another
            // node has become the leader.
            () = until_replaced(running, node) => Err("another node leads now".to_owned()),
        }
    }

    pub(crate) async fn send_request(
        &self,
        node: RaftId,
        request: &Request,
        timeout: Duration,
    ) -> Result<Response, String> {
        let call = self.deps.network.call(node, request.encode(), timeout);
        let answer = tokio::time::timeout(timeout, call).await;
        let bytes: Bytes = match answer {
            Ok(answer) => answer.map_err(|error| error.to_string())?,
            Err(_) => return Err("no answer in time".to_owned()),
        };
        Response::decode(bytes).map_err(|error| error.to_string())
    }

    /// Waits before a retry, until Raft's state changes or half a heartbeat interval has passed.
    async fn pause(&self, changes: &mut ServerMetrics, left: Duration) -> Result<(), ProposeError> {
        let moment = left.min(self.timings().heartbeat / 2);
        let changed = tokio::time::timeout(moment, changes.changed()).await;
        if matches!(changed, Ok(Err(_))) {
            let why = "Raft has stopped on this node".to_owned();
            return Err(ProposeError::Unavailable(why));
        }
        Ok(())
    }

    async fn catch_up(&self, index: u64) -> Result<(), ProposeError> {
        if self.views.wait_applied(index, self.timings().propose).await {
            return Ok(());
        }
        let why = format!("Raft entry {index} is committed, but this node has not applied it yet");
        Err(ProposeError::Unavailable(why))
    }
}

/// Completes when this node learns of a new leader other than `leader`.
async fn until_replaced(running: &RaftNode, leader: RaftId) {
    let mut changes = running.raft.server_metrics();
    // After a redirect to `leader`, this node may still have an older leader on record. That older leader must not
    // count as a replacement.
    let known = leader_of(running);
    while leader_of(running).is_none_or(|now| now == leader || Some(now) == known) {
        if changes.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

fn unexpected(response: &Response) -> String {
    format!("unexpected response: {response:?}")
}
