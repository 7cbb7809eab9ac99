//! The engine's time. Its clock goes as slowly as the [`Pace`](crate::pace::Pace) of the node says.
//!
//! A moment is a moment of tokio's clock. What the engine adds to it, or finds between two of them, is counted in the
//! time of the engine: so a change of the pace also counts for what is under way.

use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::time::Duration;

use openraft::async_runtime;

use super::pace;

/// A moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Instant(pub(super) tokio::time::Instant);

impl Instant {
    /// How long ago it was, by everybody's clock.
    pub(crate) fn age(&self) -> Duration {
        self.0.elapsed()
    }
}

impl async_runtime::Instant for Instant {
    fn now() -> Self {
        Self(tokio::time::Instant::now())
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + pace().stretch(duration))
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0 - pace().stretch(duration))
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        pace().shrink(self.0 - earlier.0)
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
