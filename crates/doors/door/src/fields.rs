//! The defaults and the validation of request fields that several doors share.

use std::time::Duration;

use broker::{MultiCursor, ReadStart, cursor_at};
use model::limits::{POLL_TIMEOUT_DEFAULT, POLL_TIMEOUT_MAX, SESSION_TIMEOUT_DEFAULT};
use model::{ErrorCode, STARTS, Timestamp};
use wire::cursor::{BrowseCursor, BrowseKind, Cursor, CursorError};

use crate::Refusal;
use crate::last_records::{LAST_PER_KEY, LAST_PREFIX};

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

/// Parses the cursor at which a reader of one topic continues. Also accepts the `head` cursor of a browse response,
/// which points to the end of the topic.
pub fn parse_read_cursor(text: &str) -> Result<Cursor, Refusal> {
    parse_cursor(text).or_else(|refusal| {
        let browsed: BrowseCursor = text.parse().map_err(|_| refusal)?;
        let oldest = browsed
            .generations
            .first()
            .filter(|_| browsed.kind == BrowseKind::Head);
        oldest.map(cursor_at).ok_or_else(|| {
            let why = "this is the 'next' of a browsed page; a read continues at its 'head'";
            Refusal::new(ErrorCode::InvalidCursor, why)
        })
    })
}

/// Parses the start position of a read, in one of the forms of [`STARTS`]. The error names the request's `field`.
pub fn parse_start(field: &str, text: &str, now: Timestamp) -> Result<ReadStart, Refusal> {
    let invalid = || {
        let why = if text.starts_with(LAST_PREFIX) || text == LAST_PER_KEY {
            format!(
                "'{field}' cannot be last:N or last-per-key in a group or queue, which starts each partition by itself"
            )
        } else {
            format!("'{field}' is {STARTS}; without a group or queue also last:N or last-per-key")
        };
        Refusal::new(ErrorCode::InvalidFrom, why)
    };
    let start = model::parse_start(text, now);
    start.map(ReadStart::from).ok_or_else(invalid)
}

/// Returns the long-poll timeout of a poll, or of a take from a queue, with the default and the upper limit applied.
pub fn wait_time(millis: Option<u64>) -> Duration {
    let wait = millis.map_or(POLL_TIMEOUT_DEFAULT, Duration::from_millis);
    wait.min(POLL_TIMEOUT_MAX)
}

/// Returns the session timeout of a group member. The broker checks its bounds.
pub fn session_timeout(millis: Option<u64>) -> Duration {
    millis.map_or(SESSION_TIMEOUT_DEFAULT, Duration::from_millis)
}

/// Returns the maximum number of messages that a worker leases from a queue in one take. The default is 1.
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
