//! openraft's clock, slowed down by the node's [`TimeScale`](crate::time_scale::TimeScale).
//!
//! An instant is a plain tokio instant. Only durations are scaled, when they are added or computed, so a slower clock
//! also extends an election timeout that is already running.

use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::time::Duration;

use openraft::async_runtime;

use super::time_scale;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Instant(pub(super) tokio::time::Instant);

impl Instant {
    /// Returns the elapsed real (unscaled) time.
    pub(crate) fn age(&self) -> Duration {
        self.0.elapsed()
    }
}

impl async_runtime::Instant for Instant {
    fn now() -> Self {
        Self(tokio::time::Instant::now())
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(time_scale().stretch(duration)).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(time_scale().stretch(duration)).map(Self)
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + time_scale().stretch(duration))
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0 - time_scale().stretch(duration))
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        time_scale().shrink(self.0 - earlier.0)
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}
