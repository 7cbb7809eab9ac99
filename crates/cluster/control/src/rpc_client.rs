//! The client side of the Raft RPCs, on top of the [`Network`] trait.
//!
//! Replication passes through a gate that a leader without a quorum closes periodically. Otherwise a leader that can
//! send but not receive would suppress elections with its heartbeats.

mod redacted;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catalog::RaftId;
use model::limits;
use openraft::errors::{
    NetworkError as EngineNetworkError, RPCError, ReplicationClosed, StreamingError, Timeout,
    Unreachable,
};
use openraft::impls::EmptyNode;
use openraft::network::{RPCOption, RPCTypes};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::heartbeat::{EdgeHeartbeats, HeartbeatThrottle, RaftMembers};
use crate::raft_types::{Snapshot, TypeConfig, Vote};
use crate::rpc::{AppendEntriesResponse, Request, Response, SnapshotChunk};
use crate::runtime::RuntimeScope;
use crate::state_machine::AppliedChannels;
use crate::{Network, NetworkError, Timings};

/// A switch that stops this node from sending heartbeats, entries and snapshots.
#[derive(Debug, Clone, Default)]
pub(crate) struct LeaderGate(Arc<AtomicBool>);

impl LeaderGate {
    /// Closes or opens the gate, and returns whether it was closed before.
    pub(crate) fn close(&self, closed: bool) -> bool {
        self.0.swap(closed, Ordering::Relaxed)
    }

    fn is_closed(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// The timeout for installing the largest snapshot, as a multiple of the call timeout.
pub(crate) const INSTALL_TIMEOUT_FACTOR: u32 = 15;

#[derive(Debug, Clone)]
pub(crate) struct ClientFactory {
    pub(crate) me: RaftId,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) gate: LeaderGate,
    pub(crate) timings: Timings,
    /// The node's scope, which has the current factors for scaling timeouts to round-trip times.
    pub(crate) scope: RuntimeScope,
    pub(crate) members: RaftMembers,
    pub(crate) views: AppliedChannels,
}

impl ClientFactory {
    /// Returns the timeout for sending entries or a snapshot chunk.
    fn timeout(&self) -> Duration {
        self.timings.at(self.scope.time_scale()).call
    }

    /// Returns the timeout that openraft suggests for the RPC. openraft does not cancel a late RPC itself.
    fn wait(&self, option: &RPCOption) -> Duration {
        self.scope.time_scale().timeout(option.soft_ttl())
    }
}

impl RaftNetworkFactory<TypeConfig> for ClientFactory {
    type Network = RpcClient;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> RpcClient {
        RpcClient {
            to: RaftId(target),
            factory: self.clone(),
            throttle: None,
            edge_heartbeats: Arc::default(),
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &EmptyNode) -> RpcClient {
        RpcClient {
            throttle: Some(HeartbeatThrottle::default()),
            ..self.new_client(target, node).await
        }
    }
}

#[derive(Debug)]
pub(crate) struct RpcClient {
    to: RaftId,
    factory: ClientFactory,
    /// `Some` if this client sends only heartbeats.
    throttle: Option<HeartbeatThrottle>,
    edge_heartbeats: Arc<Mutex<EdgeHeartbeats>>,
}

impl RpcClient {
    fn is_to_edge(&self) -> bool {
        let is_edge = self.factory.views.catalog.borrow().is_edge(self.to.node());
        is_edge && self.factory.members.is_learner(self.to)
    }

    /// Sends a heartbeat to an edge node in the background, if one is due.
    fn send_edge_heartbeat(&self, request: AppendEntriesRequest<TypeConfig>) {
        if !self.edge_heartbeats.lock().admit(&request) {
            return;
        }
        let encoded = Request::Append(request.clone()).encode();
        let call = self
            .factory
            .network
            .call(self.to, encoded, self.factory.timeout());
        let heartbeats = Arc::clone(&self.edge_heartbeats);
        self.factory.scope.spawn(async move {
            if let Ok(Ok(Response::Appended(_))) = call.await.map(Response::decode) {
                heartbeats.lock().acknowledge(&request);
            }
        });
    }

