//! Development tasks: `cargo xtask TASK`.

mod ci;
mod containers;
mod kafka;
mod metadata;
mod mutants;
mod processes;
mod supervisor;
mod test;
mod tidy;
mod weight;

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context, Result, bail, ensure};

const HELP: &str = "\
cargo xtask TASK

  test [FILTER…]  run the tests whose names contain a filter, or all
    -p CRATE, --lib, --test NAME, --bin NAME
                  only these test programs
    --thorough    with many seeds and full sizes
    --no-run      only build them
    --stall [--seed N]
                  stop and continue the tests' processes at seeded moments
  containers      run the tests that need Docker; as root, it starts an engine if none runs
  ci              check formatting, tidy and lints, also of bench/ and fuzz/
  tidy            check the layers, links between docs, file sizes and forgotten files
  weight          print the code that a release build must optimise, and the slowest tests of the last run
    --check       fail if the code exceeds its budget
    --update      rewrite the budget
    --release     print the code of a release build instead
  mutants [NAME…] plant bugs in a copy of the code; the simulator must find each
  kafka [ARGS…]   run the slow tests with Kafka clients; see tests/kafka/README.md
  sim ARGS…       run the simulator; a failure prints the command that replays it
";

fn main() -> ExitCode {
    let mut args = std::env::args().skip(1);
    let task = args.next().unwrap_or_default();
    let rest: Vec<String> = args.collect();
    match run(&task, &rest) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            say(&format!("xtask {task}: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn run(task: &str, rest: &[String]) -> Result<()> {
    let root = &root();
    match task {
        "test" => test::run(root, rest),
        "containers" => containers::run(root, rest),
        "ci" => ci::run(root),
        "kafka" => kafka::run(root, rest),
        "mutants" => mutants::run(root, rest),
        "tidy" => tidy::run(root),
        "weight" => weight::run(root, rest),
        "sim" => cargo(root, &["run", "--quiet", "--package", "sim", "--"], rest),
        _ => bail!("no such task\n\n{HELP}"),
    }
}

fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().unwrap_or(here).to_owned()
}

/// Runs cargo in `root`, and returns an error if it fails.
fn cargo(root: &Path, args: &[&str], more: &[String]) -> Result<()> {
    let status = cargo_command()
        .args(args)
        .args(more)
        .current_dir(root)
        .status()
        .context("start cargo")?;
    ensure!(status.success(), "cargo {} failed", args.join(" "));
    Ok(())
}

/// Returns a cargo command without the package variables that `cargo xtask` inherits. Build scripts that read them
/// would run again.
fn cargo_command() -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    for (name, _) in std::env::vars_os() {
        let text = name.to_str().unwrap_or_default();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    cargo
}

/// Prints a line to stderr.
#[expect(clippy::print_stderr, reason = "this is a command-line tool")]
fn say(line: &str) {
    eprintln!("{line}");
}
