//! `hark bench`: benchmarks Hark against this machine's hardware limits.
//!
//! Every run first measures disk and memory speed as a baseline for its results. Data goes into a temporary directory
//! that is removed at the end.

mod cluster;
mod consume;
mod failover;
mod grow;
mod http;
mod idle;
mod latency;
mod local;
mod machine;
mod nodes;
mod partitions;
mod produce;
mod replicas;
mod report;
mod scratch;
mod start;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use clap::{Args, Subcommand};
use hark_client::url::ServerUrl;
use terminal::context::{SERVER_DEFAULT, SERVER_DEFAULT_WITH_TLS};
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::{Out, note};
use terminal::stop::StopSignal;
use terminal::units::{Size, Span};
use user_input::settings::Settings;

use self::machine::HardwareLimits;
use self::report::Report;
use self::scratch::ScratchDirectory;

#[derive(Debug, Args)]
pub struct BenchArgs {
    /// Directory on the disk to measure; the data is deleted at the end.
    #[arg(
        long,
        global = true,
        env = "HARK_BENCH_DIR",
        value_name = "DIR",
        default_value = "."
    )]
    dir: PathBuf,
    /// Write the results to this file too, as JSON.
    #[arg(long, global = true, env = "HARK_BENCH_JSON", value_name = "FILE")]
    json: Option<PathBuf>,
    /// Duration of each baseline measurement of the machine.
    #[arg(
        long,
        global = true,
        env = "HARK_BENCH_LIMITS_FOR",
        value_name = "DURATION",
        default_value = "2s",
        value_parser = nonzero_duration
    )]
    limits_for: Span,
    #[command(subcommand)]
    what: Benchmark,
}

#[derive(Debug, Subcommand)]
enum Benchmark {
    /// Measure only the baseline: synced writes of 1 MiB and 4 KiB, and a memory copy.
    Disk,
    /// Produce in process: 1 KB records in 64 KB batches, many in flight, each synced before its
    /// acknowledgement.
    Produce(produce::ProduceArgs),
    /// Publish NDJSON over HTTP, to a new node or to the topic `http` of --server.
    Http(http::HttpArgs),
    /// Read flushed records and the tail of the log, in process.
    Consume(consume::ConsumeArgs),
    /// Publish single messages over one HTTP connection, each on disk before the next.
    Latency(latency::LatencyArgs),
    /// Write small batches evenly to 1 and to 1,000 partitions.
    Partitions(partitions::PartitionsArgs),
    /// Hold idle long polls on one node, and wake them all with one publish.
    Idle(idle::IdleArgs),
    /// Start a node on a large log, after a clean stop and after a kill.
    Start(start::StartArgs),
    /// Start local clusters and measure startup, topic creation, failure detection and idle cost.
    Cluster(cluster::ClusterArgs),
    /// Publish while the leader of a partition is killed, paused or stopped.
    Failover(failover::FailoverArgs),
    /// Publish to a node with many topics while other nodes join it.
    Grow(grow::GrowArgs),
    /// All measurements, with their default sizes.
    All,
}

#[derive(Debug)]
struct Session {
    dir: PathBuf,
    limits: HardwareLimits,
    report: Report,
    /// The `--server` argument, for benchmarks that can target an existing server.
    server: Option<ServerUrl>,
}

pub fn run(args: BenchArgs, settings: &Settings) -> Outcome {
    if cfg!(debug_assertions) {
        note("warning: this is a debug build; its numbers mean nothing (use --release)");
    }
    let server = target(&args.what, settings)?;
    if let Some(path) = &args.json {
        check_parent_exists(path)?;
    }

    // Declared before the runtime, so that the directory is dropped after the runtime, when no task can write to it any
    // more.
    let scratch = ScratchDirectory::outer(&args.dir)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .while_doing("start the runtime")?;
    let report = runtime.block_on(async {
        // Handle signals here, so that dropping the benchmark kills its nodes and deletes their data.
        let mut stop = StopSignal::new()?;
        tokio::select! {
            report = measure(&args, scratch.path(), server) => report,
            _ = stop.next() => Err(Failure::interrupted()),
        }
    })?;

    Out::new(settings.format)?.show(&report, || report.table())?;
    if let Some(path) = &args.json {
        let json = serde_json::to_vec_pretty(&report).while_doing("write JSON")?;
        fs::write(path, json).while_doing(format_args!("write {}", path.display()))?;
    }
    Ok(())
}

