//! Detects a second process that runs on a copy of a live node's data directory.
//!
//! Each start of a process (a *boot*) has a new id, which the process registers in the catalog. A process on a copied
//! directory has the same boot history as the node would have after a restart.
//!
//! Raft cannot simply ignore unregistered boots: after a restart of the whole cluster, no node can register until Raft
//! has elected a leader. So when a Raft message comes from an unregistered boot, the receiver checks whether the
//! registered boot still responds at its address. Normally such messages arrive only briefly, between a restart and its
//! registration.

use std::sync::Arc;
use std::time::Duration;

use catalog::RaftId;
use futures_util::FutureExt as _;
use futures_util::future::Shared;
use model::{BootId, Instant};
use parking_lot::Mutex;
use sorted::SortedMap;

use crate::BoxFuture;
use crate::control::Inner;
use crate::rpc::{Request, Response};

/// The time that a node's registered process has to respond, before round trips are added. Shorter than a candidate's
/// vote timeout.
const BOOT_CHECK_TIMEOUT: Duration = Duration::from_millis(300);
/// The time for which a check's result is cached. Longer than an election, so that an accepted candidate can win.
const RESULT_TTL: Duration = Duration::from_secs(2);

/// The latest check for each node. Bounded, because only nodes in the catalog are checked.
#[derive(Debug, Default)]
pub(crate) struct DuplicateChecks(Mutex<SortedMap<RaftId, BootCheck>>);

/// A pending or cached check of whether the process with the boot id `registered` is still running.
#[derive(Debug)]
struct BootCheck {
    sender_boot: BootId,
    registered: BootId,
    begun: Instant,
    outcome: Shared<BoxFuture<'static, bool>>,
}

impl Inner {
    /// Returns whether the process with the id `sender_boot` acts as `node` while that node's registered process still
    /// runs.
    ///
    /// Returns immediately for the registered process, and otherwise within [`BOOT_CHECK_TIMEOUT`] plus two round
    /// trips.
    pub(crate) async fn is_duplicate(self: &Arc<Self>, node: RaftId, sender_boot: BootId) -> bool {
        let registered = {
            let catalog = self.views.catalog.borrow();
            let known = catalog.node(node.node());
            let known = known.filter(|known| known.raft_id() == node);
            known.map(|known| known.boot)
        };
        match registered {
            Some(registered) if registered != sender_boot => {
                self.check_boot(node, sender_boot, registered).await
            }
            _ => false,
        }
    }

    fn check_boot(
        self: &Arc<Self>,
        node: RaftId,
        sender_boot: BootId,
        registered: BootId,
    ) -> Shared<BoxFuture<'static, bool>> {
        let now = self.deps.clock.now();
        let mut checks = self.duplicates.0.lock();
        let known = checks.get(&node).filter(|known| {
            (known.sender_boot, known.registered) == (sender_boot, registered)
                && now.since(known.begun) < RESULT_TTL
        });
        if let Some(known) = known {
            return known.outcome.clone();
        }
        let outcome = self.runs(node, registered);
        let check = BootCheck {
            sender_boot,
            registered,
            begun: now,
            outcome: outcome.clone(),
        };
        checks.insert(node, check);
        outcome
    }

    /// Checks whether the process with the boot id `registered` responds. The check runs in its own task, so that a
    /// caller that times out finds the result when it retries.
    fn runs(
        self: &Arc<Self>,
        node: RaftId,
        registered: BootId,
    ) -> Shared<BoxFuture<'static, bool>> {
        let inner = Arc::clone(self);
        let asking = self.scope.spawn(async move {
            let timeout = inner.timeout(node, BOOT_CHECK_TIMEOUT);
            let answer = inner.send_request(node, &Request::GetBootId, timeout).await;
            matches!(answer, Ok(Response::BootId(boot)) if boot == registered)
        });
        // The task is cancelled only at shutdown. Treating the sender as a duplicate is then harmless.
        let outcome = async move { asking.await.unwrap_or(true) };
        outcome.boxed().shared()
    }
}
