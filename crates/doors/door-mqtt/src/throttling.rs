//! Keeps the pings of a rate-limited client from timing out.
//!
//! The client's PINGREQ is queued behind its own publishes, mostly still on the client's machine, where the node cannot
//! read it. So the node sends a PINGRESP before it has received the request. The specification does not forbid that.

use std::time::Duration;

use listener::{Activity, PAUSE_MAX};
use quota::{Quota, Tenant};
use tokio::time::Instant;

#[derive(Debug)]
pub(crate) struct ReadThrottle<'a> {
    activity: &'a Activity,
    tenant: Tenant,
    reads: Option<ThrottledReads>,
}

/// A series of reads that exceed the rate limit.
#[derive(Debug, Clone, Copy)]
struct ThrottledReads {
    next_pong: Instant,
    last: Instant,
}

impl<'a> ReadThrottle<'a> {
    pub(crate) fn new(activity: &'a Activity) -> Self {
        Self {
            activity,
            tenant: activity.tenant(),
            reads: None,
        }
    }

    /// Returns the maximum number of message bytes that may be queued ahead of a PINGRESP, or `None` if the client has
    /// no rate limit for output.
    pub(crate) fn output_step(&self) -> Option<usize> {
        self.activity.step(&self.tenant, Quota::BytesOutPerSecond)
    }

    /// Records a read, and returns true if an unrequested PINGRESP is due. One is due after every half of the
    /// keep-alive time for which the client stays throttled.
    pub(crate) fn needs_pong(&mut self, now: Instant, keep_alive: Duration) -> bool {
        let delay = self.activity.delay(&self.tenant, Quota::BytesInPerSecond);
        if delay.is_zero() || keep_alive.is_zero() {
            return false;
        }
        let series = self.reads.filter(|it| now - it.last <= 2 * PAUSE_MAX);
        let is_due = series.is_some_and(|it| it.next_pong <= now);
        let waiting = series.filter(|_| !is_due);
        self.reads = Some(ThrottledReads {
            next_pong: waiting.map_or(now + keep_alive / 2, |it| it.next_pong),
            last: now,
        });
        is_due
    }
}
