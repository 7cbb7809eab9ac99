//! The route to one node, and the state that calls share with the monitor of that route.

use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// The time for which a node is not used as a relay after it rejected the service.
const UNABLE_TO_RELAY_FOR: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Route {
    #[default]
    Direct,
    Via(NodeId),
    /// Neither this node nor a relay gets a response. Calls keep waiting on the direct link, because the node may only
    /// be slow or paused.
    Unreachable,
}

#[derive(Debug, Default)]
pub(super) struct Path {
    route: watch::Sender<Route>,
    probes_finished: watch::Sender<u64>,
    probe_requested: Notify,
    usage: Mutex<PathUsage>,
}

#[derive(Debug, Default)]
struct PathUsage {
    in_flight: usize,
    /// True if a call has ended without a direct response since the monitor last checked.
    has_unanswered: bool,
    is_monitored: bool,
    probes_started: u64,
    refused_to_relay: Option<Instant>,
}

/// A guard that counts as one call in flight on its path.
#[derive(Debug)]
pub(super) struct PathCallGuard {
    path: Arc<Path>,
    is_answered: bool,
}

impl Route {
    pub(super) const fn relay(self) -> Option<NodeId> {
        match self {
            Self::Via(relay) => Some(relay),
            Self::Direct | Self::Unreachable => None,
        }
    }
}

impl Path {
    pub(super) fn route(&self) -> Route {
        *self.route.borrow()
    }

    pub(super) async fn wait_for(&self, condition: impl Fn(Route) -> bool) {
        // Cannot fail, because `self` holds the sender.
        let _ = self.route.subscribe().wait_for(|it| condition(*it)).await;
    }

    /// Changes the route from `Unreachable` to `Direct` after a direct response. Leaves a relayed route unchanged.
    pub(super) fn mark_reachable(&self) {
        if self.route() == Route::Unreachable {
            self.route.send_if_modified(|route| {
                let was_unreachable = *route == Route::Unreachable;
                if was_unreachable {
                    *route = Route::Direct;
                }
                was_unreachable
            });
        }
    }

    pub(super) fn mark_unable_to_relay(&self) {
        self.usage.lock().refused_to_relay = Some(Instant::now());
    }

    pub(super) fn can_relay(&self) -> bool {
        let refused = self.usage.lock().refused_to_relay;
        self.route().relay().is_none()
            && refused.is_none_or(|at| at.elapsed() >= UNABLE_TO_RELAY_FOR)
    }

    /// Requests a probe after a call has failed. `relay` is the relay that the call used, or `None` for a direct call.
    /// The returned future completes when that probe has finished or the route has changed. Returns `None` if the route
    /// has changed already, or if no route is known to work.
    pub(super) fn report_failure(&self, relay: Option<NodeId>) -> Option<impl Future<Output = ()>> {
        let route = self.route();
        if route.relay() != relay || route == Route::Unreachable {
            return None;
        }
        // Wait for the next probe, not for a running one, which may have started before the failure.
        let next = self.usage.lock().probes_started + 1;
        self.probe_requested.notify_one();
        Some(async move {
            let mut finished = self.probes_finished.subscribe();
            tokio::select! {
                _ = finished.wait_for(|finished| *finished >= next) => {}
                () = self.wait_for(|now| now != route) => {}
            }
        })
    }

    pub(super) async fn probe_requested(&self) {
        self.probe_requested.notified().await;
    }

    /// Returns whether any call still needs the monitor. If this returns `false`, the monitor must stop, and the next
    /// call starts a new one.
    pub(super) fn keep_monitoring(&self) -> bool {
        let mut usage = self.usage.lock();
        usage.is_monitored = std::mem::take(&mut usage.has_unanswered) || usage.in_flight > 0;
        usage.is_monitored
    }

    pub(super) fn start_probe(&self) {
        self.usage.lock().probes_started += 1;
    }

    /// Publishes the result of a probe. Calls in flight are woken only if the route differs.
    pub(super) fn finish_probe(&self, found: Route) {
        self.route
            .send_if_modified(|route| std::mem::replace(route, found) != found);
        self.probes_finished.send_modify(|count| *count += 1);
    }
}

impl PathCallGuard {
    /// Counts a call. Also returns whether the caller must start the monitor.
    pub(super) fn new(path: Arc<Path>) -> (Self, bool) {
        let mut usage = path.usage.lock();
        usage.in_flight += 1;
        let needs_monitor = !std::mem::replace(&mut usage.is_monitored, true);
        drop(usage);
        let is_answered = false;
        (Self { path, is_answered }, needs_monitor)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn mark_answered(&mut self) {
        self.is_answered = true;
        self.path.mark_reachable();
    }
}

impl Drop for PathCallGuard {
    fn drop(&mut self) {
        let mut usage = self.path.usage.lock();
        usage.in_flight -= 1;
        usage.has_unanswered |= !self.is_answered;
    }
}
