//! The time by which messages are scheduled and released.
//!
//! The cluster's time is known only as a lower and an upper bound. A delay is counted from the upper bound, and a
//! message is due once the lower bound reaches its time. So clock uncertainty can make a message late, but never early.

use std::sync::Arc;
use std::time::Duration;

use broker_nodes::watchdog::Watchdog;
use broker_partitions::node::Node;
use model::Timestamp;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// The time that a request waits for this node to compare its clock with those of other nodes. It is longer than the
/// interval between two comparisons.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The tolerance for measurement noise. A smaller backward step of a bound, or a smaller gap between the two bounds, is
/// ignored.
const JITTER: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct ScheduleClock {
    node: Arc<Node>,
    watchdog: Arc<Watchdog>,
    last_accepted: Mutex<TimeBounds>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TimeBounds {
    pub(super) earliest: Timestamp,
    pub(super) latest: Timestamp,
}

impl ScheduleClock {
    pub(super) fn new(node: Arc<Node>, watchdog: Arc<Watchdog>) -> Self {
        Self {
            node,
            watchdog,
            last_accepted: Mutex::default(),
        }
    }

    /// Returns the time up to which messages are due, or `None` until this node has compared its clock with enough
    /// other nodes.
    pub(super) fn earliest(&self) -> Option<Timestamp> {
        self.watchdog.cluster_time().map(|(earliest, _)| earliest)
    }

    /// Returns the time bounds for a new message. Small backward steps from comparing clocks are ignored, because they
    /// would reorder messages with equal delays. Waits for the first comparison, unless this node is isolated.
    pub(super) async fn for_acceptance(&self) -> Option<TimeBounds> {
        let until = Instant::now() + COMPARISON_TIMEOUT;
        let may_wait =
            || self.node.cluster.has_majority() && !self.node.is_closed() && Instant::now() < until;

        let now = loop {
            // Wait for more comparisons if the clocks compared so far disagree, because the message would be late by
            // their difference.
            let is_disputed = |earliest: Timestamp, latest| {
                earliest.after(JITTER) < latest && self.watchdog.awaits_clock()
            };
            match self.watchdog.cluster_time() {
                Some((earliest, latest)) if is_disputed(earliest, latest) && may_wait() => {}
                Some((earliest, latest)) => break TimeBounds { earliest, latest },
                None if may_wait() => {}
                None => return None,
            }
            sleep(POLL_INTERVAL).await;
        };

        let steady = |last: Timestamp, now: Timestamp| {
            if last < now.after(JITTER) {
                last.max(now)
            } else {
                now
            }
        };
        let mut last = self.last_accepted.lock();
        *last = TimeBounds {
            earliest: steady(last.earliest, now.earliest),
            latest: steady(last.latest, now.latest),
        };
        Some(*last)
    }
}
