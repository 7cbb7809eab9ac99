//! Compares received messages with published ones, and records their latencies.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use hdrhistogram::Histogram;

use super::schedule::Schedule;

/// One subscriber's position in the message numbers, and the faults that it has seen.
#[derive(Debug, Default)]
pub(super) struct Sequence {
    pub next: u64,
    /// Messages that were skipped.
    pub lost: u64,
    /// Messages that arrived again, or after a later one.
    pub out_of_order: u64,
}

/// The deliveries of one schedule to all subscribers.
#[derive(Debug)]
pub(super) struct Deliveries {
    schedule: Schedule,
    /// Latencies from the scheduled time, in microseconds.
    pub times: Histogram<u64>,
    latest: Instant,
}

impl Sequence {
    /// Records a received message. Returns false if it is a duplicate or out of order.
    pub(super) const fn advance(&mut self, number: u64) -> bool {
        if number < self.next {
            self.out_of_order += 1;
            return false;
        }
        self.lost += number - self.next;
        self.next = number + 1;
        true
    }
}

impl Deliveries {
    pub(super) fn new(schedule: Schedule) -> Result<Self> {
        Ok(Self {
            schedule,
            times: Histogram::new(3).context("create a histogram")?,
            latest: schedule.begins,
        })
    }

    /// Records a delivery, unless its message belongs to another schedule.
    pub(super) fn note(&mut self, number: u64, now: Instant) -> Result<()> {
        if !self.schedule.contains(number) {
            return Ok(());
        }
        self.latest = now;
        let micros = u64::try_from((now - self.schedule.due(number)).as_micros())?;
        self.times.record(micros).context("note a time")
    }

    /// Returns the time from the end of the schedule to the last delivery.
    pub(super) fn catch_up(&self) -> Duration {
        self.latest.saturating_duration_since(self.schedule.ends())
    }
}

#[cfg(test)]
mod tests {
    use super::{Deliveries, Duration, Instant, Schedule, Sequence};

    #[test]
    fn gaps_duplicates_and_reordering_are_counted() {
        for (numbers, expected) in [
            (&[0, 1, 2][..], (3, 0, 0)),
            (&[2, 3, 5], (6, 3, 0)),
            (&[0, 1, 1, 2], (3, 0, 1)),
            (&[0, 2, 1], (3, 1, 1)),
        ] {
            let mut sequence = Sequence::default();
            for &number in numbers {
                sequence.advance(number);
            }
            let found = (sequence.next, sequence.lost, sequence.out_of_order);
            assert_eq!(found, expected, "{numbers:?}");
        }
    }

    #[test]
    fn latency_counts_from_the_scheduled_time() {
        let begins = Instant::now();
        let ms = Duration::from_millis;
        let mut deliveries = Deliveries::new(Schedule::new(begins, 5, 10, ms(300))).unwrap();
        for (number, received_ms) in [(4, 0), (6, 101), (7, 700), (8, 900)] {
            deliveries.note(number, begins + ms(received_ms)).unwrap();
        }
        assert_eq!((deliveries.times.len(), deliveries.times.min()), (2, 1000));
        assert_eq!(deliveries.catch_up(), ms(400));
    }
}
