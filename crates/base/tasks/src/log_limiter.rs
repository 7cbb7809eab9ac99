//! Rate-limits log lines that a remote host can trigger at will.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Allows one log line per minute, and counts the suppressed ones.
#[derive(Debug, Default)]
pub struct LogRateLimiter(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    last: Option<Instant>,
    suppressed: u64,
}

impl LogRateLimiter {
    /// Returns `None` if the line should be suppressed, or else the number of lines suppressed since the last one.
    pub fn permit(&self) -> Option<u64> {
        let mut state = self.0.lock();
        if state.last.is_some_and(|last| last.elapsed() < LOG_INTERVAL) {
            state.suppressed += 1;
            return None;
        }
        state.last = Some(Instant::now());
        Some(std::mem::take(&mut state.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_line_a_minute_passes_with_the_suppressed_count() {
        let lines = LogRateLimiter::default();
        assert_eq!(lines.permit(), Some(0));
        assert_eq!([lines.permit(), lines.permit()], [None, None]);
        tokio::time::advance(LOG_INTERVAL).await;
        assert_eq!([lines.permit(), lines.permit()], [Some(2), None]);
        tokio::time::advance(LOG_INTERVAL).await;
        assert_eq!(lines.permit(), Some(1));
    }
}
