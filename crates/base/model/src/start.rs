//! Parser for the start position of a read: `earliest`, `latest`, an offset, a relative time (`1h`), a date, an
//! RFC 3339 time or `@milliseconds`. A bare number is always an offset. A date means midnight UTC.

use ::time::{Date, Month};

use crate::{Offset, Timestamp};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartAt {
    /// The oldest retained record.
    Earliest,
    /// The next record published.
    Latest,
    Offset(Offset),
    /// The first record at or after this time.
    Time(Timestamp),
}

/// The forms that [`parse_start`] accepts, for use in error messages.
pub const STARTS: &str = "earliest, latest, an offset, how long ago (30m, 1h, 7d), a date (2026-01-31, from midnight \
                          UTC), a time (2026-01-31T12:00:00Z) or @milliseconds since 1970";

const UNITS: [(&str, i64); 5] = [
    ("ms", 1),
    ("s", 1_000),
    ("m", 60_000),
    ("h", 3_600_000),
    ("d", 86_400_000),
];

/// Parses a start position, or returns `None` unless `text` has one of the forms in [`STARTS`]. A space may replace
/// the `+` of a UTC offset, because URL decoding turns an unescaped `+` into a space.
pub fn parse_start(text: &str, now: Timestamp) -> Option<StartAt> {
    match text {
        "earliest" => return Some(StartAt::Earliest),
        "latest" => return Some(StartAt::Latest),
        _ => {}
    }
    if let Some(millis) = text.strip_prefix('@') {
        return digits(millis)
            .and_then(|n| i64::try_from(n).ok())
            .and_then(time);
    }
    match digits(text) {
        Some(number) => Offset::new(number).map(StartAt::Offset),
        None => match ago(text) {
            // Timestamps cannot be negative, so clamp to 1970.
            Some(ago) => time(now.as_millis().saturating_sub(ago).max(0)),
            None => rfc3339(text).and_then(time),
        },
    }
}

fn ago(text: &str) -> Option<i64> {
    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit());
    let number = digits(text.strip_suffix(unit)?)?;
    let (_, millis) = UNITS.iter().find(|(name, _)| *name == unit)?;
    i64::try_from(number).ok()?.checked_mul(*millis)
}

fn time(millis: i64) -> Option<StartAt> {
    Timestamp::from_millis(millis).map(StartAt::Time)
}

/// Parses an unsigned decimal number. Unlike `str::parse`, rejects a leading `+`.
fn digits(text: &str) -> Option<u64> {
    let all_digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    if all_digits { text.parse().ok() } else { None }
}

/// Parses an RFC 3339 time (section 5.6) or a bare date into milliseconds since 1970. Truncates the fraction to
/// milliseconds, and counts a leap second as the following second. The parser of the `time` crate is not used because
/// it treats leap seconds differently and rejects offsets such as `+0100`.
fn rfc3339(text: &str) -> Option<i64> {
    let (date, rest) = text.split_at_checked(10)?;
    let [year, month, day] = split_in_three(date, '-')?;
    let month = Month::try_from(u8::try_from(field(month, 2, 12)?).ok()?).ok()?;
    let year = i32::try_from(field(year, 4, 9999)?).ok()?;
    let day = u8::try_from(field(day, 2, 31)?).ok()?;
    let date = Date::from_calendar_date(year, month, day).ok()?;
    let midnight = date.midnight().assume_utc().unix_timestamp();
    if rest.is_empty() {
        return Some(midnight * 1000);
    }
    let rest = rest.strip_prefix(['T', 't', ' '])?;
    let (clock, rest) = rest.split_at_checked(8)?;
    let [hour, minute, second] = split_in_three(clock, ':')?;
    let clock = field(hour, 2, 23)? * 3600 + field(minute, 2, 59)? * 60 + field(second, 2, 60)?;
    let (millis, zone) = fraction(rest)?;
    let seconds = midnight + clock - zone_seconds(zone)?;
    Some(seconds * 1000 + millis)
}

fn split_in_three(text: &str, separator: char) -> Option<[&str; 3]> {
    let mut parts = text.splitn(3, separator);
    Some([parts.next()?, parts.next()?, parts.next()?])
}

fn field(text: &str, width: usize, max: i64) -> Option<i64> {
    let value = (text.len() == width).then(|| digits(text)).flatten()?;
    i64::try_from(value).ok().filter(|value| *value <= max)
}

