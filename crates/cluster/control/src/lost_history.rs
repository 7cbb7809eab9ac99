//! Protects a node that was offline while the other nodes were restored, so that it does not mix their Raft history
//! with its own.
//!
//! The log of such a node has committed entries that the restored voters lack. Those voters may since have written
//! different entries with the same terms and indexes. So before a node accepts entries from a boot that it does not
//! know, it asks the sender for the last rollback that the sender's catalog records.

use std::sync::{Arc, OnceLock};

use catalog::RaftId;
use futures_util::FutureExt as _;
use futures_util::future::Shared;
use model::{BootId, NodeId};
use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use sorted::SortedSet;

use crate::control::{Inner, RaftNode};
use crate::rpc::{Request, Response};
use crate::{BoxFuture, Control};

/// The result of checking whether a leader's log continues this node's history. It is `None` if the leader did not
/// respond.
type Answer = Shared<BoxFuture<'static, Option<bool>>>;

#[derive(Debug, Default)]
pub(crate) struct HistoryCheck {
    /// The boot of the leader that was asked last, and its pending or cached answer.
    latest: Mutex<Option<(BootId, Answer)>>,
    is_lost: OnceLock<()>,
}

impl Control {
    /// Returns true if this node has followed a history that the cluster has lost. It must stop, and rejoin.
    ///
    /// `outdated` lists the peers that keep running although this node considers their data directories stale copies.
    pub fn has_lost_history(&self, outdated: &SortedSet<NodeId>) -> bool {
        let status = self.status();
        let is_learner = status.me.is_some_and(|me| !status.voters.contains(&me));
        self.inner.history.is_lost.get().is_some()
            || is_learner && is_majority(outdated, &status.voters)
    }

    /// Returns true if this node must stop because `by` has rejected its data directory as a stale copy. `refusing` lists
    /// all nodes that have done so.
    ///
    /// The rejecting nodes may themselves have missed a restore of the cluster, whereas the voters would know about it.
    /// So a rejection by a non-voter counts only if the cluster has a sole voter and was never restored. After a
    /// restore, this node stops only if a majority of the voters rejects it.
    pub fn yields_to(&self, by: NodeId, refusing: &SortedSet<NodeId>) -> bool {
        let catalog = self.view();
        let voters = self.status().voters;
        let Some(node) = catalog.node(by) else {
            return true;
        };
        match (voters.contains(&node.raft_id()), catalog.rollback()) {
            (true, None) => true,
            (true, Some(_)) => is_majority(refusing, &voters),
            (false, rollback) => voters.len() < 2 && !node.is_edge() && rollback.is_none(),
        }
    }
}

fn is_majority(nodes: &SortedSet<NodeId>, voters: &SortedSet<RaftId>) -> bool {
    2 * voters
        .iter()
        .filter(|it| nodes.contains(&it.node()))
        .count()
        > voters.len()
}

impl Inner {
    /// Returns whether this node may accept entries from the leader. Returns false if the leader's log might not be a
    /// continuation of this node's history.
    ///
    /// If the leader does not respond to the check, a voter follows it anyway, and a learner does not. Otherwise a
    /// cluster that restarts as a whole would depend on links that work in both directions.
    pub(crate) async fn may_follow(
        self: &Arc<Self>,
        running: &RaftNode,
        leader: RaftId,
        boot: BootId,
    ) -> bool {
        let registered = self
            .views
            .catalog
            .borrow()
            .node(leader.node())
            .map(|it| it.boot);
        if registered.is_none_or(|registered| registered == boot) {
            return true;
        }

        // Reuse the latest request to this boot of the leader, unless it ended without an answer.
        let answer = {
            let mut latest = self.history.latest.lock();
            let reusable = latest
                .take()
                .filter(|(asked, answer)| *asked == boot && answer.peek() != Some(&None));
            latest
                .insert(reusable.unwrap_or_else(|| (boot, self.ask_for_rollback(leader))))
                .1
                .clone()
        };

        let is_voter = || {
            running
                .raft
                .server_metrics()
                .borrow_watched()
                .membership_config
                .voter_ids()
                .any(|it| it == running.me.0)
        };
        answer.await.unwrap_or_else(is_voter)
    }

    /// Asks the leader for the last rollback in its catalog. The request runs in its own task, so that a caller that
    /// times out finds the answer when it retries.
    fn ask_for_rollback(self: &Arc<Self>, leader: RaftId) -> Answer {
        let inner = Arc::clone(self);
        let asking = self.scope.spawn(async move {
            let timeout = inner.timeout(leader, inner.timings().call);
            let Response::Rollback(rollback) = inner
                .send_request(leader, &Request::GetRollback, timeout)
                .await
                .ok()?
            else {
                return None;
            };
            let is_lost = rollback.is_some_and(|it| inner.views.catalog.borrow().is_ahead_of(it));
            if is_lost {
                let _ = inner.history.is_lost.set(());
            }
            Some(!is_lost)
        });
        async move { asking.await.ok().flatten() }.boxed().shared()
    }
}
