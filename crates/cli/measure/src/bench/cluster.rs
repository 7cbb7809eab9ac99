//! Benchmarks local clusters: startup, topic creation, failure detection, elections and idle cost.

mod usage;

use std::time::Instant;

use clap::Args;
use harness::Cluster;
use http_api::ClusterAnswer;
use terminal::exit::{FailureContext as _, Outcome};
use terminal::units::Span;
use tokio::task::JoinSet;
use traffic::bench::connection::{Connection, request};
use traffic::histogram::LatencyHistogram;
use traffic::progress::count_bar;

use self::usage::ResourceUsage;
use super::report::{MAX, P50};
use super::scratch::ScratchDirectory;
use super::{Session, at_least_one, nodes};

const AT_ONCE: u32 = 16;
/// The smallest cluster that tolerates one failure.
const NODES_TO_KILL_ONE: u16 = 3;

#[derive(Debug, Clone, Args)]
pub(super) struct ClusterArgs {
    /// Cluster sizes; each is measured separately.
    #[arg(
        long,
        env = "HARK_BENCH_CLUSTER_NODES",
        value_name = "N,…",
        value_delimiter = ',',
        default_values_t = [3, 5, 9],
        value_parser = clap::value_parser!(u16).range(1..=64)
    )]
    nodes: Vec<u16>,
    /// Number of topics to create, first sequentially and then 16 at a time.
    #[arg(
        long,
        env = "HARK_BENCH_CLUSTER_TOPICS",
        value_name = "N",
        default_value_t = 1000,
        value_parser = at_least_one::<u32>()
    )]
    topics: u32,
    /// Number of startup and failure rounds for each cluster.
    #[arg(
        long,
        env = "HARK_BENCH_CLUSTER_ROUNDS",
        value_name = "N",
        default_value_t = 5,
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    rounds: u32,
    /// Duration of the idle measurement.
    #[arg(
        long,
        env = "HARK_BENCH_CLUSTER_IDLE",
        value_name = "DURATION",
        default_value = "30s"
    )]
    idle: Span,
}

pub(super) async fn run(session: &mut Session, args: &ClusterArgs) -> Outcome {
    for count in &args.nodes {
        for _ in 1..args.rounds {
            let scratch = ScratchDirectory::new(&session.dir)?;
            form(session, &scratch, *count).await?;
        }
        let scratch = ScratchDirectory::new(&session.dir)?;
        let mut cluster = form(session, &scratch, *count).await?;
        idle(session, args, &cluster).await?;
        topics(session, args, &cluster).await?;
        if *count >= NODES_TO_KILL_ONE {
            failures(session, args, &mut cluster).await?;
        }
    }
    Ok(())
}

async fn form(session: &mut Session, scratch: &ScratchDirectory, count: u16) -> Outcome<Cluster> {
    let started = Instant::now();
    let mut cluster = nodes::cluster(scratch.path(), count)?;
    cluster.start()?;
    cluster.agreed().await?;
    nodes::create_topic(cluster.any()?, "first", 1).await?;
    let name = format!("{count} nodes: from their start to a topic");
    session.report.millis(&name, millis(started), "");
    Ok(cluster)
}

async fn idle(session: &mut Session, args: &ClusterArgs, cluster: &Cluster) -> Outcome {
    cluster.formed().await?;
    let before = ResourceUsage::of(cluster)?;
    tokio::time::sleep(args.idle.0).await;
    let used = ResourceUsage::of(cluster)?.since(&before);
    let count = cluster.nodes.len() as f64;
    let seconds = args.idle.0.as_secs_f64();
    let name = format!("{count} nodes idle: processor time of each in a second");
    let each = used.processor.as_secs_f64() * 1000.0 / count / seconds;
    let beside = "user and system, as the kernel counts";
    session.report.millis(&name, each, beside);
    if let Some(bytes) = used.loopback_bytes {
        let name = format!("{count} nodes idle: sent by each");
        let each = bytes as f64 / count / seconds;
        let beside = "everything on the loopback interface, with all headers";
        session.report.rate(&name, each, beside);
    }
    let name = format!("{count} nodes idle: memory of each");
    session.report.bytes(&name, used.memory as f64 / count, "");
    Ok(())
}

