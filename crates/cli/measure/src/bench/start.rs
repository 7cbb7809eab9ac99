//! Benchmarks startup time with a large log.

use std::time::{Duration, Instant};

use clap::Args;
use harness::Node;
use http_api::PollAnswer;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::units::Size;
use traffic::bench::connection::{Connection, request};

use super::http::{PublishWorkload, publish};
use super::scratch::ScratchDirectory;
use super::{Session, at_least_one, nodes, nonzero_size};

/// Idle time before a node's memory is sampled.
const IDLE: Duration = Duration::from_secs(2);
const TOPIC: &str = "start";
const CONNECTIONS: u32 = 4;

#[derive(Debug, Clone, Args)]
pub(super) struct StartArgs {
    /// Size of the log.
    #[arg(
        long,
        env = "HARK_BENCH_START_BYTES",
        value_name = "SIZE",
        default_value = "10GB",
        value_parser = nonzero_size
    )]
    bytes: Size,
    /// Number of partitions.
    #[arg(
        long,
        env = "HARK_BENCH_START_PARTITIONS",
        value_name = "N",
        default_value_t = 8,
        value_parser = at_least_one::<u32>()
    )]
    partitions: u32,
    /// Amount of data to publish before the kill, so that there is a journal to recover.
    #[arg(
        long,
        alias = "unsettled",
        env = "HARK_BENCH_START_UNSETTLED",
        value_name = "SIZE",
        default_value = "256MB"
    )]
    unflushed: Size,
}

pub(super) async fn run(session: &mut Session, args: &StartArgs) -> Outcome {
    let scratch = ScratchDirectory::new(&session.dir)?;
    let flood = |bytes: &Size| PublishWorkload {
        topic: TOPIC,
        bytes: bytes.0,
        connections: CONNECTIONS,
    };
    let mut node = nodes::single(scratch.path()).await?;
    nodes::create_topic(&node, TOPIC, args.partitions).await?;
    publish(node.http, flood(&args.bytes)).await?;
    node.stop().await?;

    let millis = start(&mut node).await?;
    let name = format!("start on {} after a clean end", args.bytes);
    session.report.millis(&name, millis, "");
    tokio::time::sleep(IDLE).await;
    let memory = nodes::resident_bytes(&node)? as f64;
    session.report.bytes("an idle node's memory", memory, "");

    publish(node.http, flood(&args.unflushed)).await?;
    node.kill();
    let millis = start(&mut node).await?;
    let name = format!("start on {} after a kill", args.bytes);
    session.report.millis(&name, millis, "");
    Ok(())
}

/// Starts a node and returns the milliseconds until it served its first record.
async fn start(node: &mut Node) -> Outcome<f64> {
    let started = Instant::now();
    node.up().await?;
    let mut connection = Connection::open(node.http).await?;
    let target = format!("/poll?topic={TOPIC}&from=earliest&max=1&timeout_ms=0");
    let poll = request("GET", &target, "", b"");
    let answer = connection.exchange(&poll).await?;
    let millis = started.elapsed().as_secs_f64() * 1000.0;
    let answer: PollAnswer<'_> =
        serde_json::from_slice(&answer).while_doing("read the poll's answer")?;
    if answer.records.is_empty() {
        Err(Failure::failed("the node started without its records"))
    } else {
        Ok(millis)
    }
}
