//! The events that stop a topic reader: signals, `--timeout` and a closed output.

use std::future::{Future, pending};

use terminal::exit::Outcome;
use terminal::stop::StopSignal;
use terminal::units::Span;
use tokio::time::{Instant, sleep_until};

use super::stdout::{CloseWatcher, is_reader_gone};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StopReason {
    /// `--count` or `--until` was reached.
    Complete,
    ReaderGone,
    Interrupt,
    Terminate,
    Timeout,
}

#[derive(Debug)]
pub(super) struct StopEvents {
    pub(super) stop: StopSignal,
    pub(super) close_watcher: CloseWatcher,
    deadline: Option<Instant>,
}

impl StopEvents {
    pub(super) fn new(timeout: Option<Span>) -> Outcome<Self> {
        Ok(Self {
            stop: StopSignal::new()?,
            close_watcher: CloseWatcher::new()?,
            deadline: timeout.and_then(|span| Instant::now().checked_add(span.0)),
        })
    }

    /// Creates a listener for the same events, for another topic's reader.
    pub(super) fn another(&self) -> Outcome<Self> {
        Ok(Self {
            stop: StopSignal::new()?,
            close_watcher: self.close_watcher.clone(),
            deadline: self.deadline,
        })
    }

    pub(super) async fn reached(&mut self) -> StopReason {
        let timer = async {
            match self.deadline {
                Some(deadline) => sleep_until(deadline).await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            signal = self.stop.next() => match signal {
                "SIGINT" => StopReason::Interrupt,
                _ => StopReason::Terminate,
            },
            () = self.close_watcher.gone() => StopReason::ReaderGone,
            () = timer => StopReason::Timeout,
        }
    }

    /// Runs `reader` until it completes or a stop event occurs, and returns why it ended.
    pub(super) async fn of(
        &mut self,
        reader: impl Future<Output = Outcome<StopReason>>,
    ) -> Outcome<StopReason> {
        tokio::select! {
            // Check the stop events first, because the branch of a busy topic is always ready and would starve them.
            biased;
            end = self.reached() => Ok(end),
            end = reader => match end {
                Err(failure) if is_reader_gone(&failure) => Ok(StopReason::ReaderGone),
                end => end,
            },
        }
    }

    /// Returns whether Ctrl-C caused the stop. Ctrl-C also kills the next program in the pipeline, so the closed output
    /// may be seen before the signal.
    pub(super) fn is_interrupt(&mut self, end: StopReason) -> bool {
        end == StopReason::Interrupt || end == StopReason::ReaderGone && self.stop.is_interrupted()
    }
}
