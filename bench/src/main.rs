//! Compares Hark with NATS JetStream. Each system is started on this machine, on free loopback ports and with empty
//! data directories, and gets the same workloads. The result is Markdown on standard output.
//!
//! Publishers and servers share the CPU, so each row also shows the CPU time per message of the servers and of the
//! client. Every run ends by counting the stored messages, or the processed jobs.

mod beside;
mod clock;
mod hark;
mod load;
mod measure;
mod message;
mod nats;
mod plan;
mod process;
mod queue;
mod report;
mod system;

use std::io::Write as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};

use crate::plan::Plan;
use crate::report::Report;
use crate::system::Programs;

/// Compare Hark with NATS JetStream on this machine.
#[derive(Debug, Parser)]
struct Args {
    /// A release build of hark.
    #[arg(long, value_name = "FILE")]
    hark: PathBuf,
    /// The nats-server binary.
    #[arg(long, value_name = "FILE")]
    nats: PathBuf,
    /// Directory on the disk to measure; temporary directories are created in it.
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    #[command(flatten)]
    plan: Plan,
}

#[tokio::main]
async fn main() -> Result<()> {
    let args = Args::parse();
    let mut terminated = signal(SignalKind::terminate()).context("watch for signals")?;
    // Handle signals here, so that dropping the future kills the servers.
    tokio::select! {
        done = compare(&args) => done,
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
        _ = terminated.recv() => bail!("terminated"),
    }
}

async fn compare(args: &Args) -> Result<()> {
    let programs = Programs {
        hark: absolute(&args.hark)?,
        nats: absolute(&args.nats)?,
    };
    let runs = args.plan.runs();
    let mut report = Report::default();
    let mut backlogs = vec![queue::FIRST_BACKLOG; runs.len()];
    let length = args.plan.length();
    for round in 1..=args.plan.rounds {
        for ((n, run), backlog) in (1..).zip(&runs).zip(&mut backlogs) {
            let of = runs.len();
            note(&format!("round {round}, run {n} of {of}: {run}"));
            let sample = match run.load.is_queue() {
                true => queue::run(run, &programs, &args.dir, length, backlog).await,
                false => measure::run(run, &programs, &args.dir, length).await,
            };
            match sample {
                Ok(sample) => report.add(run, sample),
                Err(error) => {
                    note(&format!("failed: {error:#}"));
                    report.add_failure(run);
                }
            }
        }
    }
    let text = report.markdown();
    std::io::stdout()
        .write_all(text.as_bytes())
        .context("print the result")
}

/// Resolves a program to an absolute path.
fn absolute(program: &std::path::Path) -> Result<PathBuf> {
    program
        .canonicalize()
        .with_context(|| format!("find {}", program.display()))
}

/// Prints a progress message.
fn note(text: &str) {
    // Progress messages are optional, so ignore write errors.
    drop(writeln!(std::io::stderr(), "{text}"));
}
