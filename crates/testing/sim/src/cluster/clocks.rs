//! A machine's monotonic clock and wall clock, with drift and jumps.

use std::time::Duration;

use control::Timings;
use model::{Instant, Timestamp};

const EPOCH_MS: i64 = 1_800_000_000_000;
/// Denominator of a clock rate: drift is given in thousandths.
const PARTS: u64 = 1000;

/// A machine's current clock errors, relative to true simulated time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ClockErrors {
    /// Drift of the monotonic clock in thousandths. Positive means fast.
    drift: i64,
    /// Sum of the monotonic clock's forward jumps.
    jumped: Duration,
    wall_offset_ms: i64,
}

impl ClockErrors {
    pub(super) const fn reset(&mut self, drift: i64) {
        self.drift = drift;
        self.jumped = Duration::ZERO;
    }

    pub(super) fn leap(&mut self, ahead: Duration) {
        self.jumped += ahead;
    }

    pub(super) const fn set_wall_offset(&mut self, off_ms: i64) {
        self.wall_offset_ms = off_ms;
    }

    /// Converts true time to a reading of the monotonic clock.
    pub(super) fn shows(&self, now: Instant) -> Instant {
        scaled(now, self.parts(), PARTS).after(self.jumped)
    }

    /// Returns the earliest true time at which the monotonic clock reads `shown`.
    pub(super) fn when(&self, shown: Instant) -> Instant {
        let without_jumps = Instant::ZERO.after(shown.since(Instant::ZERO.after(self.jumped)));
        let early = scaled(without_jumps, PARTS, self.parts());
        if self.shows(early) < shown {
            early.after(Duration::from_nanos(1))
        } else {
            early
        }
    }

    /// Returns an upper bound on the time that the monotonic clock measured between the true times `then` and `now`.
    pub(super) fn most_between(&self, now: Instant, then: Instant) -> Duration {
        self.shows(now).since(scaled(then, self.parts(), PARTS))
    }

    pub(super) fn wall(&self, now: Instant) -> Timestamp {
        let passed = now.since(Instant::ZERO).as_millis();
        let millis = EPOCH_MS + self.wall_offset_ms + i64::try_from(passed).unwrap_or(0);
        Timestamp::from_millis(millis).unwrap_or_default()
    }

    /// Scales the timeouts that run on tokio timers by the drift, because those timers use true time. Timeouts that the
    /// process measures with its own clock already drift, and are unchanged.
    pub(super) fn timings(&self, meant: &Timings) -> Timings {
        let truly = |time: Duration| {
            let end = Instant::ZERO.after(time);
            scaled(end, PARTS, self.parts()).since(Instant::ZERO)
        };
        Timings {
            heartbeat: truly(meant.heartbeat),
            election_min: truly(meant.election_min),
            election_max: truly(meant.election_max),
            look: truly(meant.look),
            propose: truly(meant.propose),
            call: truly(meant.call),
            ..meant.clone()
        }
    }

    const fn parts(&self) -> u64 {
        PARTS.saturating_add_signed(self.drift)
    }
}

fn scaled(at: Instant, by: u64, of: u64) -> Instant {
    let nanos = u128::from(at.as_nanos()) * u128::from(by) / u128::from(of);
    Instant::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn when_is_the_inverse_of_shows() {
        for drift in [-20, -7, 0, 5, 20] {
            let mut clocks = ClockErrors::default();
            clocks.reset(drift);
            clocks.leap(Duration::from_millis(1234));
            for nanos in [
                2_000_000_000,
                2_000_000_001,
                77_123_456_789,
                300_000_000_007,
            ] {
                let shown = Instant::from_nanos(nanos);
                let when = clocks.when(shown);
                let before = Instant::from_nanos(when.as_nanos() - 1);
                assert!(clocks.shows(when) >= shown && clocks.shows(before) < shown);
            }
        }
    }

    #[test]
    fn a_fast_clock_shortens_timeouts() {
        let mut clocks = ClockErrors::default();
        clocks.reset(20);
        let timings = clocks.timings(&Timings::product());
        assert_eq!(timings.election_max.as_micros(), 980_392);
        assert_eq!(timings.steady, Timings::product().steady);
    }
}
