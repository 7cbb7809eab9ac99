//! Bounds the rate of log lines that clients can cause before they have logged in.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const PERIOD: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct LogLimit {
    lines_max: usize,
    /// The start of the current period, and the number of lines logged in it.
    period: Mutex<Option<(Instant, usize)>>,
}

impl LogLimit {
    /// Creates a limit of `lines_max` lines per ten seconds.
    pub(crate) const fn new(lines_max: usize) -> Self {
        Self {
            lines_max,
            period: Mutex::new(None),
        }
    }

    pub(crate) fn admit(&self) -> bool {
        let mut period = self.period.lock();
        period.take_if(|(start, _)| start.elapsed() >= PERIOD);
        let (_, lines) = period.get_or_insert_with(|| (Instant::now(), 0));
        *lines += 1;
        *lines <= self.lines_max
    }
}
