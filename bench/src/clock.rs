//! When a run counts, and what it counted.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use hdrhistogram::Histogram;

/// Time before the clock starts.
const WARM_UP: Duration = Duration::from_secs(1);

/// The measured part of a run. Publishers start before it and stop at its end.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock {
    pub begins: Instant,
    pub ends: Instant,
}

impl Clock {
    /// Starts to warm up now.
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

/// Acknowledged messages.
#[derive(Debug)]
pub(crate) struct Tally {
    clock: Clock,
    /// All of them.
    pub total: u64,
    /// Those acknowledged while the clock ran.
    pub counted: u64,
    /// How long each took that was acknowledged since the clock began, in microseconds.
    pub times: Histogram<u64>,
    /// When each was acknowledged; kept only where a node is killed.
    pub moments: Vec<Instant>,
}

impl Tally {
    pub(crate) fn new(clock: Clock) -> Result<Self> {
        Ok(Self {
            clock,
            total: 0,
            counted: 0,
            times: Histogram::new(3).context("make a histogram")?,
            moments: Vec::new(),
        })
    }

    /// This many messages, sent together, are now acknowledged.
    pub(crate) fn note(&mut self, sent: Instant, count: u64) -> Result<()> {
        self.note_time(sent.elapsed(), count)
    }

    /// This many messages were done after this time.
    pub(crate) fn note_time(&mut self, took: Duration, count: u64) -> Result<()> {
        self.total += count;
        let now = Instant::now();
        if now < self.clock.begins {
            return Ok(());
        }
        // The end does not cut off the slowest.
        let micros = u64::try_from(took.as_micros())?;
        self.times.record_n(micros, count).context("note a time")?;
        if now < self.clock.ends {
            self.counted += count;
        }
        Ok(())
    }
}