    async fn send_request(
        &self,
        request: &Request,
        action: RPCTypes,
        deadline: Duration,
    ) -> Result<Response, RPCError<TypeConfig>> {
        let call = self
            .factory
            .network
            .call(self.to, request.encode(), deadline);

        // Entries and snapshots may take as long as the link needs, whereas a late vote or heartbeat is useless.
        let is_bulk = match request {
            Request::Append(append) => !append.entries.is_empty() || self.is_to_edge(),
            other => matches!(other, Request::Snapshot(_)),
        };
        let answer = if is_bulk {
            call.await
        } else {
            timeout(deadline, call)
                .await
                .unwrap_or(Err(NetworkError::TimedOut))
        };

        let bytes = answer.map_err(|error| match error {
            NetworkError::Unreachable(why) => RPCError::Unreachable(Unreachable::from_string(why)),
            NetworkError::TimedOut => RPCError::Timeout(Timeout {
                action,
                id: self.factory.me.0,
                target: self.to.0,
                timeout: deadline,
            }),
        })?;

        match Response::decode(bytes) {
            Ok(Response::Failed(why)) => Err(failed(why)),
            Ok(response) if deposes(request, &response) && self.is_to_edge() => {
                Err(failed("an edge node claims to know a newer leader"))
            }
            Ok(response) => Ok(response),
            Err(error) => Err(failed(error)),
        }
    }

    fn pass_gate(&self) -> Result<(), RPCError<TypeConfig>> {
        if self.factory.gate.is_closed() {
            let why = "this leader has paused replication to allow an election";
            return Err(RPCError::Unreachable(Unreachable::from_string(why)));
        }
        Ok(())
    }

    /// Skips a redundant heartbeat to a learner. The heartbeat is reported to openraft as undelivered, because only a
    /// real response may count as an acknowledgement.
    fn throttle_heartbeat(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<(), RPCError<TypeConfig>> {
        let factory = &self.factory;
        let learner_interval = factory
            .timings
            .at(factory.scope.time_scale())
            .learner_interval();
        let throttle = self.throttle.as_ref();
        if throttle.is_some_and(|throttle| {
            throttle.is_redundant(&factory.members, self.to, request, learner_interval)
        }) {
            let why = "skipped a redundant heartbeat to a learner";
            return Err(RPCError::Unreachable(Unreachable::from_string(why)));
        }
        Ok(())
    }

    /// Sends a snapshot in chunks, at the offsets that the receiver requests, until it is installed.
    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: &Snapshot,
    ) -> Result<SnapshotResponse<TypeConfig>, RPCError<TypeConfig>> {
        let checksum = crc32c::crc32c(&snapshot.snapshot);
        let mut offset = 0;
        // Bound the total amount sent, leaving enough for the receiver to restart the transfer once.
        let mut budget = 2 * snapshot.snapshot.len() + 8 * limits::SNAPSHOT_CHUNK_BYTES;
        while budget > 0 {
            self.pass_gate()?;

            let bytes_max = self
                .factory
                .network
                .request_bytes_max(self.to)
                .min(limits::SNAPSHOT_CHUNK_BYTES);
            budget = budget.saturating_sub(bytes_max);
            let bytes = chunk(&snapshot.snapshot, offset, bytes_max);

            let length = snapshot.snapshot.len() as u64;
            let is_last = offset.saturating_add(bytes.len() as u64) >= length;
            // The receiver installs the snapshot before it responds to the last chunk.
            let timeout = if is_last {
                self.factory.timeout() * install_timeout_factor(snapshot.snapshot.len())
            } else {
                self.factory.timeout()
            };

            let request = Request::Snapshot(SnapshotChunk {
                vote,
                meta: snapshot.meta.clone(),
                checksum,
                length,
                offset,
                bytes,
            });
            match self
                .send_request(&request, RPCTypes::InstallSnapshot, timeout)
                .await?
            {
                Response::SnapshotNext(next) => offset = next,
                Response::SnapshotInstalled(vote) => return Ok(SnapshotResponse::new(vote)),
                other => return Err(unexpected(&other)),
            }
        }

        Err(failed("the snapshot transfer makes no progress"))
    }
}

/// Returns true if a response would make the leader step down. Such a response is not trusted if it comes from an edge
/// node. A leader that has really been deposed learns that from the voters.
fn deposes(request: &Request, response: &Response) -> bool {
    match response {
        Response::Appended(AppendEntriesResponse::HigherVote(_)) => true,
        Response::SnapshotInstalled(vote) => request.vote() != Some(vote),
        _ => false,
    }
}

/// Returns the timeout for the last chunk of a snapshot, as a multiple of the call timeout.
///
/// The receiver responds to that chunk only after it has decoded and synced the whole snapshot, so the timeout grows
/// with the snapshot's size. A small snapshot gets a short timeout, because a lost response stalls replication to that
/// node until the timeout expires.
fn install_timeout_factor(length: usize) -> u32 {
    let share = limits::SNAPSHOT_BYTES_MAX / INSTALL_TIMEOUT_FACTOR as usize;
    let more = u32::try_from(length / share).unwrap_or(u32::MAX);
    more.saturating_add(1).min(INSTALL_TIMEOUT_FACTOR)
}

fn chunk(contents: &Bytes, offset: u64, bytes_max: usize) -> Bytes {
    let start = usize::try_from(offset).map_or(contents.len(), |at| at.min(contents.len()));
    let end = start.saturating_add(bytes_max);
    contents.slice(start..end.min(contents.len()))
}

impl RaftNetworkV2<TypeConfig> for RpcClient {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        self.pass_gate()?;
        let is_to_edge = self.is_to_edge();
        if is_to_edge && self.throttle.is_some() {
            self.send_edge_heartbeat(request);
            let why = "heartbeats to an edge node are not awaited";
            return Err(RPCError::Unreachable(Unreachable::from_string(why)));
        }

