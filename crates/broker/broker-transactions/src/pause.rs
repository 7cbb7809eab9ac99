//! Pauses the commits of a cluster, so that a backup finds each transaction either in all its participants or in none.
//!
//! A pause exists only in the memory of the coordinators' nodes, and expires automatically. When the caller resumes
//! commits, it learns whether the pause was still in effect.

use std::time::Duration;

use catalog::Catalog;
use model::NodeId;
use parking_lot::Mutex;
use sorted::{SortedMap, SortedSet};
use tasks::join_all;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use transactions::Phase;
use wire::transaction::Outcome;

use crate::{TRANSACTIONS, Transactions, rpc};

/// The maximum duration of a pause. It is shorter than the timeout for a coordinator's reply, so a paused commit is
/// delayed but does not fail.
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// The timeout for writing the markers of the commits that precede a pause.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
const DRAIN_CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// The pauses of this node's coordinators.
#[derive(Debug, Default)]
pub(crate) struct CommitPauses {
    ends: Mutex<SortedMap<u64, Instant>>,
    resumed: Notify,
}

impl Transactions {
    /// Returns a number that changes whenever any coordinator moves to another leader, or `None` before the cluster's
    /// first transaction.
    pub fn coordinator_epochs(catalog: &Catalog) -> Option<u64> {
        let epochs = TRANSACTIONS
            .states(catalog)
            .iter()
            .map(|it| u64::from(it.leader_epoch.0));
        TRANSACTIONS.exists_in(catalog).then(|| epochs.sum())
    }

    /// Pauses commits on the coordinators that `catalog` names. Returns true once all earlier commits have reached
    /// their participants. On failure, resumes commits and returns false.
    pub async fn pause_commits(&self, catalog: &Catalog, id: u64) -> bool {
        let is_paused = self.set_paused(catalog, id, true).await;
        if !is_paused {
            self.resume_commits(catalog, id).await;
        }
        is_paused
    }

    /// Resumes commits. Returns true if the pause was still in effect on all nodes.
    ///
    /// A pause does not follow a coordinator to a new leader, so the caller must also check that
    /// [`Self::coordinator_epochs`] has not changed.
    pub async fn resume_commits(&self, catalog: &Catalog, id: u64) -> bool {
        self.set_paused(catalog, id, false).await
    }

    async fn set_paused(&self, catalog: &Catalog, id: u64, is_paused: bool) -> bool {
        let leaders = SortedSet::from_iter(TRANSACTIONS.states(catalog).iter().map(|it| it.leader));
        let call = async |node: Option<NodeId>| match node {
            Some(node) if node == self.node.id() => self.set_paused_locally(id, is_paused).await,
            Some(node) => {
                let request = rpc::Request::Pause { id, is_paused };
                let response = self
                    .remote
                    .request(node, catalog.revision(), request, PAUSE_MAX)
                    .await;
                matches!(response, Ok(rpc::Response::Paused(true)))
            }
            None => false,
        };
        join_all(leaders.into_iter().map(call))
            .await
            .into_iter()
            .all(|it| it)
    }

    pub(crate) async fn set_paused_locally(&self, id: u64, is_paused: bool) -> bool {
        if !is_paused {
            return self.pauses.end(id);
        }
        self.pauses.begin(id);
        timeout(DRAIN_TIMEOUT, self.until_commits_are_marked())
            .await
            .is_ok()
    }

    async fn until_commits_are_marked(&self) {
        let is_committing =
            |it: transactions::Description| it.state.phase == Phase::Ending(Outcome::Commit);
        for index in self.coordinators.led_partitions() {
            while !self
                .local_coordinator(index)
                .await
                .is_ok_and(|it| !it.query(|it| it.unfinished().any(is_committing)))
            {
                sleep(DRAIN_CHECK_INTERVAL).await;
            }
        }
    }
}

impl CommitPauses {
    /// Returns the time at which the last pause ends, if there is one.
    pub(crate) fn until(&self) -> Option<Instant> {
        let last = self.ends.lock().values().copied().max();
        last.filter(|end| *end > Instant::now())
    }

    pub(crate) async fn wait(&self) {
        let resumed = self.resumed.notified();
        if let Some(until) = self.until() {
            let _ = timeout_at(until, resumed).await;
        }
    }

    fn begin(&self, id: u64) {
        let mut ends = self.ends.lock();
        let now = Instant::now();
        ends.retain(|_, end| *end > now);
        ends.insert(id, now + PAUSE_MAX);
    }

    fn end(&self, id: u64) -> bool {
        let end = self.ends.lock().remove(&id);
        self.resumed.notify_waiters();
        end > Some(Instant::now())
    }
}
