//! Benchmarks the publish outage after a partition leader fails.

use std::time::Instant;

use clap::{Args, ValueEnum};
use harness::Signal;
use terminal::exit::{Failure, Outcome};
use traffic::bench::connection::{Connection, request};
use traffic::histogram::LatencyHistogram;
use traffic::progress::count_bar;

use super::replicas::{PartitionLeader, WAIT_TIMEOUT, wait_in_sync};
use super::report::{MAX, P50, P99};
use super::scratch::ScratchDirectory;
use super::{Session, nodes};

const TOPIC: &str = "failover";

#[derive(Debug, Clone, Args)]
pub(super) struct FailoverArgs {
    /// Number of nodes.
    #[arg(
        long,
        env = "HARK_BENCH_FAILOVER_NODES",
        value_name = "N",
        default_value_t = 3,
        value_parser = clap::value_parser!(u16).range(3..=64)
    )]
    nodes: u16,
    /// Number of rounds.
    #[arg(
        long,
        env = "HARK_BENCH_FAILOVER_ROUNDS",
        value_name = "N",
        default_value_t = 20,
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    rounds: u32,
    /// Kind of leader failure.
    #[arg(
        long,
        env = "HARK_BENCH_FAILOVER_BY",
        value_name = "HOW",
        default_value = "kill"
    )]
    by: FailureMode,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum FailureMode {
    /// Its process is killed.
    Kill,
    /// Its process is paused with SIGSTOP; its machine stays reachable.
    Pause,
    /// It is stopped with SIGTERM.
    Stop,
}

/// Measures the time from a leader's failure until a publish through another node is acknowledged. Even rounds prefer a
/// leader that is also the controller.
pub(super) async fn run(session: &mut Session, args: &FailoverArgs) -> Outcome {
    let scratch = ScratchDirectory::new(&session.dir)?;
    let mut cluster = nodes::cluster(scratch.path(), args.nodes)?;
    cluster.up().await?;
    nodes::create_topic(cluster.any()?, TOPIC, args.nodes.into()).await?;

    let mut waits = FailoverWaits::default();
    let bar = count_bar("failover", u64::from(args.rounds));
    for round in 0..args.rounds {
        let controller = cluster.agreed().await?;
        let partitions = wait_in_sync(cluster.any()?, TOPIC, cluster.nodes.len()).await?;
        let wanted = |led: &&PartitionLeader| (led.leader == controller) == (round % 2 == 0);
        let found = partitions.iter().find(wanted);
        let Some(&PartitionLeader { partition, leader }) = found.or_else(|| partitions.first())
        else {
            return Err(Failure::failed("the topic has no partitions"));
        };

        let other = cluster.nth(leader + 1)?.http;
        let mut connection = Connection::open(other).await?;
        publish(&mut connection, partition).await?;

        let failed_at = Instant::now();
        match args.by {
            FailureMode::Kill => cluster.node(leader).kill(),
            FailureMode::Pause => cluster.node(leader).signal(Signal::STOP)?,
            FailureMode::Stop => cluster.node(leader).signal(Signal::TERM)?,
        }
        while publish(&mut connection, partition).await.is_err() {
            waits.refused += 1;
            if failed_at.elapsed() > WAIT_TIMEOUT {
                return Err(Failure::failed(
                    "publishing did not recover after the leader failed",
                ));
            }
            connection = Connection::open(other).await?;
        }

        let waited = failed_at.elapsed();
        waits.all.note(waited);
        if leader == controller {
            waits.of_controller.note(waited);
        }

        // A paused or stopping leader may still exist, so it is killed before the restart.
        cluster.node(leader).kill();
        cluster.node(leader).up().await?;
        cluster.agreed().await?;
        bar.inc(1);
    }

    bar.finish_and_clear();
    waits.report(session, args);
    Ok(())
}

#[derive(Debug, Default)]
struct FailoverWaits {
    all: LatencyHistogram,
    /// The rounds in which the leader was also the controller.
    of_controller: LatencyHistogram,
    /// Number of publishes that failed during outages.
    refused: u32,
}

impl FailoverWaits {
    fn report(&self, session: &mut Session, args: &FailoverArgs) {
        let how = match args.by {
            FailureMode::Kill => "killed",
            FailureMode::Pause => "paused",
            FailureMode::Stop => "stopped",
        };
        let beside = format!("until the next acknowledgement, {} nodes", args.nodes);
        let kinds = [
            ("", &self.all, beside.as_str()),
            (" that was the controller", &self.of_controller, ""),
        ];
        for (which, times, beside) in kinds.into_iter().filter(|(_, times, _)| times.count() > 0) {
            for (quantile, name) in [P50, P99, MAX] {
                let name = format!("leader {how}{which}, {name} of {}", times.count());
                let millis = times.quantile_ms(quantile);
                session.report.millis(&name, millis, beside);
            }
        }
        let name = format!("leader {how}: messages refused during the failover");
        session.report.count(&name, u64::from(self.refused));
    }
}

async fn publish(connection: &mut Connection, partition: u32) -> Outcome {
    let body = format!(r#"{{"topic":"{TOPIC}","message":"m","partition":{partition}}}"#);
    let publish = request("POST", "/publish", "application/json", body.as_bytes());
    connection.exchange(&publish).await.map(drop)
}