/// Measures the creation of single-partition topics: sequentially through a node other than the controller, then
/// concurrently through all nodes.
async fn topics(session: &mut Session, args: &ClusterArgs, cluster: &Cluster) -> Outcome {
    let count = cluster.nodes.len();
    let asked = cluster.nth(cluster.agreed().await? + 1)?.http;
    let started = Instant::now();
    create_topics(vec![asked], "one", args.topics).await?;
    let name = format!("{count} nodes: {} topics, one after the other", args.topics);
    let beside = "asked of a node that is not the controller";
    session.report.millis(&name, millis(started), beside);

    let everyone: Vec<_> = (0..AT_ONCE)
        .map(|n| Ok(cluster.nth(n as usize)?.http))
        .collect::<Outcome<_>>()?;
    let started = Instant::now();
    create_topics(everyone, "many", args.topics).await?;
    let name = format!("{count} nodes: {} topics, {AT_ONCE} at a time", args.topics);
    let beside = "asked of all nodes";
    session.report.millis(&name, millis(started), beside);
    Ok(())
}

/// Creates `count` topics over one connection to each address.
pub(super) async fn create_topics(
    addresses: Vec<std::net::SocketAddr>,
    prefix: &str,
    count: u32,
) -> Outcome {
    let bar = count_bar("topics", u64::from(count));
    let lanes = u32::try_from(addresses.len()).unwrap_or(u32::MAX);
    let mut makers = JoinSet::new();
    for (lane, address) in (0..lanes).zip(addresses) {
        let bar = bar.clone();
        let prefix = prefix.to_owned();
        makers.spawn(async move {
            let mut connection = Connection::open(address).await?;
            for n in (lane..count).step_by(lanes as usize) {
                let target = format!("/admin/topics?name={prefix}-{n}&partitions=1");
                let make = request("POST", &target, "application/json", b"");
                connection.exchange(&make).await?;
                bar.inc(1);
            }
            Outcome::Ok(())
        });
    }
    while let Some(made) = makers.join_next().await {
        made.while_doing("create topics")??;
    }
    bar.finish_and_clear();
    Ok(())
}

/// Measures failure detection and controller failover. Each round kills a follower, then the controller.
async fn failures(session: &mut Session, args: &ClusterArgs, cluster: &mut Cluster) -> Outcome {
    let count = cluster.nodes.len();
    let [mut noticed, mut elected, mut decided] = <[LatencyHistogram; 3]>::default();
    for round in 0..args.rounds {
        let controller = cluster.agreed().await?;
        let victim = (controller + 1) % count;
        let killed = Instant::now();
        cluster.node(victim).kill();
        let is_down = |view: &ClusterAnswer| {
            let mut those = view.nodes.iter().filter(|it| usize::from(it.id) == victim);
            those.all(|node| node.liveness == "down")
        };
        cluster.all_see("the death of a node", is_down).await?;
        noticed.note(killed.elapsed());
        cluster.node(victim).up().await?;
        cluster.agreed().await?;

        let controller = cluster.agreed().await?;
        let killed = Instant::now();
        cluster.node(controller).kill();
        let is_other = |id| usize::from(id) != controller;
        let has_other = |view: &ClusterAnswer| view.controller.is_some_and(is_other);
        cluster.all_see("another controller", has_other).await?;
        elected.note(killed.elapsed());
        let topic = format!("after-{round}");
        nodes::create_topic(cluster.any()?, &topic, 1).await?;
        decided.note(killed.elapsed());
        cluster.node(controller).up().await?;
        cluster.agreed().await?;
    }
    let rows = [
        ("a killed node is seen down by all", &noticed),
        ("all have another controller after a kill", &elected),
        ("a topic is made after that kill", &decided),
    ];
    let report = &mut session.report;
    let beside = format!("of {}", args.rounds);
    for (what, times) in rows {
        let name = format!("{count} nodes: {what}");
        report.quantiles(&name, times, &[P50, MAX], &beside);
    }
    Ok(())
}

pub(super) fn millis(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1000.0
}
