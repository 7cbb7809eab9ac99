//! Benchmarks many idle long polls on one node, and waking them all with one publish.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use clap::Args;
use harness::Node;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use tokio::sync::{mpsc, watch};
use traffic::bench::connection::{Connection, request};
use traffic::histogram::LatencyHistogram;
use traffic::progress::count_bar;

use super::report::{MAX, P50, P99};
use super::scratch::ScratchDirectory;
use super::{Session, at_least_one, nodes};

/// Limit on concurrent connection attempts, so that the node's accept queue does not overflow.
const CONNECTING_AT_ONCE: usize = 200;
/// Time allowed for all polls to start waiting, and for each to wake.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Args)]
pub(super) struct IdleArgs {
    /// Number of long polls.
    #[arg(
        long,
        env = "HARK_BENCH_IDLE_COUNT",
        value_name = "N",
        default_value_t = 10_000,
        value_parser = at_least_one::<u32>()
    )]
    count: u32,
    /// Number of publishes; each wakes all polls.
    #[arg(
        long,
        env = "HARK_BENCH_IDLE_ROUNDS",
        value_name = "N",
        default_value_t = 5,
        value_parser = at_least_one::<u32>()
    )]
    rounds: u32,
}

pub(super) async fn run(session: &mut Session, args: &IdleArgs) -> Outcome {
    check_files(args.count)?;
    let scratch = ScratchDirectory::new(&session.dir)?;
    let node = nodes::single(scratch.path()).await?;
    nodes::create_topic(&node, "idle", 1).await?;
    // Publish once first, so that lazily allocated memory is not attributed to the polls.
    let mut publisher = Connection::open(node.http).await?;
    wake(&mut publisher).await?;
    let before = nodes::resident_bytes(&node)?;

    let (arrived, mut arrivals) = mpsc::unbounded_channel();
    let (round, rounds) = watch::channel(());
    let pollers = connect_all(node.http, args, &arrived, &rounds).await?;
    wait_until_all_wait(&node, args.count).await?;
    let after = nodes::resident_bytes(&node)?;
    let each = after.saturating_sub(before) as f64 / f64::from(args.count.max(1));
    let name = format!("{} idle long polls, memory of the node each", args.count);
    let beside = format!("{} before", terminal::units::Size(before));
    session.report.bytes(&name, each, &beside);

    let mut times = LatencyHistogram::default();
    for _ in 0..args.rounds {
        wait_until_all_wait(&node, args.count).await?;
        let started = Instant::now();
        wake(&mut publisher).await?;
        for _ in 0..args.count {
            let arrival = tokio::time::timeout(WAIT_TIMEOUT, arrivals.recv()).await;
            let at: Instant = arrival
                .while_doing("wake every poll")?
                .ok_or_else(|| Failure::failed("a poll failed"))?;
            times.note(at.saturating_duration_since(started));
        }
        // Cannot fail: the pollers hold receivers.
        let _ = round.send(());
    }
    pollers.iter().for_each(tokio::task::JoinHandle::abort);
    let report = &mut session.report;
    let name = "one publish reaches all";
    report.quantiles(name, &times, &[P50, P99, MAX], "");
    Ok(())
}

async fn connect_all(
    address: SocketAddr,
    args: &IdleArgs,
    arrived: &mpsc::UnboundedSender<Instant>,
    rounds: &watch::Receiver<()>,
) -> Outcome<Vec<tokio::task::JoinHandle<Outcome>>> {
    let bar = count_bar("connect", u64::from(args.count));
    let connecting = std::sync::Arc::new(tokio::sync::Semaphore::new(CONNECTING_AT_ONCE));
    let mut pollers = Vec::new();
    for _ in 0..args.count {
        let turn = connecting.clone().acquire_owned().await;
        let turn = turn.while_doing("connect")?;
        let arrived = arrived.clone();
        let rounds = rounds.clone();
        let bar = bar.clone();
        pollers.push(tokio::spawn(async move {
            let mut connection = Connection::open(address).await?;
            drop(turn);
            bar.inc(1);
            poll_rounds(&mut connection, &arrived, rounds).await
        }));
    }
    bar.finish_and_clear();
    Ok(pollers)
}

/// Polls once per round. The next round starts only after all pollers have a response, so that new polls do not compete
/// for CPU with pending responses.
async fn poll_rounds(
    connection: &mut Connection,
    arrived: &mpsc::UnboundedSender<Instant>,
    mut rounds: watch::Receiver<()>,
) -> Outcome {
    let target = "/poll?topic=idle&from=latest&timeout_ms=300000";
    let poll = request("GET", target, "application/json", b"");
    loop {
        connection.exchange(&poll).await?;
        if arrived.send(Instant::now()).is_err() || rounds.changed().await.is_err() {
            return Ok(());
        }
    }
}

async fn wake(publisher: &mut Connection) -> Outcome {
    let body = br#"{"topic":"idle","message":"wake up"}"#;
    let publish = request("POST", "/publish", "application/json", body);
    publisher.exchange(&publish).await.map(drop)
}

async fn wait_until_all_wait(node: &Node, count: u32) -> Outcome {
    let started = Instant::now();
    while node.status().await?.counters.polls_waiting < u64::from(count) {
        if started.elapsed() > WAIT_TIMEOUT {
            return Err(Failure::failed(
                "timed out waiting for all polls to reach the node",
            ));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

/// Raises the open file limit, which the node inherits. Both processes need one descriptor per poll.
fn check_files(count: u32) -> Outcome {
    let wanted = u64::from(count) + 256;
    if system::raise_open_file_limit() >= wanted {
        return Ok(());
    }
    Err(Failure::failed(format!(
        "this measurement needs {wanted} open files; allow them with: ulimit -Hn {wanted}"
    )))
}
