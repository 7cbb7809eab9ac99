//! Benchmarks publishing NDJSON over HTTP.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use clap::Args;
use hark_client::Client;
use hark_client::url::{ServerUrl, UrlText};
use reqwest::Url;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::units::Size;
use tokio::task::JoinSet;
use traffic::bench::connection::{Connection, request};
use traffic::bench::in_process::produce;
use traffic::progress::byte_bar;

use super::local::RECORD_BYTES;
use super::produce::create_load;
use super::scratch::ScratchDirectory;
use super::{Session, at_least_one, nodes, nonzero_size};

const LINES: usize = 1024;

#[derive(Debug, Clone, Args)]
pub(super) struct HttpArgs {
    /// Total size of the 1 KB messages to publish.
    #[arg(
        long,
        env = "HARK_BENCH_HTTP_BYTES",
        value_name = "SIZE",
        default_value = "2GB",
        value_parser = nonzero_size
    )]
    bytes: Size,
    /// Number of concurrent connections.
    #[arg(
        long,
        env = "HARK_BENCH_HTTP_CONNECTIONS",
        value_name = "N",
        default_value_t = 4,
        value_parser = at_least_one::<u32>()
    )]
    connections: u32,
    /// Partitions of the topic.
    #[arg(
        long,
        env = "HARK_BENCH_HTTP_PARTITIONS",
        value_name = "N",
        default_value_t = 4,
        value_parser = at_least_one::<u32>()
    )]
    partitions: u32,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct PublishWorkload<'a> {
    pub topic: &'a str,
    pub bytes: u64,
    pub connections: u32,
}

/// Runs against `--server` if given, or else against a new node.
pub(super) async fn run(session: &mut Session, args: &HttpArgs) -> Outcome {
    let scratch = ScratchDirectory::new(&session.dir)?;
    let in_process = in_process(session, args).await?;
    let flood = PublishWorkload {
        topic: "http",
        bytes: args.bytes.0,
        connections: args.connections,
    };
    let rate = match &session.server {
        Some(server) => publish(address_of(server).await?, flood).await?,
        None => {
            let node = nodes::single(scratch.path()).await?;
            nodes::create_topic(&node, flood.topic, args.partitions).await?;
            publish(node.http, flood).await?
        }
    };
    let share = 100.0 * rate / in_process;
    let baseline = super::rate(in_process);
    let beside = format!("{share:.0} % of {baseline} in process");
    let name = "publish NDJSON over HTTP";
    session.report.rate(name, rate, &beside);
    Ok(())
}

/// Measures the same volume without HTTP, as a baseline.
async fn in_process(session: &Session, args: &HttpArgs) -> Outcome<f64> {
    let scratch = ScratchDirectory::new(&session.dir)?;
    let broker = serve::standalone_broker(scratch.path()).await?;
    let load = create_load(&broker, "compare", args.partitions, args.bytes).await?;
    let rates = produce(&broker, load, "in process").await?;
    broker.close().await;
    Ok(rates.mean)
}

/// Publishes the messages and returns the payload rate in bytes per second.
pub(super) async fn publish(
    address: std::net::SocketAddr,
    flood: PublishWorkload<'_>,
) -> Outcome<f64> {
    let publish = batch(flood.topic, LINES);
    let per_request = (LINES * RECORD_BYTES) as u64;
    let left = Arc::new(AtomicU64::new(flood.bytes.div_ceil(per_request)));
    let bar = byte_bar(flood.topic, flood.bytes);
    let started = Instant::now();
    let mut publishers = JoinSet::new();
    for _ in 0..flood.connections.max(1) {
        let left = Arc::clone(&left);
        publishers.spawn(publisher(address, publish.clone(), left, bar.clone()));
    }
    let mut requests = 0;
    while let Some(outcome) = publishers.join_next().await {
        requests += outcome.while_doing("publish")??;
    }
    bar.finish_and_clear();
    Ok((requests * per_request) as f64 / started.elapsed().as_secs_f64())
}

pub(super) fn batch(topic: &str, messages: usize) -> Bytes {
    let line = format!("{{\"message\":\"{}\"}}\n", "m".repeat(RECORD_BYTES));
    let target = format!("/topics/{topic}/records");
    let body = line.repeat(messages);
    request("POST", &target, "application/x-ndjson", body.as_bytes())
}

/// Sends requests on one connection until `left` is zero. Returns the number sent.
async fn publisher(
    address: std::net::SocketAddr,
    publish: Bytes,
    left: Arc<AtomicU64>,
    bar: indicatif::ProgressBar,
) -> Outcome<u64> {
    let mut connection = Connection::open(address).await?;
    let mut sent = 0;
    let take = |left: u64| left.checked_sub(1);
    while left
        .try_update(Ordering::Relaxed, Ordering::Relaxed, take)
        .is_ok()
    {
        connection.exchange(&publish).await?;
        bar.inc((LINES * RECORD_BYTES) as u64);
        sent += 1;
    }
    Ok(sent)
}

/// Parses `--server`. Refuses several servers, TLS, credentials and a path, because the benchmark's minimal HTTP client
/// supports none of them.
pub(super) fn plain_server(servers: &UrlText) -> Outcome<ServerUrl> {
    let is_plain =
        |url: &Url| url.scheme() == "http" && url.path() == "/" && !url.authority().contains('@');
    match Client::new(servers)?.named().as_slice() {
        [server] if is_plain(server.exposed()) => Ok(server.clone()),
        _ => Err(Failure::config(format!(
            "server '{servers}': this benchmark takes one node as http://HOST:PORT, without TLS, login or path; \
             `hark load` has no such limits"
        ))),
    }
}

async fn address_of(server: &ServerUrl) -> Outcome<std::net::SocketAddr> {
    let url = server.exposed();
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let port = url.port_or_known_default().unwrap_or_default();
    // Connect to find the right address: the name may resolve to several, and the node may listen on only one.
    let connected = tokio::net::TcpStream::connect((host, port)).await;
    let address = connected.and_then(|stream| stream.peer_addr());
    address.while_doing(format!("connect to {server}"))
}
