//! Reports the progress of a long step on standard error.

use std::cell::Cell;
use std::convert::Infallible;
use std::io::{IsTerminal as _, stderr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use terminal::output::note;
use terminal::units::Size;
use tokio::time::{Instant, sleep};

const INTERVAL_IN_TERMINAL: Duration = Duration::from_secs(2);
const INTERVAL_IN_LOG: Duration = Duration::from_secs(10);

static IS_SILENT: AtomicBool = AtomicBool::new(false);

/// Turns off the progress reports of all meters in this process.
pub fn silence() {
    IS_SILENT.store(true, Ordering::Relaxed);
}

#[derive(Debug)]
pub struct ProgressMeter {
    step: &'static str,
    begun: Instant,
    topics_done: Cell<usize>,
    topics_total: usize,
    bytes_done: Cell<u64>,
    bytes_total: Option<u64>,
}

impl ProgressMeter {
    /// Creates a meter for a step such as "copying", and prints its first report. `topics` and `bytes` are the totals.
    pub fn start(step: &'static str, topics: usize, bytes: Option<u64>) -> Self {
        let meter = Self {
            step,
            begun: Instant::now(),
            topics_done: Cell::new(0),
            topics_total: topics,
            bytes_done: Cell::new(0),
            bytes_total: bytes,
        };
        meter.report();
        meter
    }

    pub fn add_bytes(&self, bytes: u64) {
        self.bytes_done.update(|done| done + bytes);
    }

    pub fn finish_topic(&self) {
        self.topics_done.update(|done| done + 1);
    }

    pub const fn bytes(&self) -> u64 {
        self.bytes_done.get()
    }

    /// Runs `work`, and reports the progress while it runs.
    pub async fn during<T>(&self, work: impl Future<Output = T>) -> T {
        tokio::select! {
            done = work => done,
            never = self.report_regularly() => match never {},
        }
    }

    async fn report_regularly(&self) -> Infallible {
        loop {
            sleep(if stderr().is_terminal() {
                INTERVAL_IN_TERMINAL
            } else {
                INTERVAL_IN_LOG
            })
            .await;
            self.report();
        }
    }

    fn report(&self) {
        if IS_SILENT.load(Ordering::Relaxed) {
            return;
        }

        let step = self.step;
        let topics = self.topics_total;
        let bytes = self.bytes();
        let of = self
            .bytes_total
            .map(|all| format!(" of {}", Size(all)))
            .unwrap_or_default();
        let rate = bytes.checked_div(self.begun.elapsed().as_secs());
        let rate = rate
            .map(|rate| format!(", {}/s", Size(rate)))
            .unwrap_or_default();
        note(&format!(
            "hark: {step}: {} of {topics} topics, {}{of}{rate}",
            self.topics_done.get(),
            Size(bytes)
        ));
    }
}