/// Returns the server to measure, or `None` to measure this machine. Only `--server` on the command line counts, and
/// not a variable or the settings file, because a benchmark fills the server's disk.
fn target(what: &Benchmark, settings: &Settings) -> Outcome<Option<ServerUrl>> {
    let Some(server) = &settings.server_on_command_line else {
        if ![SERVER_DEFAULT, SERVER_DEFAULT_WITH_TLS].contains(&settings.server.exposed()) {
            note(&format!(
                "hark: warning: this measures this machine, not {} from HARK_SERVER or the settings file",
                settings.server
            ));
        }
        return Ok(None);
    };
    if matches!(what, Benchmark::All) {
        note(
            "hark: warning: only the benchmark `http` uses --server; the others measure this machine",
        );
    }
    http::plain_server(server).map(Some)
}

fn check_parent_exists(file: &Path) -> Outcome {
    match file.parent() {
        Some(parent) if parent != Path::new("") && !parent.is_dir() => Err(Failure::config(
            format!("--json {}: no such directory", file.display()),
        )),
        _ => Ok(()),
    }
}

async fn measure(args: &BenchArgs, dir: &Path, server: Option<ServerUrl>) -> Outcome<Report> {
    let limits = machine::measure(dir, args.limits_for.0).await?;
    let mut session = Session {
        dir: dir.to_owned(),
        report: Report::new(&limits),
        limits,
        server,
    };
    match &args.what {
        Benchmark::Disk => {}
        Benchmark::Produce(args) => produce::run(&mut session, args).await?,
        Benchmark::Http(args) => http::run(&mut session, args).await?,
        Benchmark::Consume(args) => consume::run(&mut session, args).await?,
        Benchmark::Latency(args) => latency::run(&mut session, args).await?,
        Benchmark::Partitions(args) => partitions::run(&mut session, args).await?,
        Benchmark::Idle(args) => idle::run(&mut session, args).await?,
        Benchmark::Start(args) => start::run(&mut session, args).await?,
        Benchmark::Cluster(args) => cluster::run(&mut session, args).await?,
        Benchmark::Failover(args) => failover::run(&mut session, args).await?,
        Benchmark::Grow(args) => grow::run(&mut session, args).await?,
        Benchmark::All => all(&mut session).await?,
    }
    Ok(session.report)
}

async fn all(session: &mut Session) -> Outcome {
    produce::run(session, &defaults()?).await?;
    consume::run(session, &defaults()?).await?;
    partitions::run(session, &defaults()?).await?;
    http::run(session, &defaults()?).await?;
    latency::run(session, &defaults()?).await?;
    idle::run(session, &defaults()?).await?;
    start::run(session, &defaults()?).await?;
    cluster::run(session, &defaults()?).await?;
    failover::run(session, &defaults()?).await?;
    grow::run(session, &defaults()?).await
}

fn defaults<A: Args>() -> Outcome<A> {
    let command = A::augment_args(clap::Command::new("defaults").no_binary_name(true));
    let matches = command.try_get_matches_from(std::iter::empty::<&str>());
    matches
        .and_then(|matches| A::from_arg_matches(&matches))
        .while_doing("read the defaults")
}

fn at_least_one<T: TryFrom<u64> + Clone + Send + Sync>() -> RangedU64ValueParser<T> {
    RangedU64ValueParser::new().range(1..)
}

fn nonzero_size(text: &str) -> Result<Size, String> {
    match text.parse()? {
        Size(0) => Err("there is nothing to measure in 0 bytes".to_owned()),
        size => Ok(size),
    }
}

fn nonzero_duration(text: &str) -> Result<Span, String> {
    match text.parse()? {
        Span(Duration::ZERO) => Err("nothing can be measured in no time".to_owned()),
        time => Ok(time),
    }
}

fn rate(bytes_per_second: f64) -> String {
    format!("{}/s", Size(bytes_per_second as u64))
}
