//! The measurement window of a run, and the counts collected in it.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use hdrhistogram::Histogram;

pub(crate) const WARM_UP: Duration = Duration::from_millis(500);

/// The measurement window. Publishers start before it and stop at its end.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock {
    pub begins: Instant,
    pub ends: Instant,
}

impl Clock {
    /// Creates a window that opens after the warm-up.
    pub(crate) fn start(length: Duration) -> Self {
        let begins = Instant::now() + WARM_UP;
        Self {
            begins,
            ends: begins + length,
        }
    }

    pub(crate) fn is_over(&self) -> bool {
        Instant::now() >= self.ends
    }

    pub(crate) fn length(&self) -> Duration {
        self.ends - self.begins
    }
}

/// One publisher's acknowledged messages.
#[derive(Debug)]
pub(crate) struct Tally {
    clock: Clock,
    /// All messages, including those outside the window.
    pub total: u64,
    /// Messages acknowledged within the window.
    pub counted: u64,
    /// Latencies of the messages acknowledged after the warm-up, in microseconds.
    pub times: Histogram<u64>,
    /// Acknowledgement times. Recorded only under the `crash` load.
    pub moments: Vec<Instant>,
}

impl Tally {
    pub(crate) fn new(clock: Clock) -> Result<Self> {
        Ok(Self {
            clock,
            total: 0,
            counted: 0,
            times: Histogram::new(3).context("create a histogram")?,
            moments: Vec::new(),
        })
    }

    /// Records the acknowledgement of `count` messages that were sent at `sent`.
    pub(crate) fn note(&mut self, sent: Instant, count: u64) -> Result<()> {
        self.note_time(sent.elapsed(), count)
    }

    /// Records `count` messages with latency `took`.
    pub(crate) fn note_time(&mut self, took: Duration, count: u64) -> Result<()> {
        self.total += count;
        let now = Instant::now();
        if now < self.clock.begins {
            return Ok(());
        }
        // Record latencies after the window too, so that the slowest messages are not dropped.
        let micros = u64::try_from(took.as_micros())?;
        self.times.record_n(micros, count).context("note a time")?;
        if now < self.clock.ends {
            self.counted += count;
        }
        Ok(())
    }
}