        self.throttle_heartbeat(&request)?;
        if let Some(redacted) = self.redact_entries(&request).await? {
            return Box::pin(self.append_redacted(&request, redacted)).await;
        }

        let begin = Instant::now();
        // Use the longer timeout for entries, which must reach the receiver's disk, and for an edge node's link.
        let deadline = if request.entries.is_empty() && !is_to_edge {
            self.factory.wait(&option)
        } else {
            self.factory.timeout()
        };

        let asked = Request::Append(request.clone());
        match self
            .send_request(&asked, RPCTypes::AppendEntries, deadline)
            .await?
        {
            Response::Appended(response) => {
                if let (AppendEntriesResponse::Success, Some(throttle)) =
                    (&response, &mut self.throttle)
                {
                    throttle.note(&request, begin);
                }
                let result = response.result_of(&request);
                result.ok_or_else(|| unexpected(&Response::Appended(response)))
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = Request::Vote(request.into());
        match self
            .send_request(&request, RPCTypes::Vote, self.factory.wait(&option))
            .await?
        {
            Response::Voted(response) => Ok(response),
            other => Err(unexpected(&other)),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = Request::PreVote(request.into());
        match self
            .send_request(&request, RPCTypes::PreVote, self.factory.wait(&option))
            .await?
        {
            Response::Voted(response) => Ok(response),
            other => Err(unexpected(&other)),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let snapshot = self.redacted_snapshot(&vote)?.unwrap_or(snapshot);
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, &snapshot) => sent.map_err(StreamingError::from),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = Request::Transfer(request);
        let deadline = self.factory.wait(&option);
        match self
            .send_request(&request, RPCTypes::TransferLeader, deadline)
            .await?
        {
            Response::TransferAccepted => Ok(Ok(())),
            other => Err(unexpected(&other)),
        }
    }
}

fn failed(why: impl ToString) -> RPCError<TypeConfig> {
    RPCError::Network(EngineNetworkError::from_string(why))
}

fn unexpected(response: &Response) -> RPCError<TypeConfig> {
    failed(format!("unexpected response: {response:?}"))
}
