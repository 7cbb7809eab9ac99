//! Exponential backoff with a time limit.

use std::time::Duration;

use tokio::time::Instant;

use super::{CallError, ProxyErrorKind};

const PAUSE_FIRST: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// The longest `Retry-After` that is honoured during an outage. Maintenance pages often ask for an hour.
const OUTAGE_PAUSE_MAX: Duration = Duration::from_secs(30);

/// An exponential backoff whose time limit counts from the first failure after the last success.
#[derive(Debug)]
pub struct Backoff {
    unreachable: Duration,
    busy: Duration,
    since: Option<Instant>,
    pause: Duration,
    pause_first: Duration,
    pause_max: Duration,
}

impl Backoff {
    /// Creates a backoff for interactive use. It gives up after 0.6 s if the server is unreachable, and after 5 s if it
    /// is busy.
    pub const fn brief() -> Self {
        Self::new(Duration::from_millis(600), Duration::from_secs(5))
    }

    /// Creates a backoff with the same time limit for all errors.
    pub const fn lasting(time: Duration) -> Self {
        Self::new(time, time)
    }

    const fn new(unreachable: Duration, busy: Duration) -> Self {
        Self {
            unreachable,
            busy,
            since: None,
            pause: PAUSE_FIRST,
            pause_first: PAUSE_FIRST,
            pause_max: PAUSE_MAX,
        }
    }

    /// Creates a backoff that has no time limit. Its delay doubles from `first` up to `max`.
    pub const fn exponential(first: Duration, max: Duration) -> Self {
        Self {
            pause: first,
            pause_first: first,
            pause_max: max,
            ..Self::lasting(Duration::MAX)
        }
    }

    /// Returns the current delay and doubles the next one.
    pub fn next_delay(&mut self) -> Duration {
        let next = self.pause.saturating_mul(2).min(self.pause_max);
        std::mem::replace(&mut self.pause, next)
    }

    /// Makes the time limit count from `begun` instead of from the first failure.
    pub fn since(self, begun: Instant) -> Self {
        Self {
            since: Some(begun),
            ..self
        }
    }

    /// Resets the delay and the time limit after a success.
    pub fn renew(&mut self) {
        self.since = None;
        self.pause = self.pause_first;
    }

    /// Sleeps before the next attempt. Returns `false` at once if the time limit does not allow another attempt.
    pub async fn pause(&mut self, error: &CallError) -> bool {
        let Some(pause) = self.next_pause(error) else {
            return false;
        };
        tokio::time::sleep(pause).await;
        self.next_delay();
        true
    }

    /// Returns whether there is time for another attempt.
    pub fn has_time_after(&mut self, error: &CallError) -> bool {
        self.next_pause(error).is_some()
    }

    fn next_pause(&mut self, error: &CallError) -> Option<Duration> {
        let now = Instant::now();
        let since = *self.since.get_or_insert(now);
        let given = match error {
            CallError::Refused { .. } | CallError::Proxy(_) => self.busy,
            _ => self.unreachable,
        };
        let left = given.saturating_sub(now.duration_since(since));
        let asked = match error {
            CallError::Proxy(it) if it.kind == ProxyErrorKind::RateLimited => it.retry_after,
            CallError::Proxy(it) => it
                .retry_after
                .filter(|it| *it <= left.min(OUTAGE_PAUSE_MAX)),
            _ => None,
        };
        Some(self.pause.max(asked.unwrap_or_default())).filter(|pause| *pause <= left)
    }
}
