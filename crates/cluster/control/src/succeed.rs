//! The next controller, at once after the process of the last one has ended.
//!
//! A voter promises its leader not to elect another one before a lease has run out. A process that has ended
//! needs no promise: the voters are told what a leader says that wants to be replaced.

use catalog::RaftId;
use model::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;

use crate::Control;

impl Control {
    /// The process of this node has ended, as was seen from here. If it was the controller, the highest id among the
    /// voters that are alive asks for votes now. Every voter is to be told.
    pub async fn has_ended(&self, node: NodeId) {
        let Some(running) = self.inner.engine.get() else {
            return;
        };
        let metrics = running.raft.metrics().borrow_watched().clone();
        let leader = metrics.current_leader.map(|id| RaftId(id).node());
        if leader != Some(node) {
            return;
        }
        let members = self.inner.seams.liveness.members();
        let is_alive = |id: NodeId| {
            let mut members = members.iter();
            id == RaftId(metrics.id).node() || members.any(|(member, is)| *member == id && is.alive)
        };
        let voters = metrics.membership_config.membership().voter_ids();
        let heirs = voters.filter(|id| {
            let id = RaftId(*id).node();
            id != node && is_alive(id)
        });
        let Some(heir) = heirs.max_by_key(|id| RaftId(*id).node()) else {
            return;
        };
        let request = TransferLeaderRequest::new(metrics.vote, heir, None);
        let heir = RaftId(heir).node();
        match running.raft.handle_transfer_leader(request).await {
            Ok(Ok(())) => tracing::info!(
                "the controller, node {node}, is gone; node {heir} stands for election"
            ),
            _ => tracing::info!(
                "the controller, node {node}, is gone; the next election waits for its timeout"
            ),
        }
    }
}