/// Parses an optional fraction of a second into milliseconds, and returns the remaining text with it.
fn fraction(text: &str) -> Option<(i64, &str)> {
    let Some(text) = text.strip_prefix('.') else {
        return Some((0, text));
    };
    let end = text.find(|c: char| !c.is_ascii_digit())?;
    let (digits, rest) = text.split_at_checked(end)?;
    if digits.is_empty() {
        return None;
    }
    let value = |place: usize| {
        digits
            .as_bytes()
            .get(place)
            .map_or(0, |d| i64::from(d - b'0'))
    };
    Some((value(0) * 100 + value(1) * 10 + value(2), rest))
}

/// Parses a UTC offset into seconds: `Z`, `+01:00` (RFC 3339) or `+0100` (as `date` prints it).
fn zone_seconds(zone: &str) -> Option<i64> {
    if matches!(zone, "Z" | "z") {
        return Some(0);
    }
    let sign = match zone.bytes().next()? {
        b'+' | b' ' => 1,
        b'-' => -1,
        _ => return None,
    };
    let offset = zone.get(1..)?;
    let (hours, minutes) = match offset.split_once(':') {
        Some(parts) => parts,
        None => offset.split_at_checked(2)?,
    };
    Some(sign * (field(hours, 2, 23)? * 3600 + field(minutes, 2, 59)? * 60))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000_000;

    fn start(text: &str) -> Option<StartAt> {
        parse_start(text, Timestamp::from_millis(NOW).unwrap())
    }

    fn at(millis: i64) -> Option<StartAt> {
        Some(StartAt::Time(Timestamp::from_millis(millis).unwrap()))
    }

    #[test]
    fn valid_start_positions_are_parsed() {
        let offset = |n| Some(StartAt::Offset(Offset::new(n).unwrap()));
        let cases = [
            ("earliest", Some(StartAt::Earliest)),
            ("latest", Some(StartAt::Latest)),
            ("0", offset(0)),
            ("42", offset(42)),
            ("@1700000000123", at(1_700_000_000_123)),
            ("1970-01-01T00:00:00Z", at(0)),
            ("2024-02-29T12:30:45Z", at(1_709_209_845_000)),
            ("2024-02-29t12:30:45.1z", at(1_709_209_845_100)),
            ("2024-02-29T12:30:45.123999Z", at(1_709_209_845_123)),
            ("2024-02-29T13:30:45+01:00", at(1_709_209_845_000)),
            ("2024-02-29T13:30:45 01:00", at(1_709_209_845_000)),
            ("2024-02-29T13:30:45+0100", at(1_709_209_845_000)),
            ("2024-02-29T07:00:45.5-0530", at(1_709_209_845_500)),
            ("2024-02-29T07:00:45-05:30", at(1_709_209_845_000)),
            ("2000-12-31T23:59:60Z", at(978_307_200_000)),
            ("2100-03-01T00:00:00Z", at(4_107_542_400_000)),
            ("2024-02-29", at(1_709_164_800_000)),
            ("250ms", at(NOW - 250)),
            ("90s", at(NOW - 90_000)),
            ("5m", at(NOW - 300_000)),
            ("1h", at(NOW - 3_600_000)),
            ("7d", at(NOW - 604_800_000)),
            ("99999d", at(0)),
        ];
        for (text, expected) in cases {
            assert_eq!(start(text), expected, "{text}");
        }
    }

    #[test]
    fn invalid_start_positions_are_rejected() {
        let bad = [
            "",
            "Earliest",
            "-1",
            "+1",
            "1.5",
            "1e3",
            "@",
            "@-5",
            "@x",
            "99999999999999999999",
            "9223372036854775808",
            "2024-02-30T00:00:00Z",
            "2023-02-29T00:00:00Z",
            "2024-13-01T00:00:00Z",
            "2024-00-01T00:00:00Z",
            "2024-02-30",
            "yesterday",
            "h",
            "1.5h",
            "-1h",
            "1 h",
            "1w",
            "99999999999999999d",
            "2024-01-01T00:00:00",
            "2024-01-01T24:00:00Z",
            "2024-01-01T00:00:00.Z",
            "2024-01-01T00:00:00+1:00",
            "1969-12-31T23:59:59Z",
            "0000-01-01T00:00:00Z",
            "2024-01-01T00:00:00Zx",
            "é024-01-01T00:00:00Z",
        ];
        for text in bad {
            assert_eq!(start(text), None, "{text}");
        }
    }
}
