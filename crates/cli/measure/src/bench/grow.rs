//! Benchmarks growing one node into a cluster, which replicates its existing topics.

use std::time::Instant;

use clap::Args;
use harness::Cluster;
use terminal::exit::Outcome;
use terminal::units::Size;
use traffic::bench::connection::{Connection, request};
use traffic::histogram::LatencyHistogram;
use traffic::progress::count_bar;

use super::cluster::{create_topics, millis};
use super::http::{PublishWorkload, publish};
use super::replicas::wait_in_sync;
use super::report::{MAX, P50, P99};
use super::scratch::ScratchDirectory;
use super::{Session, nodes, nonzero_size};

const CONNECTIONS: usize = 16;
const TOPICS: &str = "grow";

#[derive(Debug, Clone, Args)]
pub(super) struct GrowArgs {
    /// Final number of nodes.
    #[arg(
        long,
        env = "HARK_BENCH_GROW_NODES",
        value_name = "N",
        default_value_t = 3,
        value_parser = clap::value_parser!(u16).range(2..=64)
    )]
    nodes: u16,
    /// Number of topics on the first node.
    #[arg(
        long,
        env = "HARK_BENCH_GROW_TOPICS",
        value_name = "N",
        default_value_t = 1000,
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    topics: u32,
    /// Total size of the topics.
    #[arg(
        long,
        env = "HARK_BENCH_GROW_BYTES",
        value_name = "SIZE",
        default_value = "1GB",
        value_parser = nonzero_size
    )]
    bytes: Size,
}

/// Measures the time from starting the new nodes until all replicas are in sync, while publishing to the first node.
pub(super) async fn run(session: &mut Session, args: &GrowArgs) -> Outcome {
    let scratch = ScratchDirectory::new(&session.dir)?;
    let mut cluster = nodes::cluster(scratch.path(), args.nodes)?;
    cluster.node(0).options(["--bootstrap"]);
    cluster.node(0).up().await?;
    let first = cluster.any()?.http;
    create_topics(vec![first; CONNECTIONS], TOPICS, args.topics).await?;
    for topic in 0..args.topics {
        let flood = PublishWorkload {
            topic: &name(topic),
            bytes: args.bytes.0 / u64::from(args.topics),
            connections: 1,
        };
        publish(first, flood).await?;
    }

    let mut writes = WriteStats::default();
    let started = Instant::now();
    cluster.start()?;
    tokio::select! {
        grown = wait_all_in_sync(&cluster, args.topics) => grown?,
        stopped = writes.publish_forever(first, args.topics) => stopped?,
    }
    let count = args.nodes;
    let topics = args.topics;
    let what = format!("1 node becomes {count}: until {topics} topics have all copies in sync");
    let beside = format!("{} in them", args.bytes);
    let report = &mut session.report;
    report.millis(&what, millis(started), &beside);
    let times = &writes.times;
    let beside = format!("of {}", writes.times.count());
    report.quantiles(
        "a publish during the change",
        times,
        &[P50, P99, MAX],
        &beside,
    );
    report.count("messages refused during the change", writes.refused);
    Ok(())
}

async fn wait_all_in_sync(cluster: &Cluster, topics: u32) -> Outcome {
    cluster.agreed().await?;
    let bar = count_bar("topics", u64::from(topics));
    for topic in 0..topics {
        wait_in_sync(cluster.any()?, &name(topic), cluster.nodes.len()).await?;
        bar.inc(1);
    }
    bar.finish_and_clear();
    Ok(())
}

#[derive(Debug, Default)]
struct WriteStats {
    times: LatencyHistogram,
    refused: u64,
}

impl WriteStats {
    /// Publishes one message at a time, round-robin over the topics, forever.
    async fn publish_forever(&mut self, address: std::net::SocketAddr, topics: u32) -> Outcome {
        let mut connection = Connection::open(address).await?;
        for topic in (0..topics).cycle() {
            let target = format!("/topics/{}/records", name(topic));
            let publish = request("POST", &target, "application/json", br#"{"message":"m"}"#);
            let sent = Instant::now();
            if connection.exchange(&publish).await.is_err() {
                self.refused += 1;
                connection = Connection::open(address).await?;
            }
            self.times.note(sent.elapsed());
        }
        Ok(())
    }
}

/// Returns the name that [`create_topics`] gives to this topic number.
fn name(topic: u32) -> String {
    format!("{TOPICS}-{topic}")
}
