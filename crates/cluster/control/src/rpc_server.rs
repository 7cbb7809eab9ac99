//! Handles Raft RPCs and forwarded requests from other nodes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::{Command, RaftId, Registration};
use futures_util::future::BoxFuture;
use model::{BootId, limits};
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, LinearizableReadError, RaftError};
use openraft::raft::{AppendEntriesRequest, AppendError, VoteRequest, VoteResponse};

use crate::control::{Inner, RaftNode};
use crate::install_snapshot::{ChunkOutcome, SnapshotReceiver};
use crate::raft_types::{Proposal, Raft, Snapshot, TypeConfig, Vote};
use crate::rpc::{self, Request, Response, SnapshotChunk};
use crate::runtime::compute;
use crate::{Control, Status, snapshot};

/// The time that the process registered under a node id has to show that it is alive, before round trips are added.
const BOOT_CHECK_TIMEOUT: Duration = Duration::from_millis(500);

impl Control {
    /// Handles a request from another node. The caller must have authenticated `from` and `boot`.
    pub async fn handle(&self, from: RaftId, boot: BootId, request: Bytes) -> Bytes {
        let response = match Request::decode(request) {
            Ok(request) => match self.inner.refuse_edge(from, boot, &request) {
                Some(refusal) => refusal,
                None => self.inner.answer(from, boot, request).await,
            },
            Err(error) => Response::Failed(error.to_string()),
        };
        response.encode()
    }
}

impl Inner {
    pub(crate) async fn answer(
        self: &Arc<Self>,
        from: RaftId,
        boot: BootId,
        request: Request,
    ) -> Response {
        // These requests need no Raft instance, so a node answers them even before it has joined.
        match &request {
            Request::GetBootId => return Response::BootId(self.boot),
            Request::Status => return Response::Status(Box::new(Status::of(self))),
            Request::Users => return self.users(),
            Request::GetRollback => {
                return Response::Rollback(self.views.catalog.borrow().rollback());
            }
            _ => {}
        }

        let Some(running) = self.engine.get() else {
            return Response::Failed("this node has not joined a cluster yet".to_owned());
        };
        if let Some(vote) = request.vote()
            && let Some(refusal) = self.check_sender(running, from, boot, vote).await
        {
            tracing::error!(%refusal, from = from.0, "rejected a Raft request");
            return Response::Failed(refusal);
        }

        let is_from_leader = matches!(request, Request::Append(_) | Request::Snapshot(_));
        if is_from_leader && !self.may_follow(running, from, boot).await {
            return Response::Failed(
                "this node cannot confirm that the leader continues its history".to_owned(),
            );
        }

        self.scope.run(self.dispatch(running, from, request)).await
    }

    /// Returns the reason to reject a Raft message, if there is one. A message is rejected if its vote is implausible,
    /// or if either the sender or this process is a duplicate of a running node.
    async fn check_sender(
        self: &Arc<Self>,
        running: &RaftNode,
        from: RaftId,
        boot: BootId,
        vote: &Vote,
    ) -> Option<String> {
        if let Some(implausible_vote) = implausible_vote(running, from, vote) {
            return Some(implausible_vote);
        }
        let (theirs, ours) = futures_util::join!(
            self.is_duplicate(from, boot),
            self.is_duplicate(running.me, self.boot)
        );
        let duplicate = [(theirs, from), (ours, running.me)]
            .into_iter()
            .find_map(|(is_duplicate, node)| is_duplicate.then_some(node.node()))?;
        Some(format!(
            "node {duplicate} runs already, and this is another process on a copy of its data directory"
        ))
    }

