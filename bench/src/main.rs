//! Compares Hark with Apache Kafka, NATS JetStream, RabbitMQ and Mosquitto. Each system is started on this machine, on free
//! loopback ports and with empty data directories, and gets the same workloads. The result is Markdown on standard output.
//!
//! Publishers and servers share the CPU, so each row also shows the CPU time per message of the servers and of the
//! client. Every run ends by counting the stored messages, the processed jobs or the deliveries.

mod beside;
mod builds;
mod clock;
mod disk;
mod disk_limit;
mod fan_out;
mod figure;
mod hark;
mod kafka;
mod launcher;
mod load;
mod machine;
mod measure;
mod message;
mod meter;
mod mqtt;
mod nats;
mod pipelined;
mod plan;
mod process;
mod programs;
mod queue;
mod rabbitmq;
mod readers;
mod reassembly;
mod report;
mod run;
mod system;

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Parser;
use hark_beside::in_turn;
use tokio::signal::unix::{SignalKind, signal};

use crate::builds::Build;
use crate::disk_limit::DiskLimit;
use crate::figure::Figures;
use crate::launcher::Launcher;
use crate::plan::Plan;
use crate::programs::Programs;
use crate::report::{Report, chart, note, table};
use crate::run::{Kind, Load, Peer, Run};

/// Also replaces `malloc` for librdkafka, which allocates for every message and takes that time from the servers.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Compare Hark with Apache Kafka, NATS JetStream, RabbitMQ and Mosquitto on this machine.
#[derive(Debug, Parser)]
#[command(args_override_self = true)]
struct Args {
    #[command(flatten)]
    programs: Programs,
    /// Directory on the disk to measure; temporary directories are created in it.
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// Draw the ratios as an SVG chart.
    #[arg(long, value_name = "FILE")]
    chart: Option<PathBuf>,
    #[command(flatten)]
    plan: Plan,
}

fn main() -> Result<()> {
    let args = Args::parse();
    let runtime = tokio::runtime::Runtime::new().context("start the runtime")?;
    let done = runtime.block_on(compare_until_signal(&args));
    // After a signal, a Kafka client may still be waiting for the killed servers.
    runtime.shutdown_background();
    done
}

async fn compare_until_signal(args: &Args) -> Result<()> {
    let mut terminated = signal(SignalKind::terminate()).context("watch for signals")?;
    // Handle signals here, so that dropping the future kills the servers.
    tokio::select! {
        done = compare(args) => done,
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
        _ = terminated.recv() => bail!("terminated"),
    }
}

async fn compare(args: &Args) -> Result<()> {
    let programs = &args.programs;
    let dir = &args.dir;
    let plan = &args.plan;
    let runs = plan.runs(&programs.peers());
    ensure!(
        !runs.is_empty(),
        "nothing to measure: pass --kafka, --nats, --rabbitmq, --mosquitto or --systems, and loads that these support"
    );
    for run in &runs {
        programs.of(run)?;
    }
    note(&format!("runs in each round: {}", runs.len()));
    let mut machine = machine::describe(dir)?;
    if runs.iter().any(|run| run.kind == Kind::RabbitMq) {
        let version = rabbitmq::version(&programs.path(Kind::RabbitMq)?)?;
        machine += &format!("RabbitMQ has version {version}.\n");
    }
    if runs.iter().any(|run| run.kind == Kind::Mosquitto) {
        machine += &format!(
            "Mosquitto has version {}.\n",
            mqtt::mosquitto_version(programs)?
        );
    }

    let mut report = Report::default();
    if runs.iter().any(|run| run.load.is_bulk()) {
        let limit = DiskLimit::measure(dir)?;
        report.disk_limit = Some(limit.bytes_per_second());
        machine += &format!("\n{limit}");
    }

    let (kafka, others): (Vec<Run>, Vec<Run>) = runs
        .iter()
        .partition(|run| run.kind.belongs_to(Peer::Kafka) && run.load != Load::Readers);
    kafka::compare(plan, &kafka, programs, dir, &mut report).await;
    compare_in_rounds(args, others, &mut report).await;

    let rounds = plan.rounds;
    let seconds = plan.length.as_secs_f64();
    let builds = [&plan.against[..], &[Build::Main]].concat();
    let tables = table::markdown(&report) + &report::builds::markdown(&report, &builds);
    let text = format!("{machine}\n**Rounds**: {rounds} of {seconds} s.\n{tables}");
    std::io::stdout()
        .write_all(text.as_bytes())
        .context("print the result")?;
    if let Some(file) = &args.chart {
        std::fs::write(file, chart::svg(&report))
            .with_context(|| format!("write {}", file.display()))?;
    }
    let failures = report.failures.len();
    ensure!(failures == 0, "failed runs: {failures}");
    Ok(())
}

/// Measures each run on an empty system. All runs get one round before any gets the next.
async fn compare_in_rounds(args: &Args, mut runs: Vec<Run>, report: &mut Report) {
    let plan = &args.plan;
    // The runs of RabbitMQ share their servers. They come first, next to the loads that they are compared with.
    runs.sort_by_key(|run| (run.nodes, run.kind != Kind::RabbitMq));

    let mut backlogs = BTreeMap::new();
    for round in 0..plan.rounds_max() {
        for group in runs.chunk_by(Launcher::can_share) {
            let mut launcher = Launcher::new(&args.programs, &args.dir);
            let pairs = group.chunk_by(Run::is_paired_with);
            for run in pairs.flat_map(|builds| in_turn(round, builds)) {
                if !report.needs_round(run, round, plan.rounds) {
                    continue;
                }
                let outcome = measure_round(args, run, &mut launcher, &mut backlogs).await;
                if outcome.is_err() {
                    launcher.stop();
                }
                report.add(run, outcome);
            }
        }
    }
}

/// Measures one round of a run. `backlogs` keeps the size of each queue's backlog between the rounds.
async fn measure_round(
    args: &Args,
    run: &Run,
    launcher: &mut Launcher<'_>,
    backlogs: &mut BTreeMap<Run, u64>,
) -> Result<Figures> {
    let programs = &args.programs;
    let dir = &args.dir;
    let plan = &args.plan;
    match run.load {
        Load::FanOut => fan_out::run(run, launcher, plan.length).await,
        Load::Readers if run.kind.belongs_to(Peer::Kafka) => {
            kafka::readers::run(run, programs, dir, plan).await
        }
        Load::Readers => readers::run(run, launcher).await,
        load if load.is_mqtt() => mqtt::run(run, programs, dir, plan.length).await,
        load if load.is_queue() => {
            let backlog = backlogs.entry(*run).or_insert(queue::FIRST_BACKLOG);
            queue::run(run, launcher, plan.length, backlog).await
        }
        _ => measure::run(run, launcher, plan.length).await,
    }
}
