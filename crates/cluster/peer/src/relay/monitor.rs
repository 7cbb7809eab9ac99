//! Decides when to probe the link to a node. One task runs per node with unanswered calls.

use std::time::Duration;

use model::NodeId;
use tokio::time::{sleep, timeout};

use super::path::Route;
use super::{DirectLinks, Routes};

/// A link is probed after this much silence plus two round trips.
const SILENCE_MAX: Duration = Duration::from_millis(400);
/// The interval between probes of a node that no route reaches.
const UNREACHABLE_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum interval between probes, however many calls fail.
const PROBE_INTERVAL_MIN: Duration = Duration::from_millis(50);

impl Routes {
    /// Keeps the route to a node up to date until no call needs it.
    pub(super) async fn monitor(self, direct: impl DirectLinks, to: NodeId) {
        let path = self.path(to);
        let silence_max = || SILENCE_MAX + direct.round_trip(to) * 2;
        let mut pause = silence_max();

        loop {
            let is_requested = timeout(pause, path.probe_requested()).await.is_ok();
            if !is_requested && !path.keep_monitoring() {
                return;
            }

            // Do not probe a direct link on which data has arrived recently, unless a probe was requested.
            let before = path.route();
            let time_left = direct
                .silence(to)
                .and_then(|silence| silence_max().checked_sub(silence));
            if let Some(time_left) = time_left.filter(|_| !is_requested && before.relay().is_none())
            {
                path.mark_reachable();
                pause = time_left.max(PROBE_INTERVAL_MIN);
                continue;
            }

            path.start_probe();
            let found = self.probe(&direct, to, before).await;
            if before.relay().is_none() && found.relay().is_some() {
                // Drop the direct connections. TCP backs off on a broken link, so they would stay silent long after the
                // link has recovered.
                direct.disconnect(to);
            }
            path.finish_probe(found);
            log_change(to, before, found);

            sleep(PROBE_INTERVAL_MIN).await;
            pause = match found {
                Route::Unreachable => UNREACHABLE_INTERVAL,
                Route::Direct | Route::Via(_) => silence_max().saturating_sub(PROBE_INTERVAL_MIN),
            };
        }
    }
}

fn log_change(to: NodeId, before: Route, after: Route) {
    match (before, after) {
        (_, Route::Via(relay)) if after != before => {
            tracing::warn!("node {to} is not reached directly; node {relay} relays the calls");
        }
        (Route::Via(_), Route::Direct) => tracing::info!("node {to} is reached directly again"),
        _ => {}
    }
}