    /// Passes a request to its handler. The future is boxed, because openraft's futures nest too deeply to be inlined
    /// in the caller's.
    fn dispatch<'a>(
        &'a self,
        running: &'a RaftNode,
        from: RaftId,
        request: Request,
    ) -> BoxFuture<'a, Response> {
        Box::pin(async move {
            let raft = &running.raft;
            match request {
                Request::Append(request) => self.handle_append(raft, request).await,
                Request::Vote(request) => handle_vote(raft, request).await,
                Request::PreVote(_) if self.awaits_leader(running, from) => {
                    let vote = raft.server_metrics().borrow_watched().vote;
                    Response::Voted(VoteResponse::new(vote, None, false))
                }
                Request::PreVote(request) => {
                    let request = VoteRequest::new(request.vote, request.last_log_id);
                    reply(raft.pre_vote(request).await, Response::Voted)
                }
                Request::Snapshot(chunk) => self.handle_snapshot_chunk(running, from, chunk).await,
                Request::Transfer(request) => {
                    *self.transfer_seen.lock() = Some(self.deps.clock.now());
                    match raft.handle_transfer_leader(request).await {
                        Ok(Ok(())) => Response::TransferAccepted,
                        Ok(Err(error)) => Response::Failed(error.to_string()),
                        Err(error) => Response::Failed(error.to_string()),
                    }
                }
                Request::Propose(proposal) => self.handle_proposal(running, proposal).await,
                Request::Read => self.handle_read_index(running).await,
                Request::GetBootId | Request::Status | Request::Users | Request::GetRollback => {
                    Response::Failed("asked already".to_owned())
                }
            }
        })
    }

    async fn handle_append(
        &self,
        raft: &Raft,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Response {
        let earlier_appends = self.log.appends_finished();
        let answer = raft.append_entries(request).await;
        if matches!(answer, Ok(Ok(_))) {
            // Wait for earlier appends to finish, because openraft acknowledges a heartbeat even if the disk has
            // stalled. The leader would then consider this node responsive, and could start a change of voters that
            // cannot commit without this node.
            earlier_appends.await;
        }
        if matches!(answer, Ok(Ok(_) | Err(AppendError::Conflict { .. }))) {
            self.record_leader_contact();
        }
        reply(answer, |result| Response::Appended(result.into()))
    }

    async fn handle_snapshot_chunk(
        &self,
        running: &RaftNode,
        from: RaftId,
        chunk: SnapshotChunk,
    ) -> Response {
        let vote = running.raft.server_metrics().borrow_watched().vote;
        if chunk.vote < vote {
            // The sender is a deposed leader. The higher vote in this response makes it stop sending chunks.
            return Response::SnapshotInstalled(vote);
        }
        self.record_leader_contact();
        let now = self.deps.clock.now();
        let progress =
            SnapshotReceiver::accept(&mut self.snapshot_receiver.lock(), now, from, &chunk);
        let contents = match progress {
            ChunkOutcome::Next(offset) => return Response::SnapshotNext(offset),
            ChunkOutcome::Damaged => return Response::Failed("the snapshot is damaged".to_owned()),
            ChunkOutcome::Complete(contents) => contents,
        };
        let read = compute(|| snapshot::decode_contents(contents.clone()));
        if let Err(error) = read {
            return Response::Failed(format!("the snapshot cannot be read: {error}"));
        }
        let snapshot = Snapshot {
            meta: chunk.meta,
            snapshot: contents,
        };
        let installed = running.raft.install_full_snapshot(chunk.vote, snapshot);
        reply(installed.await, |it| Response::SnapshotInstalled(it.vote))
    }

    async fn handle_proposal(&self, running: &RaftNode, proposal: Proposal) -> Response {
        if leader_of(running) != Some(running.me) {
            return Response::NotLeader(leader_of(running));
        }
        let proposal = match self.prepare_proposal(running, proposal).await {
            Ok(proposal) => proposal,
            Err(answer) => return answer,
        };

        let write = running.raft.client_write(proposal);
        let Ok(written) = tokio::time::timeout(self.timings().call, write).await else {
            let why = if self.writer.is_full() {
                "its disk is full, and control.db waits for room"
            } else {
                "no quorum in time"
            };
            return Response::Failed(why.to_owned());
        };

        match written {
            Ok(response) => match response.data {
                Some(result) => Response::Proposed(response.log_id.index, result),
                None => Response::Failed("the entry carried no command".to_owned()),
            },
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
                Response::NotLeader(forward.leader_id.map(RaftId))
            }
            Err(error) => Response::Failed(error.to_string()),
        }
    }

    /// Validates a proposal, and fills in the fields of a registration that only the leader can determine. Returns
    /// `Err` with the response if the proposal must not enter the log.
    async fn prepare_proposal(
        &self,
        running: &RaftNode,
        proposal: Proposal,
    ) -> Result<Proposal, Response> {
        let Ok(command) = Command::decode(&proposal.command) else {
            return Err(Response::Failed("the command cannot be read".to_owned()));
        };
        let refusal = self.check_removal(running, &command);
        if let Some(refusal) = refusal.or_else(|| self.check_confinement(&command)) {
            // Index 0, because a refused proposal has no entry to wait for.
            return Err(Response::Proposed(0, Err(refusal)));
        }
        let Command::Register(mut registration) = command else {
            return Ok(proposal);
        };
        let role = self.views.catalog.borrow().check_role(&registration);
        role.map_err(|refusal| Response::Proposed(0, Err(refusal)))?;
        let is_alive = self.holder_is_alive(running.me, &registration).await;
        registration.holder_is_alive = is_alive.map_err(Response::Failed)?;
        registration.at = self.deps.clock.wall();
        Ok(Proposal {
            command: Command::Register(registration).encode().into(),
            ..proposal
        })
    }

    /// Returns whether the *holder*, the process registered with the requested id or the same disk, is still running.
    ///
    /// If the holder does not respond, gossip decides whether it is alive. Until gossip has decided, this returns an
    /// error, and the new process retries.
    async fn holder_is_alive(
        &self,
        me: RaftId,
        registration: &Registration,
    ) -> Result<bool, String> {
        let catalog = self.views.catalog.borrow().clone();
        let of_disk = || {
            catalog
                .nodes()
                .find(|node| node.storage == registration.storage)
        };
        let holder = match registration.id {
            Some(id) => catalog.node(id),
            None => of_disk(),
        };
        let Some(holder) = holder.filter(|holder| holder.boot != registration.boot) else {
            return Ok(false);
        };

        if holder.raft_id() == me {
            return Ok(registration.boot != self.boot);
        }

        let timeout = self.timeout(holder.raft_id(), BOOT_CHECK_TIMEOUT);
        let asked = self.send_request(holder.raft_id(), &Request::GetBootId, timeout);
        if let Ok(Response::BootId(boot)) = asked.await {
            return Ok(boot == holder.boot);
        }

        let members = self.deps.liveness.members();
        let seen = members.iter().find(|(id, _)| *id == holder.id);
        // The holder did not respond. It counts as dead if gossip reports it as down. If gossip has not seen it, it
        // counts as dead if it is fenced, or if it is an edge node, because an offline edge node is normally not
        // fenced.
        match seen {
            Some((_, status)) if !status.alive => Ok(false),
            None if holder.fenced || holder.is_edge() => Ok(false),
            _ => Err(format!(
                "whether node {} at {} still runs is not known yet",
                holder.id, holder.addresses.peer
            )),
        }
    }

    /// Returns the index that a linearizable read must wait for, after a quorum has confirmed this leader
    /// (`ReadIndex`).
    async fn handle_read_index(&self, running: &RaftNode) -> Response {
        if leader_of(running) != Some(running.me) {
            return Response::NotLeader(leader_of(running));
        }
        let read = running.raft.get_read_linearizer(ReadPolicy::ReadIndex);
        let Ok(read) = tokio::time::timeout(self.timings().call, read).await else {
            return Response::Failed("no quorum in time".to_owned());
        };
        match read {
            Ok(linearizer) => Response::ReadIndex(linearizer.read_log_id().index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Response::NotLeader(forward.leader_id.map(RaftId))
            }
            Err(error) => Response::Failed(error.to_string()),
        }
    }
}

