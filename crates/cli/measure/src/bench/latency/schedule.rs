//! A fixed-rate request schedule that avoids coordinated omission.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

#[derive(Debug)]
pub(super) struct Schedule {
    due: Instant,
    /// The interval. Zero means that each request is due when the previous one completes.
    every: Duration,
}

impl Schedule {
    pub(super) fn new(every: Duration) -> Self {
        Self {
            due: Instant::now(),
            every,
        }
    }

    /// Waits for the next request's slot and returns the time from which to measure its latency. A late request is
    /// measured from its scheduled time.
    pub(super) async fn next(&mut self) -> Instant {
        if self.every.is_zero() {
            return Instant::now();
        }
        let due = self.due;
        self.due += self.every;
        if due < Instant::now() {
            return due;
        }
        sleep_until(due).await;
        // The timer can fire up to a millisecond late, which must not count as latency.
        Instant::now()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[tokio::test(start_paused = true)]
    async fn late_requests_are_timed_from_their_scheduled_time() {
        let began = Instant::now();
        let mut schedule = Schedule::new(ms(5));
        // Each pair is a request's duration and its expected start time.
        for (takes, expected) in [(1, 0), (12, 5), (1, 10), (1, 15), (1, 20), (0, 25)] {
            assert_eq!(schedule.next().await - began, ms(expected));
            advance(ms(takes)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_zero_interval_runs_back_to_back() {
        let began = Instant::now();
        let mut schedule = Schedule::new(Duration::ZERO);
        for expected in [0, 7, 14] {
            assert_eq!(schedule.next().await - began, ms(expected));
            advance(ms(7)).await;
        }
    }
}
