//! Reports the progress of a long step on standard error.

use std::cell::Cell;
use std::convert::Infallible;
use std::io::{IsTerminal as _, stderr};
use std::time::Duration;

use terminal::output::note;
use terminal::units::Size;
use tokio::time::{Instant, sleep};

const INTERVAL_IN_TERMINAL: Duration = Duration::from_secs(2);
const INTERVAL_IN_LOG: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Meter {
    step: &'static str,
    begun: Instant,
    topics: (Cell<usize>, usize),
    bytes: (Cell<u64>, Option<u64>),
}

impl Meter {
    /// Announces a step, such as "copying".
    pub(crate) fn start(step: &'static str, topics: usize, bytes: Option<u64>) -> Self {
        let meter = Self {
            step,
            begun: Instant::now(),
            topics: (Cell::new(0), topics),
            bytes: (Cell::new(0), bytes),
        };
        meter.report();
        meter
    }

    pub(crate) fn add_bytes(&self, bytes: u64) {
        self.bytes.0.update(|done| done + bytes);
    }

    pub(crate) fn finish_topic(&self) {
        self.topics.0.update(|done| done + 1);
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes.0.get()
    }

    /// Runs `work`, and reports meanwhile.
    pub(crate) async fn during<T>(&self, work: impl Future<Output = T>) -> T {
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
        let (step, (done, topics), bytes) = (self.step, &self.topics, self.bytes());
        let of = self
            .bytes
            .1
            .map(|all| format!(" of {}", Size(all)))
            .unwrap_or_default();
        let rate = bytes.checked_div(self.begun.elapsed().as_secs());
        let rate = rate
            .map(|rate| format!(", {}/s", Size(rate)))
            .unwrap_or_default();
        note(&format!(
            "hark: {step}: {} of {topics} topics, {}{of}{rate}",
            done.get(),
            Size(bytes)
        ));
    }
}
