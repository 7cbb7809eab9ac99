//! What ends a reading.

use std::future::{Future, pending};

use terminal::exit::Outcome;
use terminal::stop::StopSignal;
use terminal::units::Span;
use tokio::time::{Instant, sleep_until};

use super::outlet::{Reader, is_reader_gone};

/// Why a reading ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// Everything that was asked for has been read.
    Complete,
    /// Nobody reads the output any more.
    ReaderGone,
    /// Ctrl-C.
    Interrupt,
    /// The polite signal of an init system.
    Terminate,
    /// The time given is over.
    Timeout,
}

/// Everything that can end a reading from outside.
#[derive(Debug)]
pub(super) struct Ending {
    pub(super) stop: StopSignal,
    pub(super) reader: Reader,
    deadline: Option<Instant>,
}

impl Ending {
    pub(super) fn new(timeout: Option<Span>) -> Outcome<Self> {
        Ok(Self {
            stop: StopSignal::new()?,
            reader: Reader::new()?,
            deadline: timeout.and_then(|span| Instant::now().checked_add(span.0)),
        })
    }

    /// The same for the reading of one more topic.
    pub(super) fn another(&self) -> Outcome<Self> {
        Ok(Self {
            stop: StopSignal::new()?,
            reader: self.reader.clone(),
            deadline: self.deadline,
        })
    }

    /// Returns when something from outside ends the reading.
    pub(super) async fn reached(&mut self) -> End {
        let timer = async {
            match self.deadline {
                Some(deadline) => sleep_until(deadline).await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            signal = self.stop.next() => match signal {
                "SIGINT" => End::Interrupt,
                _ => End::Terminate,
            },
            () = self.reader.gone() => End::ReaderGone,
            () = timer => End::Timeout,
        }
    }

    /// How the reading ends: by itself, or from outside.
    pub(super) async fn of(&mut self, reading: impl Future<Output = Outcome<End>>) -> Outcome<End> {
        tokio::select! {
            // A topic may always have more to show.
            biased;
            end = self.reached() => Ok(end),
            end = reading => match end {
                Err(failure) if is_reader_gone(&failure) => Ok(End::ReaderGone),
                end => end,
            },
        }
    }

    /// Whether Ctrl-C was what ended the reading. It ends a reader in the same terminal too, which may be noticed first.
    pub(super) fn is_interrupt(&mut self, end: End) -> bool {
        end == End::Interrupt || end == End::ReaderGone && self.stop.is_interrupted()
    }
}
