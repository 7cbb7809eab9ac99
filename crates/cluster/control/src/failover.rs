//! Fast failover when the leader's process is known to have exited, and slow failover when it may only be stalled.
//!
//! Voters normally refuse to elect a new leader until the old leader's lease expires. A process that has exited cannot
//! use its lease, so there is no need to wait. Each voter then passes its own Raft instance a leadership transfer
//! request in the old leader's name, which starts an election immediately.

use catalog::RaftId;
use model::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;

use crate::Control;
use crate::control::{Inner, RaftNode};
use crate::rpc_server::leader_of;

impl Control {
    /// Reports that the process of `node` has exited. If it was the leader, the live voter with the highest id starts
    /// an election now. Call this on every voter.
    pub async fn has_ended(&self, node: NodeId) {
        let Some(running) = self.inner.engine.get() else {
            return;
        };
        let metrics = running.raft.metrics().borrow_watched().clone();
        let leader = metrics.current_leader.map(|id| RaftId(id).node());
        if leader != Some(node) {
            return;
        }

        let members = self.inner.deps.liveness.members();
        let is_alive = |id: NodeId| {
            let mut members = members.iter();
            id == RaftId(metrics.id).node()
                || members.any(|(member, status)| *member == id && status.alive)
        };
        let voters = metrics.membership_config.membership().voter_ids();
        let candidates = voters.filter(|id| {
            let id = RaftId(*id).node();
            id != node && is_alive(id)
        });
        let Some(successor) = candidates.max_by_key(|id| RaftId(*id).node()) else {
            return;
        };

        let request = TransferLeaderRequest::new(metrics.vote, successor, None);
        let successor = RaftId(successor).node();
        match running.raft.handle_transfer_leader(request).await {
            Ok(Ok(())) => tracing::info!(
                "the controller, node {node}, is gone; node {successor} stands for election"
            ),
            _ => tracing::info!(
                "the controller, node {node}, is gone; the next election waits for its timeout"
            ),
        }
    }
}

impl Inner {
    /// Returns whether to refuse the pre-vote of `candidate` because this node still waits for the current leader. This
    /// extends the leader's lease by `Timings::failure_grace`.
    ///
    /// The lease is not extended if gossip does not see the leader as alive, or if the leader has restarted and is
    /// itself the candidate.
    pub(crate) fn awaits_leader(&self, running: &RaftNode, candidate: RaftId) -> bool {
        let timings = self.timings();
        let is_alive = |leader: RaftId| {
            let mut members = self.deps.liveness.members().into_iter();
            members.any(|(id, is)| id == leader.node() && is.alive)
        };
        !timings.failure_grace.is_zero()
            && self.has_leader_contact(timings.election_max)
            && leader_of(running).is_some_and(|leader| leader != candidate && is_alive(leader))
    }
}
