//! Transfers leadership before a graceful shutdown.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catalog::{Node, NodeState, RaftId};
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;

use crate::Control;
use crate::control::RaftNode;
use crate::decide::LAG_MAX;
use crate::rpc::Request;
use crate::status::{Metrics, answering};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Control {
    /// Transfers leadership to the most up-to-date responsive voter, and waits until this node has stepped down.
    ///
    /// If this node is the sole voter, it makes a learner the sole voter instead, so that the cluster stays available.
    /// Does nothing if this node is not the leader or has no live successor. `timeout` is scaled up for distant nodes.
    pub async fn hand_over(&self, timeout: Duration) {
        let Some(running) = self.inner.engine.get() else {
            return;
        };
        let metrics = || running.raft.metrics().borrow_watched().clone();
        let begin = metrics();
        let Some(successor) = self.successor(&begin) else {
            return;
        };

        let handed_over = async {
            if votes_alone(&begin) {
                // Check that the successor is still running. If a stopped node became the sole voter, this node could
                // not restart until that node is back.
                let asked = self
                    .inner
                    .send_request(successor, &Request::Status, timeout);
                Box::pin(asked).await?;
            }

            Box::pin(transfer_to(running, successor, votes_alone(&begin))).await?;
            while metrics().state.is_leader() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok::<(), String>(())
        };

        let to = successor.node();
        let timeout = self.inner.scope.time_scale().stretch(timeout);
        let handed_over = self.inner.scope.run(handed_over);
        match tokio::time::timeout(timeout, handed_over).await {
            Ok(Ok(())) => tracing::info!(%to, "leadership is handed over"),
            Ok(Err(error)) => tracing::warn!(%to, error, "the leadership transfer failed"),
            Err(_) => tracing::warn!(%to, "the leadership transfer timed out"),
        }
    }

    /// Picks the successor, or returns `None` if this node is not the leader. A node that responds to Raft is preferred
    /// to one with a longer log, because gossip can be wrong about which nodes the leader can reach.
    fn successor(&self, metrics: &Metrics) -> Option<RaftId> {
        if !metrics.state.is_leader() {
            return None;
        }
        let answering = answering(metrics, self.inner.timings().election_max);
        let members = self.inner.deps.liveness.members();
        let is_seen = |id: RaftId| {
            let mut members = members.iter();
            members.any(|(node, is)| *node == id.node() && is.alive)
        };
        let voters = metrics.membership_config.membership();
        let takes_vote = votes_alone(metrics).then(|| self.may_vote(metrics.last_log_index));
        let others = metrics.replication.iter().flatten();
        let others = others.filter(|(id, _)| **id != metrics.id);
        let rated = others.map(|(id, position)| {
            let id = RaftId(*id);
            let has = position.as_ref().map(|it| it.index);
            (answering.contains(&id), has, id)
        });
        let candidates = rated.filter(|(answers, has, id)| match &takes_vote {
            // Changing the sole voter needs both nodes and cannot be undone, so the successor must be responsive.
            Some(takes_vote) => *answers && takes_vote(*id, *has),
            None => voters.voter_ids().any(|it| it == id.0) && (*answers || is_seen(*id)),
        });
        candidates.max().map(|(_, _, id)| id)
    }

    /// Returns a predicate for learners that may become the sole voter. The learner must be active and nearly caught
    /// up, because nothing commits until it has the whole log.
    fn may_vote(&self, last: Option<u64>) -> impl Fn(RaftId, Option<u64>) -> bool {
        let catalog = self.view();
        move |id, has| {
            let lag = last
                .unwrap_or_default()
                .checked_sub(has.unwrap_or_default());
            let node = catalog.node(id.node());
            let is_in_use = |node: &Arc<Node>| {
                node.raft_id() == id
                    && node.state == NodeState::Active
                    && !node.fenced
                    && !node.is_edge()
            };
            node.is_some_and(is_in_use) && lag.is_some_and(|lag| lag <= LAG_MAX)
        }
    }
}

fn votes_alone(metrics: &Metrics) -> bool {
    let mut voters = metrics.membership_config.membership().voter_ids();
    voters.all(|voter| voter == metrics.id)
}

/// Starts the leadership transfer. With `with_vote`, first makes the successor the sole voter.
async fn transfer_to(running: &RaftNode, successor: RaftId, with_vote: bool) -> Result<(), String> {
    if with_vote {
        let vote = ChangeMembers::ReplaceAllVoters(BTreeSet::from([successor.0]));
        let changed = running.raft.change_membership(vote, true).await;
        changed.map_err(|error| error.to_string())?;
    }
    let asked = running.raft.trigger().transfer_leader(successor.0).await;
    asked.map_err(|error| error.to_string())
}
