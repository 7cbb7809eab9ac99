//! Benchmarks single-message publish latency on one connection, optionally with background load.

mod delivery;
mod disk;
mod neighbour;
mod publisher;
mod schedule;

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use clap::Args;
use harness::Cluster;
use serve::EngineArg;
use terminal::exit::Outcome;
use terminal::output::note;
use terminal::units::{Size, Span};
use tokio::time::Instant;
use traffic::histogram::LatencyHistogram;
use user_input::mode::ModeArg;

use self::delivery::Reader;
use self::disk::DiskProbe;
use self::neighbour::BackgroundLoad;
use self::publisher::{Publisher, lateness};
use super::machine::FsyncSampler;
use super::replicas::wait_in_sync;
use super::report::{MAX, P50, P99, P999, Report};
use super::scratch::ScratchDirectory;
use super::{Session, at_least_one, nodes};

/// Extra, unmeasured messages that warm up caches, as a percentage of `--count`.
const WARM_UP_PERCENT: u32 = 10;
/// Default interval between messages with `--beside`.
const EVERY_BESIDE: Duration = Duration::from_millis(5);
/// A client that achieves less than this fraction of its target rate triggers a warning.
const RATE_MIN: f64 = 0.95;
const TOPIC: &str = "latency";
const OTHER_TOPIC: &str = "beside";

#[derive(Debug, Clone, Args)]
pub(super) struct LatencyArgs {
    /// Number of 1 KB messages.
    #[arg(
        long,
        env = "HARK_BENCH_LATENCY_COUNT",
        value_name = "N",
        default_value_t = 10_000,
        value_parser = at_least_one::<u32>()
    )]
    count: u32,
    /// Time between two messages [default: none, or 5ms with --beside]. A message that is due while
    /// an earlier one waits is timed from when it was due.
    #[arg(long, env = "HARK_BENCH_LATENCY_EVERY", value_name = "DURATION")]
    every: Option<Span>,
    /// Background load in bytes per second, such as 20MB, published to another topic.
    #[arg(
        long,
        env = "HARK_BENCH_LATENCY_BESIDE",
        value_name = "SIZE",
        default_value = "0"
    )]
    beside: Size,
    /// Number of nodes, all on this machine. Up to three of them keep a copy of each message.
    #[arg(
        long,
        env = "HARK_BENCH_LATENCY_NODES",
        value_name = "N",
        default_value_t = 1,
        value_parser = clap::value_parser!(u16).range(1..=64)
    )]
    nodes: u16,
    /// Mode of the topics.
    #[arg(
        long,
        env = "HARK_BENCH_LATENCY_MODE",
        value_name = "MODE",
        default_value = "leader"
    )]
    mode: ModeArg,
    /// Storage engine of the nodes.
    #[arg(
        long,
        env = "HARK_BENCH_LATENCY_STORE",
        value_name = "ENGINE",
        default_value = "log"
    )]
    store: EngineArg,
    /// Also measure the latency from publish to delivery.
    #[arg(long, env = "HARK_BENCH_LATENCY_DELIVERY", value_parser = clap::builder::BoolishValueParser::new())]
    delivery: bool,
}

pub(super) async fn run(session: &mut Session, args: &LatencyArgs) -> Outcome {
    let scratch = ScratchDirectory::new(&session.dir)?;
    let cluster = start(scratch.path(), args).await?;
    let address = create_topic(&cluster, TOPIC, args.mode).await?;
    let mut publisher = Publisher::connect(address, TOPIC, args.every()).await?;
    let writes = FsyncSampler::new(&session.dir)?;
    let mut neighbour = None;
    if args.beside.0 > 0 {
        let address = create_topic(&cluster, OTHER_TOPIC, args.mode).await?;
        neighbour = Some(BackgroundLoad::start(address, OTHER_TOPIC, args.beside.0).await?);
    }
    publisher
        .publish(args.count.div_ceil(100 / WARM_UP_PERCENT))
        .await?;
    let mut reader = None;
    if args.delivery {
        reader = Some(Reader::start(address, TOPIC, args.count).await?);
    }

    let disk = DiskProbe::start(writes);
    if let Some(neighbour) = &mut neighbour {
        neighbour.begin();
    }
    let began = Instant::now();
    let (published, times) = publisher.publish(args.count).await?;
    if let Some(warning) = lateness(args.every(), began.elapsed() / args.count) {
        note(&warning);
    }
    let syncs = disk.stop()?;
    if let Some(neighbour) = neighbour {
        report_rate(&mut session.report, neighbour.stop().await?, args.beside);
    }
    report_latencies(&mut session.report, "publish over HTTP", &times, &syncs);
    if let Some(reader) = reader {
        let times = reader.times(&published).await?;
        report_latencies(&mut session.report, "publish to delivery", &times, &syncs);
    }
    Ok(())
}

impl LatencyArgs {
    fn every(&self) -> Duration {
        match self.every {
            Some(every) => every.0,
            None if self.beside.0 > 0 => EVERY_BESIDE,
            None => Duration::ZERO,
        }
    }
}

async fn start(dir: &Path, args: &LatencyArgs) -> Outcome<Cluster> {
    let store = format!("--store={}", args.store.engine().name());
    let mut cluster = nodes::cluster(dir, args.nodes)?;
    for node in &mut cluster.nodes {
        node.options([&store]);
    }
    cluster.up().await?;
    Ok(cluster)
}

/// Creates a topic and returns the address to publish to: its leader, or any node for a gossip topic.
async fn create_topic(cluster: &Cluster, name: &str, mode: ModeArg) -> Outcome<SocketAddr> {
    let node = cluster.any()?;
    if mode == ModeArg::Gossip {
        let target = format!("/admin/topics?name={name}&mode=gossip");
        node.post(&target, None).await?;
        return Ok(node.http);
    }
    nodes::create_topic(node, name, 1).await?;
    let partitions = wait_in_sync(node, name, cluster.nodes.len()).await?;
    let leader = partitions.first().map_or(0, |partition| partition.leader);
    Ok(cluster.nth(leader)?.http)
}

fn report_rate(report: &mut Report, rate: f64, wanted: Size) {
    let share = rate / wanted.0 as f64;
    let mut beside = format!("{:.0} % of {}", 100.0 * share, super::rate(wanted.0 as f64));
    if share < RATE_MIN {
        note(&format!(
            "warning: the other client reached only {beside}: the latencies are those of a smaller load"
        ));
        beside += ": NOT REACHED";
    }
    report.rate("another client, to another topic", rate, &beside);
}

fn report_latencies(
    report: &mut Report,
    what: &str,
    times: &LatencyHistogram,
    syncs: &LatencyHistogram,
) {
    for (quantile, name) in [P50, P99, P999, MAX] {
        let time = times.quantile_ms(quantile);
        let sync = syncs.quantile_ms(quantile);
        let beside = format!(
            "{:.2} x a concurrent 4 KiB sync ({sync:.3} ms)",
            time / sync
        );
        report.millis(&format!("{what}, {name}"), time, &beside);
    }
}
