//! The current time, and formatting of times and durations.

use std::time::{Duration, SystemTime};

use model::Timestamp;
pub use system::rfc3339;

/// Formats a duration with its two largest non-zero units: `3d 4h`, `12m 5s`. Less than a second is `0s`.
pub fn rough(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let units = [("d", 86_400), ("h", 3_600), ("m", 60), ("s", 1)];
    let mut rest = seconds;
    let mut parts = Vec::new();
    for (unit, length) in units {
        if rest >= length || (unit == "s" && seconds == 0) {
            parts.push(format!("{}{unit}", rest / length));
            rest %= length;
        }
    }
    parts.truncate(2);
    parts.join(" ")
}

/// Formats the time that has passed between `time` and `now`, both in milliseconds since 1970. A `time` in the future,
/// which clock skew can cause, has the age zero.
pub fn ago(time: i64, now: i64) -> String {
    let elapsed = u64::try_from(now.saturating_sub(time)).unwrap_or(0);
    format!("{} ago", rough(Duration::from_millis(elapsed)))
}

/// Converts a duration to whole milliseconds, saturating at `u64::MAX`.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the milliseconds since 1970.
pub fn now() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    i64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
}

pub fn timestamp() -> Option<Timestamp> {
    Timestamp::from_millis(now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rough_duration_shows_its_two_largest_units() {
        let cases = [
            (0, "0s"),
            (59, "59s"),
            (65, "1m 5s"),
            (3600, "1h"),
            (273_601, "3d 4h"),
        ];
        for (seconds, text) in cases {
            assert_eq!(rough(Duration::from_secs(seconds)), text);
        }
    }

    #[test]
    fn a_time_in_the_future_has_the_age_zero() {
        assert_eq!(ago(5_000, 1_000), "0s ago");
        assert_eq!(ago(i64::MAX, i64::MIN), "0s ago");
    }
}
