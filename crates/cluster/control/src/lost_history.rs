//! Protects a node that was offline while the other nodes were restored, so that it does not mix their Raft history
//! with its own.
//!
//! The log of such a node has committed entries that the restored voters lack. Those voters may since have written
//! different entries with the same terms and indexes. So if the leader has restarted since this node's catalog last saw
//! it register, this node first asks it when the cluster was last restored (its last *rollback*).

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
pub(crate) struct LostHistoryCheck {
    /// The boot id of the leader process that was asked last, and its pending or cached answer.
    latest: Mutex<Option<(BootId, Answer)>>,
    is_lost: OnceLock<()>,
}

impl Control {
    /// Returns true if this node's Raft log has entries that the cluster lost when it was restored. The node must then
    /// stop, and rejoin.
    ///
    /// `outdated` lists the running peers whose data directories are stale copies according to this node's catalog. If
    /// this node is a learner and they are a majority of the voters, the cluster was restored without it.
    pub fn has_lost_history(&self, outdated: &SortedSet<NodeId>) -> bool {
        let status = self.status();
        let is_learner = status.me.is_some_and(|me| !status.voters.contains(&me));
        self.inner.history.is_lost.get().is_some()
            || is_learner && is_majority(outdated, &status.voters)
    }

    /// Returns true if this node must stop because `by` has rejected its data directory as a stale copy. `refusing`
    /// lists all nodes that have done so.
    ///
    /// A rejecting node may itself be the outdated one, if it has missed a restore of the cluster. So if the cluster
    /// was never restored, a rejection by a voter counts, and one by another hub counts only if there is a sole voter.
    /// After a restore, this node stops only if a majority of the voters rejects it. A rejection by a node that the
    /// catalog does not know always counts.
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
    /// If the leader does not respond to the check, a learner does not follow it, but a voter does. Otherwise, after a
    /// restart of the whole cluster, a voter that can receive from the leader but not call it would never follow.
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

        // Reuse the latest request to this process of the leader, unless it ended without an answer.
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
