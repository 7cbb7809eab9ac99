//! Reads a log into a tally.

use std::io::{self, BufRead, Read as _};

use thiserror::Error;

use crate::Tally;
use crate::event::FORMAT;

/// The longest event is a batch of the smallest messages, and has a hundredth of this.
const LINE_BYTES_MAX: u64 = 16 << 20;

/// Why a log cannot be used.
#[derive(Debug, Error)]
pub enum LogError {
    /// The system refuses.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// It does not begin with the start of a run.
    #[error("it is no log that hark load or hark verify has written with --log")]
    NoLog,
    /// A later release has written it.
    #[error("it has format {0}, and this release reads format {FORMAT}")]
    Format(u32),
    /// An earlier log has the same run.
    #[error("its run is also in {0}")]
    Twice(String),
    /// A line in its middle is no event.
    #[error("line {0} is damaged")]
    Damaged(u64),
}

impl Tally {
    /// Takes all events of a log. Its last line may be cut off, as when its run was killed.
    pub fn read(&mut self, name: &str, mut log: impl BufRead) -> Result<(), LogError> {
        self.begin_log(name);
        let (mut line, mut has_events) = (Vec::new(), false);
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
