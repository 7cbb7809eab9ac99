//! The result of a step on one machine.

use terminal::exit::{Exit, Failure, Outcome};

use crate::file::{Host, names};
use crate::ssh::OutputStream;

/// A pseudo exit code for a step that never started.
pub(crate) const UNREACHABLE: i32 = -1;
/// Limit for the collected standard output, and for the standard error, of one host.
const KEPT_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub(crate) struct StepResult<'a> {
    pub host: &'a Host,
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl<'a> StepResult<'a> {
    pub(crate) const fn new(host: &'a Host) -> Self {
        Self {
            host,
            code: UNREACHABLE,
            out: String::new(),
            err: String::new(),
        }
    }

    pub(crate) fn append(&mut self, stream: OutputStream, line: &[u8]) {
        let text = match stream {
            OutputStream::Out => &mut self.out,
            OutputStream::Err => &mut self.err,
        };
        if text.len() < KEPT_BYTES_MAX {
            text.push_str(&String::from_utf8_lossy(line));
        }
    }

    pub(crate) const fn is_ok(&self) -> bool {
        self.code == 0
    }

    /// Returns the line that the step printed, or why it failed.
    pub(crate) fn summary(&self) -> String {
        let why = Vec::from_iter(self.err.split_whitespace()).join(" ");
        match self.code {
            0 => self.out.trim_end().to_owned(),
            UNREACHABLE if why.contains("Host key verification failed") => format!(
                "unreachable: {why} For new machines, add -o StrictHostKeyChecking=accept-new; \
                 for a new jump host, set that in ~/.ssh/config"
            ),
            UNREACHABLE if why.is_empty() => "unreachable: its login runs no commands".to_owned(),
            UNREACHABLE => format!("unreachable: {why}"),
            code if why.is_empty() => format!("failed with exit code {code}"),
            _ => format!("failed: {why}"),
        }
    }
}

pub(crate) fn check_results(results: &[StepResult<'_>]) -> Outcome {
    let failed = || results.iter().filter(|result| !result.is_ok());
    let exit = if failed().next().is_none() {
        return Ok(());
    } else if failed().all(|result| result.code == UNREACHABLE) {
        Exit::Unreachable
    } else {
        Exit::Failed
    };
    let hosts = names(failed().map(|result| result.host));
    Err(Failure::new(exit, format!("failed on {hosts}")))
}
