//! When things are due, by the clock and not by how long the one before took.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// Things that are due at a steady pace, or one after the other.
#[derive(Debug)]
pub(super) struct Schedule {
    due: Instant,
    /// Zero: each is due once the one before is done.
    every: Duration,
}

impl Schedule {
    /// The first is due now.
    pub(super) fn new(every: Duration) -> Self {
        Self {
            due: Instant::now(),
            every,
        }
    }

    /// Waits until the next one is due. Returns the moment from which its time counts: one that had to wait for those
    /// before it counts from when it was due.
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
        // The timer wakes up to a millisecond late, which is no delay of what is measured.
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
    async fn what_had_to_wait_counts_from_when_it_was_due() {
        let began = Instant::now();
        let mut schedule = Schedule::new(ms(5));
        // How long each takes, and when it counts from.
        for (takes, expected) in [(1, 0), (12, 5), (1, 10), (1, 15), (1, 20), (0, 25)] {
            assert_eq!(schedule.next().await - began, ms(expected));
            advance(ms(takes)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_pace_each_follows_the_one_before() {
        let began = Instant::now();
        let mut schedule = Schedule::new(Duration::ZERO);
        for expected in [0, 7, 14] {
            assert_eq!(schedule.next().await - began, ms(expected));
            advance(ms(7)).await;
        }
    }
}
