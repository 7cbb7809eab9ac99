//! Treats a jump of the local wall clock as uncertainty. The jump is accepted as a correction only after it has
//! persisted for long enough.

use std::time::Duration;

use model::Instant;

use super::SKEW_MIN_MS;

/// The time for which a jump of the wall clock must persist before it is accepted as a correction.
const SETTLING_TIME: Duration = Duration::from_secs(60);

/// A filter for readings of the local clock. Each reading is the process's start time according to that clock, in
/// milliseconds since the Unix epoch.
#[derive(Debug, Default)]
pub(super) struct ClockJumpFilter {
    trusted: Option<i64>,
    differs_since: Option<Instant>,
}

impl ClockJumpFilter {
    /// Records a reading, and returns the lowest and the highest start time that may be correct.
    pub(super) fn record(&mut self, began: i64, now: Instant) -> (i64, i64) {
        let before = self.trusted.unwrap_or(began);
        let has_jumped = before.abs_diff(began) >= SKEW_MIN_MS.unsigned_abs();
        if has_jumped && now.since(*self.differs_since.get_or_insert(now)) < SETTLING_TIME {
            return (before.min(began), before.max(began));
        }
        self.trusted = Some(began);
        self.differs_since = None;
        (began, began)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_jump_is_accepted_after_a_minute() {
        let rows = [
            (0, 5_000, (5_000, 5_000)),
            (1, 5_010, (5_010, 5_010)),
            (2, 9_000, (5_010, 9_000)),
            (50, 5_010, (5_010, 5_010)),
            (51, 1_000, (1_000, 5_010)),
            (110, 1_000, (1_000, 5_010)),
            (111, 1_000, (1_000, 1_000)),
        ];
        let mut filter = ClockJumpFilter::default();
        for (second, began, expected) in rows {
            let now = Instant::ZERO.after(Duration::from_secs(second));
            assert_eq!(filter.record(began, now), expected, "second {second}");
        }
    }
}
