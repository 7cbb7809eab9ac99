//! Detects a second process that runs on a copy of a live node's data directory.
//!
//! Such a process presents the same history as the node would after a restart. Raft cannot wait for it to register,
//! because a cluster that restarts as a whole needs Raft in order to register anyone. So when a Raft message comes from
//! an unregistered boot, the receiver checks whether the registered boot still responds at its address. Normally that
//! happens only briefly, between a restart and its registration.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catalog::RaftId;
use futures_util::FutureExt as _;
use futures_util::future::Shared;
use model::{BootId, Instant};
use parking_lot::Mutex;

use crate::BoxFuture;
use crate::control::Inner;
use crate::rpc::{Request, Response};

/// The base timeout for the registered boot to respond. Shorter than a candidate's vote timeout.
const WHO_PATIENCE: Duration = Duration::from_millis(300);
/// The time for which a check's result is cached. Longer than an election, so that an accepted candidate can win.
const OUTCOME_LASTS: Duration = Duration::from_secs(2);

/// The latest check for each node. Bounded, because only nodes in the catalog are checked.
#[derive(Debug, Default)]
pub(crate) struct Duplicates(Mutex<BTreeMap<RaftId, Inquiry>>);

/// A pending or cached check of whether the `registered` boot is still running.
#[derive(Debug)]
struct Inquiry {
    speaker: BootId,
    registered: BootId,
    begun: Instant,
    outcome: Shared<BoxFuture<'static, bool>>,
}

impl Inner {
    /// Returns whether `speaker` is an unregistered boot of `node` while the registered boot still runs. Returns
    /// immediately for the registered boot, and otherwise within [`WHO_PATIENCE`] plus two round trips.
    pub(crate) async fn is_duplicate(self: &Arc<Self>, node: RaftId, speaker: BootId) -> bool {
        let registered = {
            let catalog = self.views.catalog.borrow();
            let known = catalog.node(node.node());
            let known = known.filter(|known| known.raft_id() == node);
            known.map(|known| known.boot)
        };
        match registered {
            Some(registered) if registered != speaker => {
                self.inquire(node, speaker, registered).await
            }
            _ => false,
        }
    }

    /// Returns the pending or cached check, or starts one.
    fn inquire(
        self: &Arc<Self>,
        node: RaftId,
        speaker: BootId,
        registered: BootId,
    ) -> Shared<BoxFuture<'static, bool>> {
        let now = self.seams.clock.now();
        let mut inquiries = self.duplicates.0.lock();
        let known = inquiries.get(&node).filter(|known| {
            (known.speaker, known.registered) == (speaker, registered)
                && now.since(known.begun) < OUTCOME_LASTS
        });
        if let Some(known) = known {
            return known.outcome.clone();
        }
        let outcome = self.runs(node, registered);
        let inquiry = Inquiry {
            speaker,
            registered,
            begun: now,
            outcome: outcome.clone(),
        };
        inquiries.insert(node, inquiry);
        outcome
    }

    /// Checks whether the `registered` boot responds. Spawned, so that a caller that times out finds the result on its
    /// retry.
    fn runs(
        self: &Arc<Self>,
        node: RaftId,
        registered: BootId,
    ) -> Shared<BoxFuture<'static, bool>> {
        let inner = Arc::clone(self);
        let asking = self.scope.spawn(async move {
            let patience = inner.patience(node, WHO_PATIENCE);
            let answer = inner.ask(node, &Request::Who, patience).await;
            matches!(answer, Ok(Response::ItIs(boot)) if boot == registered)
        });
        // The task is cancelled only when this node shuts down, and rejecting is then safe.
        let outcome = async move { asking.await.unwrap_or(true) };
        outcome.boxed().shared()
    }
}
