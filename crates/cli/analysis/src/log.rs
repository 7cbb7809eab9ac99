//! Reads a log into a tally.

use std::io::{self, BufRead, Read as _};

use thiserror::Error;

use crate::Tally;
use crate::event::FORMAT;

/// The maximum length of a line. It is about a hundred times the longest real event, which is a full batch of
/// minimum-size messages.
const LINE_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, Error)]
pub enum LogError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("it is no log that hark load or hark verify has written with --log")]
    NoLog,
    #[error(
        "it has format {0}, and this release reads format {FORMAT}; use the release that wrote it"
    )]
    Format(u32),
    /// The log has a run that was already read from another log, whose name is the field.
    #[error("its run is also in {0}; leave one of them out")]
    Twice(String),
    /// A line other than the last is not a valid event.
    #[error("line {0} is damaged")]
    Damaged(u64),
}

impl Tally {
    /// Reads all events of a log. Ignores a truncated last line, which a killed run can leave.
    pub fn read(&mut self, name: &str, mut log: impl BufRead) -> Result<(), LogError> {
        self.read_lines(name, &mut log)
    }

    /// Does the work of `read`. It is not generic, so that the decoder is compiled in this crate, with optimisation.
    fn read_lines(&mut self, name: &str, mut log: &mut dyn BufRead) -> Result<(), LogError> {
        self.begin_log(name);
        let mut line = Vec::new();
        let mut has_events = false;
        for number in 1.. {
            line.clear();
            let length = (&mut log)
                .take(LINE_BYTES_MAX)
                .read_until(b'\n', &mut line)?;
            let is_last = !line.ends_with(b"\n") && (length as u64) < LINE_BYTES_MAX;
            match serde_json::from_slice(&line) {
                Ok(event) => {
                    self.take(&event)?;
                    has_events = true;
                }
                Err(_) if is_last || line.trim_ascii().is_empty() => {}
                Err(_) if has_events => return Err(LogError::Damaged(number)),
                Err(_) => break,
            }
            if is_last {
                break;
            }
        }
        has_events.then_some(()).ok_or(LogError::NoLog)
    }
}
