//! The defaults and checks of request fields that several doors have.

use std::time::Duration;

use broker::{MultiCursor, ReadStart};
use model::limits::{POLL_TIMEOUT_DEFAULT, POLL_TIMEOUT_MAX, SESSION_TIMEOUT_DEFAULT};
use model::{ErrorCode, STARTS, Timestamp};
use wire::cursor::{Cursor, CursorError};

use crate::Refusal;

/// Parses the cursor of one topic.
pub fn parse_cursor(text: &str) -> Result<Cursor, Refusal> {
    text.parse().map_err(|error| match error {
        CursorError::Version(_) if MultiCursor::is_kind_of(text) => {
            let why = "this cursor belongs to a read with several topics or a pattern; give the same topics again";
            Refusal::new(ErrorCode::InvalidCursor, why)
        }
        error => Refusal::new(ErrorCode::InvalidCursor, error),
    })
}

/// Parses the start position of a read, in one of the forms of [`STARTS`]. The error names the request's `field`.
pub fn parse_start(field: &str, text: &str, now: Timestamp) -> Result<ReadStart, Refusal> {
    let invalid = || Refusal::new(ErrorCode::InvalidFrom, format!("'{field}' is {STARTS}"));
    let start = model::parse_start(text, now);
    start.map(ReadStart::from).ok_or_else(invalid)
}

/// Returns the time for which a poll or a take waits.
pub fn wait_time(millis: Option<u64>) -> Duration {
    let wait = millis.map_or(POLL_TIMEOUT_DEFAULT, Duration::from_millis);
    wait.min(POLL_TIMEOUT_MAX)
}

/// Returns the session timeout of a group member. The broker checks its bounds.
pub fn session_timeout(millis: Option<u64>) -> Duration {
    millis.map_or(SESSION_TIMEOUT_DEFAULT, Duration::from_millis)
}

/// Returns the number of messages that a take leases at most.
pub fn take_limit(max: Option<usize>) -> Result<usize, Refusal> {
    let invalid = || Refusal::new(ErrorCode::InvalidRequest, "'max' is at least 1");
    Some(max.unwrap_or(1))
        .filter(|it| *it > 0)
        .ok_or_else(invalid)
}

/// Returns a duration in milliseconds, the unit of all responses.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
