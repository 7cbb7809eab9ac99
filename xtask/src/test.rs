//! `cargo xtask test`: builds and runs the tests, and prints their totals.

mod config;
mod filter;
mod nextest;
mod options;
mod programs;
mod queue;
mod runner;
mod stall;
mod timings;
mod totals;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};

use self::config::Config;
use self::options::Options;
use self::runner::Runner;
use self::stall::Stalls;
pub(crate) use self::timings::Timings;
use self::totals::Totals;
use crate::processes::processor_time;
use crate::supervisor::Supervisor;
use crate::{cargo_command, say};

/// Names the file to which `test_support::skip` appends a line for each skipped test.
const SKIP_LOG: &str = "TEST_SKIP_LOG";
/// Makes the tests use many seeds and full sizes.
const THOROUGH: &str = "HARK_TEST_THOROUGH";

/// An environment variable of the tests, and its value.
type Variable<'a> = (&'a str, &'a OsStr);

pub(crate) fn run(root: &Path, args: &[String]) -> Result<()> {
    let options = Options::parse(args)?;
    let programs = programs::build(root, &options)?;
    if options.build_only {
        return Ok(());
    }
    let scratch = tempfile::tempdir()?;
    let skip_log = scratch.path().join("skipped");
    let mut variables = vec![(SKIP_LOG, skip_log.as_os_str())];
    if options.thorough {
        variables.push((THOROUGH, OsStr::new("1")));
    }
    let started = Instant::now();
    let used_by_build = processor_time();

    let supervisor = Supervisor::new()?;
    // Stalls need our own runner, which stands still together with the tests.
    let (mut totals, timings) = if options.stall_seed.is_none() && nextest::is_installed() {
        nextest::run(&supervisor, root, &options, &variables)?
    } else {
        let config = Config::read(root)?;
        let tests = programs::list(&programs, &options.filters)?;
        let stalls = options.stall_seed.map(Stalls::new);
        Runner::new(&supervisor, &config, &variables).run(tests, stalls)?
    };
    timings.save()?;
    if !options.doc_filters().is_empty() {
        let output = scratch.path().join("doc-tests");
        totals.add(run_doc_tests(&supervisor, root, &options, &output)?);
    }
    drop(supervisor);

    let skipped = fs::read_to_string(skip_log).unwrap_or_default();
    let used = processor_time().saturating_sub(used_by_build);
    say(&totals.report(&skipped, started.elapsed(), used));
    let again = options
        .stall_seed
        .map(|seed| format!(" with --stall --seed {seed}"));
    ensure!(totals.failed == 0, "failed{}", again.unwrap_or_default());
    ensure!(totals.passed > 0, "no test matches");
    Ok(())
}

fn run_doc_tests(
    supervisor: &Supervisor,
    root: &Path,
    options: &Options,
    output: &Path,
) -> Result<Totals> {
    say("Running doc tests");
    let file = File::create(output)?;
    let mut cargo = cargo_command();
    // With `--doc`, rustdoc would also compile each library that has `doctest = false`.
    cargo.args(["test", "--quiet", "--no-fail-fast"]);
    cargo
        .args(&options.packages)
        .arg("--")
        .args(options.doc_filters());
    let succeeded = supervisor.run(cargo.current_dir(root).stdout(file))?;
    let printed = fs::read_to_string(output)?;
    if !succeeded {
        say(&printed);
    }
    let results = printed.lines().filter(|it| it.starts_with("test result:"));
    Ok(Totals::parse(&String::from_iter(results), succeeded))
}
