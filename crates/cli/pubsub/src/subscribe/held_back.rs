//! Explains why `--until end` waits although no partition is unavailable.

use std::time::Duration;

use terminal::output::note;
use tokio::time::Instant;

const NOTICE_DELAY: Duration = Duration::from_secs(5);

/// Detects a reader that makes no progress. Holds the reader's cursor, and the time at which that cursor was first
/// seen. The time is `None` once the stall has been reported.
#[derive(Debug, Default)]
pub(super) struct StallDetector(Option<(String, Option<Instant>)>);

impl StallDetector {
    /// Records the cursor of a response that has not reached the end offsets.
    pub(super) fn update(&mut self, cursor: &str) {
        if self.is_due(cursor) {
            note(
                "hark: waiting for the last messages, which an open transaction may hold back; see `hark transaction list`",
            );
        }
    }

    fn is_due(&mut self, cursor: &str) -> bool {
        match &mut self.0 {
            Some((known, since)) if known == cursor => {
                since.take_if(|it| it.elapsed() >= NOTICE_DELAY).is_some()
            }
            other => {
                *other = Some((cursor.to_owned(), Some(Instant::now())));
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_cursor_that_stands_still_is_reported_once() {
        let mut held = StallDetector::default();
        let mut reports = Vec::new();
        for cursor in ["a", "b", "b", "b", "c"] {
            reports.push(held.is_due(cursor));
            tokio::time::sleep(NOTICE_DELAY).await;
        }
        assert_eq!(reports, [false, false, true, false, false]);
    }
}