/// Handles a vote request. A request that is flagged as a leadership transfer overrides the current leader's lease.
///
/// The request does not name the leader that authorised the transfer, so this node assumes the leader that it follows.
/// This is safe even for a delayed request, because no read relies on a lease.
async fn handle_vote(raft: &Raft, received: rpc::VoteRequest) -> Response {
    let mut request = VoteRequest::new(received.vote, received.last_log_id);
    if received.leadership_transfer {
        // Read the vote from Raft's state, because the vote in the metrics may lag. An error can be ignored here: if
        // Raft has stopped, the call below reports it.
        let vote = raft.with_raft_state(|state| *state.vote_ref()).await;
        request.leadership_transfer_from = vote.ok();
    }
    reply(raft.vote(request).await, Response::Voted)
}

/// Returns the reason why a correct node cannot have sent `vote`, if there is one.
fn implausible_vote(running: &RaftNode, from: RaftId, vote: &Vote) -> Option<String> {
    let named = vote.leader_id.node_id;
    if named != from.0 {
        return Some(format!("node {} speaks for {named}", from.0));
    }
    let term = running.raft.metrics().borrow_watched().current_term;
    let asked = vote.leader_id.term;
    (asked > term.saturating_add(limits::TERM_AHEAD_MAX))
        .then(|| format!("term {asked} is impossibly far ahead of {term}"))
}

pub(crate) fn leader_of(running: &RaftNode) -> Option<RaftId> {
    let metrics = running.raft.server_metrics();
    let leader = metrics.borrow_watched().current_leader;
    leader.map(RaftId)
}

fn reply<T, E: std::fmt::Display>(
    outcome: Result<T, E>,
    respond: impl FnOnce(T) -> Response,
) -> Response {
    match outcome {
        Ok(answer) => respond(answer),
        Err(error) => Response::Failed(error.to_string()),
    }
}
