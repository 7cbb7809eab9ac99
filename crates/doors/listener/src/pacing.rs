//! Keeps a connection within its user's rate limits, by pausing between small reads and writes. TCP's flow control passes the
//! pauses on to the client.

use std::task::{Context, Poll};
use std::time::Duration;

use quota::{Quota, Tenant};

use crate::{Activity, LazyTimer};

/// The longest single pause. It is shorter than every protocol timeout.
pub const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The bytes that a connection may always transfer after a pause, however many other connections its user has.
const STEP_BYTES_MIN: usize = 1024;
const STEPS_PER_SECOND: u64 = 16;

/// The rate limiter for one direction of a connection.
#[derive(Debug)]
pub(crate) struct Pacer {
    rate: Quota,
    /// The user whose rate limit applies. It is cached from the connection's `Activity`, to avoid a lock for each read
    /// and write.
    tenant: Tenant,
    tenant_changes: u32,
    pause: LazyTimer,
}

impl Pacer {
    pub(crate) fn new(rate: Quota) -> Self {
        Self {
            rate,
            tenant: Tenant::default(),
            tenant_changes: 0,
            pause: LazyTimer::default(),
        }
    }

    /// Waits for the end of a pause. Returns the number of bytes that may be transferred at once, or `None` if there is no
    /// limit.
    #[inline]
    pub(crate) fn poll_step(
        &mut self,
        cx: &mut Context<'_>,
        activity: &Activity,
    ) -> Poll<Option<usize>> {
        let changes = activity.tenant_changes();
        if changes != self.tenant_changes {
            self.tenant_changes = changes;
            self.tenant = activity.tenant();
        }
        match self.tenant.limit(self.rate) {
            Some(_) if !activity.is_paced_by_service() => self.poll_limited(cx, activity),
            _ => Poll::Ready(None),
        }
    }

    #[inline]
    pub(crate) fn count(&mut self, activity: &Activity, bytes: usize) {
        if self.tenant.limit(self.rate).is_some() {
            let now = activity.now();
            self.tenant.transfer(self.rate, bytes as u64, now);
            let delay = self.tenant.delay(self.rate, now);
            if !delay.is_zero() && !activity.is_paced_by_service() {
                self.pause.start(delay.min(PAUSE_MAX));
            }
        }
    }

    fn poll_limited(&mut self, cx: &mut Context<'_>, activity: &Activity) -> Poll<Option<usize>> {
        if self.pause.is_running() && self.pause.poll(cx).is_pending() {
            return Poll::Pending;
        }
        self.pause.stop();
        Poll::Ready(activity.step(&self.tenant, self.rate))
    }
}

impl Activity {
    /// Returns the number of bytes that the connection transfers between two pauses, or `None` if the tenant has no
    /// limit for this rate.
    #[inline]
    pub fn step(&self, tenant: &Tenant, rate: Quota) -> Option<usize> {
        let step = usize::try_from(tenant.limit(rate)? / STEPS_PER_SECOND).unwrap_or(usize::MAX);
        let is_crowded = tenant.delay(rate, self.now()) >= PAUSE_MAX;
        Some(if is_crowded {
            STEP_BYTES_MIN
        } else {
            step.max(STEP_BYTES_MIN)
        })
    }
}
