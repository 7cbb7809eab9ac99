//! A recurring timer with random intervals.

use std::time::Duration;

use model::{Instant, Rng};

#[derive(Debug)]
pub(super) struct RandomTimer(Instant);

impl RandomTimer {
    pub(super) const fn now(now: Instant) -> Self {
        Self(now)
    }

    /// Returns whether the timer is due and, if so, re-arms it for roughly `millis` from now.
    pub(super) fn is_due(&mut self, now: Instant, millis: u64, rng: &mut Rng) -> bool {
        if self.0 > now {
            return false;
        }
        let wait = Duration::from_millis(millis / 4 + rng.below(millis));
        self.0 = now.after(wait);
        true
    }
}
