//! The times at which messages are due. Subscribers derive them from the message numbers.

use std::time::{Duration, Instant};

/// A range of message numbers, published at a constant rate.
#[derive(Debug, Clone, Copy)]
pub(super) struct Schedule {
    pub begins: Instant,
    pub first: u64,
    /// The number after the last message.
    pub end: u64,
    interval_ns: u64,
}

impl Schedule {
    /// Schedules `rate` messages per second for `length`, and at least one.
    pub(super) fn new(begins: Instant, first: u64, rate: u32, length: Duration) -> Self {
        let count = (length.as_secs_f64() * f64::from(rate)).round() as u64;
        Self {
            begins,
            first,
            end: first + count.max(1),
            interval_ns: 1_000_000_000 / u64::from(rate),
        }
    }

    pub(super) fn contains(&self, number: u64) -> bool {
        (self.first..self.end).contains(&number)
    }

    pub(super) fn due(&self, number: u64) -> Instant {
        self.begins + Duration::from_nanos((number - self.first) * self.interval_ns)
    }

    /// Returns the end of the last message's interval.
    pub(super) fn ends(&self) -> Instant {
        self.due(self.end)
    }
}
