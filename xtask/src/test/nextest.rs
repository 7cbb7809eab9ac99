//! Runs the tests with cargo-nextest.

use std::io::{self, BufRead as _, BufReader, IsTerminal as _, PipeReader, Write as _};
use std::path::Path;
use std::thread;

use anyhow::{Result, anyhow};

use super::Variable;
use super::options::Options;
use super::timings::Timings;
use super::totals::Totals;
use crate::cargo_command;
use crate::supervisor::Supervisor;

pub(super) fn is_installed() -> bool {
    let version = cargo_command().args(["nextest", "--version"]).output();
    version.is_ok_and(|it| it.status.success())
}

pub(super) fn run(
    supervisor: &Supervisor,
    root: &Path,
    options: &Options,
    variables: &[Variable<'_>],
) -> Result<(Totals, Timings)> {
    let (reader, writer) = io::pipe()?;
    let mut nextest = cargo_command();
    // The filters may match only doc tests.
    nextest.args(["nextest", "run", "--no-tests=pass", "--cargo-quiet"]);
    nextest.args(&options.packages).args(&options.targets);
    nextest
        .args(&options.filters)
        .envs(variables.iter().copied());
    if io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none() {
        nextest.arg("--color=always");
    }
    let output = thread::spawn(move || forward(reader));
    let succeeded = supervisor.run(nextest.current_dir(root).stderr(writer))?;
    // Closes our end of the pipe.
    drop(nextest);
    let (summary, timings) = output.join().map_err(|_| anyhow!("a thread panicked"))??;
    Ok((Totals::parse(&summary, succeeded), timings))
}

/// Copies nextest's output to ours, and returns its summary line without colours, and the times of the tests.
fn forward(output: PipeReader) -> Result<(String, Timings)> {
    let colour = regex_lite::Regex::new("\x1b\\[[0-9;]*m")?;
    let mut summary = String::new();
    let mut timings = Timings::default();
    for line in BufReader::new(output).split(b'\n') {
        let line = String::from_utf8_lossy(&line?).into_owned() + "\n";
        io::stderr().write_all(line.as_bytes())?;
        let plain = colour.replace_all(&line, "");
        timings.record(&plain);
        if plain.trim_start().starts_with("Summary [") {
            summary = plain.into_owned();
        }
    }
    Ok((summary, timings))
}
