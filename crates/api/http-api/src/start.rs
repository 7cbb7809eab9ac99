//! Where reading begins, as text: `earliest`, `latest`, an offset, how long ago (`1h`), a date, an RFC 3339 time or
//! `@milliseconds`. A bare number is always an offset. A date is its midnight in UTC, as times are UTC wherever Hark
//! shows them.

use model::{Offset, Timestamp};

/// Where reading begins, as far as text can say it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartAt {
    /// The first record kept.
    Earliest,
    /// The next record published.
    Latest,
    /// This offset.
    Offset(Offset),
    /// The first record at or after this time.
    Time(Timestamp),
}

/// What [`parse_start`] takes, for error messages.
pub const STARTS: &str = "earliest, latest, an offset, how long ago (30m, 1h, 7d), a date (2026-01-31, from midnight \
                          UTC), a time (2026-01-31T12:00:00Z) or @milliseconds since 1970";

/// Lengths of time as people write them, in milliseconds.
const UNITS: [(&str, i64); 5] = [
    ("ms", 1),
    ("s", 1_000),
    ("m", 60_000),
    ("h", 3_600_000),
    ("d", 86_400_000),
];

/// Reads where to begin; `None` for anything but [`STARTS`]. The place of a `+` may hold a space, which is what an
/// unescaped `+` in a query becomes.
#[must_use]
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
            // There is nothing from before 1970.
            Some(ago) => time(now.as_millis().saturating_sub(ago).max(0)),
            None => rfc3339(text).and_then(time),
        },
    }
}

/// Milliseconds of a length of time such as `90s`.
fn ago(text: &str) -> Option<i64> {
    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit());
    let number = digits(text.strip_suffix(unit)?)?;
    let (_, millis) = UNITS.iter().find(|(name, _)| *name == unit)?;
    i64::try_from(number).ok()?.checked_mul(*millis)
}

fn time(millis: i64) -> Option<StartAt> {
    Timestamp::from_millis(millis).map(StartAt::Time)
}

/// A number of digits only: `parse` alone would take a sign.
fn digits(text: &str) -> Option<u64> {
    let all_digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    if all_digits { text.parse().ok() } else { None }
}

/// Milliseconds since 1970 of an RFC 3339 time (section 5.6), or of a date alone. Digits of the fraction past the third
/// are dropped; a leap second counts as the second after it.
fn rfc3339(text: &str) -> Option<i64> {
    let (date, rest) = text.split_at_checked(10)?;
    let (year, month, day) = match date.split('-').collect::<Vec<_>>()[..] {
        [y, m, d] => (field(y, 4, 9999)?, field(m, 2, 12)?, field(d, 2, 31)?),
        _ => return None,
    };
    if month == 0 || day == 0 || day > days_of_month(year, month) {
        return None;
    }
    let midnight = days_since_1970(year, month, day) * 86_400;
    if rest.is_empty() {
        return Some(midnight * 1000);
    }
    let rest = rest.strip_prefix(['T', 't', ' '])?;
    let (clock, rest) = rest.split_at_checked(8)?;
    let (hour, minute, second) = match clock.split(':').collect::<Vec<_>>()[..] {
        [h, m, s] => (field(h, 2, 23)?, field(m, 2, 59)?, field(s, 2, 60)?),
        _ => return None,
    };
    let (millis, zone) = fraction(rest)?;
    let seconds = midnight + hour * 3600 + minute * 60 + second - zone_seconds(zone)?;
    Some(seconds * 1000 + millis)
}

fn field(text: &str, width: usize, max: i64) -> Option<i64> {
    let value = (text.len() == width).then(|| digits(text)).flatten()?;
    i64::try_from(value).ok().filter(|value| *value <= max)
}

/// The fraction of a second in milliseconds, and what follows it.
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

/// Seconds by which local time is ahead of UTC: `+01:00` as in RFC 3339, or `+0100` as `date` writes it.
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

const fn is_leap(year: i64) -> bool {
    year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)
}

const fn days_of_month(year: i64, month: i64) -> i64 {
    match month {
        2 if is_leap(year) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// Days of the proleptic Gregorian calendar: whole years with their leap days, then whole months.
fn days_since_1970(year: i64, month: i64, day: i64) -> i64 {
    let leap_days_before = |y: i64| (y - 1) / 4 - (y - 1) / 100 + (y - 1) / 400;
    let years = (year - 1970) * 365 + leap_days_before(year.max(1)) - leap_days_before(1970);
    let months: i64 = (1..month).map(|m| days_of_month(year, m)).sum();
    years + months + day - 1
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
    fn places_to_begin() {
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
    fn other_texts_are_refused() {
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
