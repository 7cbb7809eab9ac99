//! The event log of one seed.

use std::fmt::{self, Write as _};

use crate::Violation;

/// One line for each event. Events are formatted only if the trace is enabled.
#[derive(Debug, Default)]
pub(crate) struct Trace(Option<String>);

impl Trace {
    pub(crate) const OFF: Self = Self(None);
    pub(crate) const ON: Self = Self(Some(String::new()));

    pub(crate) const fn is_on(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn note(&mut self, event: fmt::Arguments<'_>) {
        if let Some(text) = &mut self.0 {
            let _ = writeln!(text, "{event}");
        }
    }

    pub(crate) fn text(&self) -> &str {
        self.0.as_deref().unwrap_or_default()
    }

    /// Returns the events, followed by the result of the run.
    pub(crate) fn finish(mut self, result: &Result<impl fmt::Debug, Violation>) -> String {
        match result {
            Ok(report) => self.note(format_args!("{report:?}")),
            Err(violation) => self.note(format_args!("{violation}")),
        }
        self.0.unwrap_or_default()
    }
}
