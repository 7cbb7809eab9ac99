//! Writes the `--log` file.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use analysis::event::Event;
use terminal::exit::{FailureContext as _, Outcome};
use terminal::output::note;

/// An event log that discards events if there is no file. A write error does not stop the run.
#[derive(Debug, Default)]
pub struct EventLog(Option<(PathBuf, io::Result<BufWriter<File>>)>);

impl EventLog {
    pub fn create(path: Option<&Path>) -> Outcome<Self> {
        let Some(path) = path else {
            return Ok(Self(None));
        };
        let file = File::create(path).while_doing(format!("write {}", path.display()))?;
        Ok(Self(Some((path.to_owned(), Ok(BufWriter::new(file))))))
    }

    pub(crate) const fn is_wanted(&self) -> bool {
        self.0.is_some()
    }

    pub fn write(&mut self, event: &Event) {
        let Some((path, state)) = &mut self.0 else {
            return;
        };
        if let Ok(file) = state
            && let Err(error) = write_line(file, event)
        {
            note(&format!("hark: cannot write {}: {error}", path.display()));
            *state = Err(error);
        }
    }

    /// Flushes the log. Fails if any event could not be written.
    pub fn finish(self) -> Outcome {
        let Some((path, file)) = self.0 else {
            return Ok(());
        };
        let flushed = file.and_then(|mut file| file.flush());
        flushed.while_doing(format!("write {}", path.display()))
    }
}

/// Writes one event as a line of JSON. Frequent per-message events are buffered, and all others are flushed
/// immediately.
fn write_line(file: &mut BufWriter<File>, event: &Event) -> io::Result<()> {
    serde_json::to_writer(&mut *file, event)?;
    file.write_all(b"\n")?;
    match event {
        Event::Acknowledged(_) | Event::Received(_) | Event::Strange(_) => Ok(()),
        _ => file.flush(),
    }
}
