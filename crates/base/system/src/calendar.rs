//! Formats timestamps as calendar dates.

use time::{Duration, OffsetDateTime};

/// The Gregorian calendar repeats every 400 years, which are 146,097 days.
const CYCLE_MS: i64 = 146_097 * 86_400_000;

/// Formats milliseconds since 1970 as `2026-11-20T21:58:12.000Z`.
pub fn rfc3339(millis: i64) -> String {
    // The `time` crate supports years only up to 9999, but a record may carry any timestamp.
    let at = OffsetDateTime::UNIX_EPOCH + Duration::milliseconds(millis.rem_euclid(CYCLE_MS));
    let year = i64::from(at.year()) + 400 * millis.div_euclid(CYCLE_MS);
    let month = u8::from(at.month());
    let day = at.day();
    let (hour, minute, second, millis) = at.to_hms_milli();
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{millis:03}Z")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_as_rfc_3339() {
        let cases = [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_399_999, "2000-02-28T23:59:59.999Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (951_868_800_000, "2000-03-01T00:00:00.000Z"),
            (1_704_067_199_001, "2023-12-31T23:59:59.001Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
            (i64::MAX, "292278994-08-17T07:12:55.807Z"),
            (-1, "1969-12-31T23:59:59.999Z"),
        ];
        for (millis, text) in cases {
            assert_eq!(rfc3339(millis), text);
        }
    }
}
