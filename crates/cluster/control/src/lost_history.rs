//! Keeps a node that was away during a restore of the others from mixing their history with its own.
//!
//! Its log has committed entries that the restored voters lack, and they may since have written others with the same terms
//! and indexes. So before it accepts entries from a boot that it does not know, it asks for the sender's last rollback.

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

/// Whether a leader continues this node's history. `None` if it did not answer.
type Answer = Shared<BoxFuture<'static, Option<bool>>>;

#[derive(Debug, Default)]
pub(crate) struct HistoryCheck {
    /// The last boot that was asked.
    latest: Mutex<Option<(BootId, Answer)>>,
    is_lost: OnceLock<()>,
}

impl Control {
    /// Returns true if this node has followed a history that the cluster has lost. It must stop, and rejoin.
    ///
    /// `outdated` has the nodes that keep running on what this node takes for old copies of their directories.
    pub fn has_lost_history(&self, outdated: &SortedSet<NodeId>) -> bool {
        let status = self.status();
        let is_learner = status.me.is_some_and(|me| !status.voters.contains(&me));
        self.inner.history.is_lost.get().is_some()
            || is_learner && is_majority(outdated, &status.voters)
    }

    /// Returns true if this node must stop because `by` and the other `refusing` nodes call its data directory outdated.
    ///
    /// They may have missed a restore of the cluster instead, which its voters would know. So a node that does not vote
    /// counts only against a sole voter, and after a restore one voter does not count either.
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
    /// Returns false if a leader's log may not continue this node's. A voter also follows one that does not answer, because
    /// a cluster that restarts as a whole must not depend on links in both directions.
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
        if registered.is_none_or(|it| it == boot) {
            return true;
        }
        let answer = {
            let mut latest = self.history.latest.lock();
            let known = latest
                .take()
                .filter(|(asked, answer)| *asked == boot && answer.peek() != Some(&None));
            latest
                .insert(known.unwrap_or_else(|| (boot, self.ask_for_rollback(leader))))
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

    /// Spawned, so that a caller that times out finds the answer on its retry.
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
