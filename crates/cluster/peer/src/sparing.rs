//! Rate-limits log lines that a remote host can trigger at will.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const LINE_EVERY: Duration = Duration::from_secs(60);

/// Allows one log line per minute, and counts the suppressed ones.
#[derive(Debug, Default)]
pub(crate) struct Sparing(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    last: Option<Instant>,
    kept_back: u64,
}

impl Sparing {
    /// Returns `None` if the line should be suppressed, or else the number of lines suppressed since the last one.
    pub(crate) fn line(&self) -> Option<u64> {
        let mut state = self.0.lock();
        if state.last.is_some_and(|last| last.elapsed() < LINE_EVERY) {
            state.kept_back += 1;
            return None;
        }
        state.last = Some(Instant::now());
        Some(std::mem::take(&mut state.kept_back))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_line_a_minute_tells_of_the_others() {
        let lines = Sparing::default();
        assert_eq!(lines.line(), Some(0));
        assert_eq!([lines.line(), lines.line()], [None, None]);
        tokio::time::advance(LINE_EVERY).await;
        assert_eq!([lines.line(), lines.line()], [Some(2), None]);
        tokio::time::advance(LINE_EVERY).await;
        assert_eq!(lines.line(), Some(1));
    }
}
