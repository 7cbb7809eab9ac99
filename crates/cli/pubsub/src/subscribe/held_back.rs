//! Detects that `--until end` makes no progress.

use std::time::Duration;

use terminal::units::Span;
use tokio::time::Instant;

const NOTICE_DELAY: Duration = Duration::from_secs(5);
const GOSSIP_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Measures for how long a reader's cursor has stood still.
#[derive(Debug)]
pub(super) struct StallDetector {
    /// The time for which a reader waits for messages of a gossip topic that have not reached its node.
    gossip_timeout: Duration,
    stall: Option<Stall>,
}

#[derive(Debug)]
struct Stall {
    cursor: String,
    since: Instant,
    is_reported: bool,
}

impl StallDetector {
    pub(super) fn new(retry_for: Option<Span>) -> Self {
        Self {
            gossip_timeout: retry_for.map_or(GOSSIP_TIMEOUT_DEFAULT, |it| it.0),
            stall: None,
        }
    }

    pub(super) fn reset(&mut self) {
        self.stall = None;
    }

    /// Records the cursor of a response that has not reached the end offsets.
    pub(super) fn update(&mut self, cursor: &str) {
        if self.stall.as_ref().is_none_or(|it| it.cursor != cursor) {
            self.stall = Some(Stall {
                cursor: cursor.to_owned(),
                since: Instant::now(),
                is_reported: false,
            });
        }
    }

    /// Returns true once for each stall that lasts long enough to report it.
    pub(super) fn is_notice_due(&mut self) -> bool {
        let stall = self.stall.as_mut();
        let stall = stall.filter(|it| it.since.elapsed() >= NOTICE_DELAY);
        stall.is_some_and(|it| !std::mem::replace(&mut it.is_reported, true))
    }

    pub(super) fn has_gossip_timed_out(&self) -> bool {
        let stall = self.stall.as_ref();
        stall.is_some_and(|it| it.since.elapsed() > self.gossip_timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_cursor_that_stands_still_is_reported_once_and_then_times_out() {
        let mut held = StallDetector::new(None);
        let mut reports = Vec::new();
        let mut timeouts = Vec::new();
        for cursor in ["a", "b", "b", "b", "b", "c"] {
            held.update(cursor);
            reports.push(held.is_notice_due());
            timeouts.push(held.has_gossip_timed_out());
            tokio::time::sleep(NOTICE_DELAY).await;
        }
        assert_eq!(reports, [false, false, true, false, false, false]);
        assert_eq!(timeouts, [false, false, false, false, true, false]);
    }
}
