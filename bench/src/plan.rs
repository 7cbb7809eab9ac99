//! The matrix of workloads and systems to measure.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::builder::ArgPredicate;
use clap::{Args, ValueEnum as _};

use crate::builds::Build;
use crate::report::EXTRA_ROUNDS;
use crate::run::{FanOut, Kind, Load, Peer, Run};

/// The loads to run, each for every system.
#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// Cluster sizes; every message is replicated to all nodes.
    #[arg(long, value_name = "N,…", value_delimiter = ',', num_args = 1.., default_values_t = [1, 3],
        value_parser = clap::value_parser!(u16).range(1..=5))]
    nodes: Vec<u16>,
    /// Message sizes in bytes [default: 100,1000; only 100 for beside, delivery, crash, fan-out, transactions, share, the queues and MQTT; 1000 for readers; 800 for mqtt-retained].
    #[arg(long, value_name = "BYTES,…", value_delimiter = ',', num_args = 1..,
        value_parser = clap::value_parser!(u32).range(20..=500_000))]
    sizes: Vec<u32>,
    /// Partition counts, or stream counts (up to 16) for NATS [default: 1,16,1000 to produce and consume; 16 for
    /// transactions; 1,16 for share; 1 for batches, singles and readers]. Other loads always use one.
    #[arg(long, value_name = "N,…", value_delimiter = ',', num_args = 1..,
        value_parser = clap::value_parser!(u32).range(1..=10_000))]
    partitions: Vec<u32>,
    /// Subscriber counts for fan-out, spread evenly over the nodes.
    #[arg(long, value_name = "N,…", value_delimiter = ',', num_args = 1.., default_values_t = [1000, 10_000],
        value_parser = clap::value_parser!(u32).range(1..=100_000))]
    subscribers: Vec<u32>,
    /// Published messages per second for fan-out [default: 10,1000 for 1000 subscribers; 1,100 for 10000].
    #[arg(long, value_name = "N,…", value_delimiter = ',', num_args = 1..,
        value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rates: Vec<u32>,
    /// Workloads to run [default: all].
    #[arg(long, value_name = "LOAD,…", value_delimiter = ',', num_args = 1..)]
    loads: Vec<Load>,
    /// Systems to measure [default: those of --kafka, --nats, --rabbitmq and --mosquitto, and Hark over one protocol for each load, two for singles and readers, or three for fan-out].
    #[arg(long, value_name = "SYSTEM,…", value_delimiter = ',', num_args = 1..)]
    systems: Vec<Kind>,
    /// Another build of hark to alternate with, or for bench/run also a Git revision; can be repeated, oldest first. Peers
    /// are then measured only if --systems names them.
    #[arg(long, value_name = "FILE", value_parser = Build::parse)]
    pub against: Vec<Build>,
    /// Measured seconds per run, after half a second of warm-up. A queue gets a backlog that lasts about as long.
    #[arg(long = "seconds", value_name = "N", default_value = "1.5", value_parser = parse_seconds)]
    pub length: Duration,
    /// Longest warm-up before the loads of the Kafka protocol, in seconds per node. It ends once no JIT compiler is busy.
    #[arg(long, value_name = "N", default_value_t = 40,
        value_parser = clap::value_parser!(u64).range(..=3600))]
    pub warm_up: u64,
    /// A librdkafka setting for all Kafka clients; can be repeated.
    #[arg(long, short = 'X', value_name = "KEY=VALUE", value_parser = parse_setting)]
    pub client: Vec<(String, String)>,
    /// Number of times to repeat all runs; 6 by default with --against.
    #[arg(long, value_name = "N", default_value_t = 3, default_value_if("against", ArgPredicate::IsPresent, "6"),
        value_parser = clap::value_parser!(u32).range(1..))]
    pub rounds: u32,
}

const STREAMS_MAX: u32 = 16;
/// The smallest cluster that tolerates one failure.
const NODES_TO_KILL_ONE: u16 = 3;

impl Plan {
    /// Returns the runs of one round, ordered so that comparable runs are close in time. `peers` selects the systems
    /// unless the user has named them.
    pub(crate) fn runs(&self, peers: &[Peer]) -> Vec<Run> {
        let mut runs = Vec::new();
        for &nodes in &self.nodes {
            for &load in or_default(&self.loads, Load::value_variants()) {
                for kind in self.systems_under(load, peers) {
                    for &size in self.sizes_under(load) {
                        for &partitions in self.partitions_under(load) {
                            let run = |fan_out| Run {
                                nodes,
                                load,
                                size,
                                partitions,
                                fan_out,
                                kind,
                                build: Build::Main,
                            };
                            runs.extend(self.fan_outs_under(load).into_iter().map(run));
                        }
                    }
                }
            }
        }
        runs.retain(is_supported);
        let hark = Vec::from_iter(runs.iter().copied().filter(|run| run.kind.is_hark()));
        for &build in &self.against {
            runs.extend(hark.iter().map(|run| run.with_build(build)));
        }
        runs.sort_unstable();
        runs.dedup();
        runs
    }

    /// Returns the number of rounds with the extra ones. A comparison of builds has none, because they would be unpaired.
    pub(crate) const fn rounds_max(&self) -> u32 {
        if self.against.is_empty() {
            self.rounds + EXTRA_ROUNDS
        } else {
            self.rounds
        }
    }

    fn systems_under(&self, load: Load, peers: &[Peer]) -> Vec<Kind> {
        let mut systems = self.systems.clone();
        if !self.against.is_empty() && !systems.iter().any(|kind| kind.is_hark()) {
            systems.extend(default_systems(load, &Peer::ALL).filter(|kind| kind.is_hark()));
        } else if systems.is_empty() {
            systems.extend(default_systems(load, peers));
        }
        systems
    }

    fn sizes_under(&self, load: Load) -> &[u32] {
        let has_one_size = load.is_queue()
            || load.needs_java()
            || load.is_mqtt()
            || matches!(
                load,
                Load::Beside | Load::Delivery | Load::Crash | Load::FanOut
            );
        let default: &[u32] = match load {
            Load::Readers => &[1000],
            Load::MqttRetained => &[800],
            _ if has_one_size => &[100],
            _ => &[100, 1000],
        };
        or_default(&self.sizes, default)
    }

    fn partitions_under(&self, load: Load) -> &[u32] {
        match load {
            Load::Batches | Load::Singles | Load::Readers => or_default(&self.partitions, &[1]),
            Load::Transactions => or_default(&self.partitions, &[16]),
            Load::Share => or_default(&self.partitions, &[1, 16]),
            _ if load.is_kafka_only() => or_default(&self.partitions, &[1, 16, 1000]),
            _ => &[1],
        }
    }

    fn fan_outs_under(&self, load: Load) -> Vec<FanOut> {
        if load != Load::FanOut {
            return vec![FanOut::NONE];
        }
        let mut fan_outs = Vec::new();
        for &subscribers in &self.subscribers {
            // The rates give about 10,000 and 1,000,000 deliveries per second.
            let default = [
                (10_000 / subscribers).clamp(1, 10),
                (1_000_000 / subscribers).min(1000),
            ];
            let rates = or_default(&self.rates, &default).iter();
            fan_outs.extend(rates.map(|&rate| FanOut { subscribers, rate }));
        }
        fan_outs
    }
}

fn default_systems(load: Load, peers: &[Peer]) -> impl Iterator<Item = Kind> {
    let all = Kind::value_variants().iter().copied();
    all.filter(move |kind| {
        let is_compared = |peer: &Peer| kind.belongs_to(*peer) && load.belongs_to(*peer);
        peers.iter().any(is_compared) && !is_redundant(*kind, load)
    })
}

fn is_supported(run: &Run) -> bool {
    let is_nats = matches!(run.kind, Kind::Nats | Kind::NatsSynced);
    run.kind.supports(run.load)
        && (run.load != Load::Crash || run.nodes >= NODES_TO_KILL_ONE)
        && (!run.load.is_mqtt() && run.load != Load::Readers || run.nodes == 1)
        && (!is_nats || run.partitions <= STREAMS_MAX)
        && (run.kind != Kind::RabbitMq || run.partitions == 1)
        // A reader of NATS follows one stream.
        && (!is_nats || run.load != Load::Readers || run.partitions == 1)
}

/// Returns whether the default plan omits this combination.
fn is_redundant(kind: Kind, load: Load) -> bool {
    match kind {
        Kind::Hark | Kind::HarkSocket if load == Load::FanOut => false,
        Kind::Hark if matches!(load, Load::Singles | Load::Readers) => false,
        Kind::Hark => Kind::HarkGrpc.supports(load),
        Kind::HarkSocket => true,
        // Syncing changes neither reads nor failure detection. The topic's setting does not reach the coordinators' logs.
        Kind::KafkaSynced => {
            load.needs_java() || matches!(load, Load::ConsumeNew | Load::ConsumeOld | Load::Crash)
        }
        Kind::NatsSynced => !load.waits_for_writes(),
        _ => false,
    }
}

const fn or_default<'a, T>(chosen: &'a [T], default: &'a [T]) -> &'a [T] {
    if chosen.is_empty() { default } else { chosen }
}

fn parse_seconds(text: &str) -> Result<Duration> {
    let seconds = text.parse()?;
    ensure!((0.1..=86_400.0).contains(&seconds), "expected 0.1 to 86400");
    Ok(Duration::from_secs_f64(seconds))
}

fn parse_setting(text: &str) -> Result<(String, String)> {
    let (key, value) = text.split_once('=').context("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::{Kind, Load, Peer, Plan};

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        plan: Plan,
    }

    #[test]
    fn explicit_lists_override_the_reduced_defaults() {
        for (line, peers, expected) in [
            ("--loads produce", &Peer::ALL[..], 36),
            ("--loads produce", &[Peer::Nats], 0),
            ("--loads consume-old", &Peer::ALL, 24),
            ("--loads crash", &Peer::ALL, 4),
            ("--loads fan-out", &Peer::ALL, 40),
            ("--loads delivery", &Peer::ALL, 14),
            ("--loads delivery --sizes 100,1000", &Peer::ALL, 28),
            ("--loads readers", &Peer::ALL, 4),
            ("--loads batches", &[Peer::RabbitMq], 8),
            ("--loads batches --systems rabbitmq --partitions 16", &[], 0),
            (
                "--loads crash,readers,fan-out,mqtt-fan-in",
                &[Peer::RabbitMq],
                0,
            ),
            ("--loads mqtt-fan-in", &Peer::ALL, 3),
            ("--loads mqtt-retained,mqtt-linger", &Peer::ALL, 4),
            ("--loads mqtt-trickle", &[Peer::Nats], 0),
            ("--loads mqtt-backlog,singles", &[Peer::Mosquitto], 2),
            (
                "--loads fan-out --systems hark --nodes 3 --subscribers 50 --rates 5",
                &[],
                1,
            ),
            (
                "--loads crash --systems kafka-synced --sizes 100,1000",
                &[],
                2,
            ),
            (
                "--loads batches --systems hark,nats --partitions 16,1000",
                &[],
                12,
            ),
        ] {
            let parsed = Line::try_parse_from(format!("bench {line}").split(' '));
            let count = parsed.map(|line| line.plan.runs(peers).len());
            assert_eq!(count.ok(), Some(expected), "{line}");
        }
    }

    #[test]
    fn by_default_every_row_of_writes_has_peers_that_sync() {
        let runs = Line::parse_from(["bench"]).plan.runs(&Peer::ALL);
        for run in &runs {
            let synced: &[Kind] = match (run.kind, run.load) {
                (Kind::Kafka, Load::Produce | Load::Delivery) => &[Kind::KafkaSynced],
                (Kind::Nats, load) if load.waits_for_writes() => {
                    &[Kind::NatsSynced, Kind::RabbitMq]
                }
                _ => &[],
            };
            for &kind in synced {
                assert!(runs.contains(&run.with_kind(kind)), "{run}: {kind}");
            }
        }
    }

    #[test]
    fn single_messages_go_over_both_http_and_grpc() {
        let line = Line::parse_from("bench --loads singles --sizes 100 --nodes 1".split(' '));
        let kinds = Vec::from_iter(line.plan.runs(&[Peer::Nats]).iter().map(|run| run.kind));
        assert_eq!(
            kinds,
            [Kind::Hark, Kind::HarkGrpc, Kind::Nats, Kind::NatsSynced]
        );
    }

    #[test]
    fn other_builds_replace_the_peers_unless_these_are_named() {
        for (systems, expected) in [
            ("", "HarkGrpc Hark, HarkGrpc Cargo.toml, HarkGrpc run"),
            (
                "--systems nats",
                "HarkGrpc Hark, HarkGrpc Cargo.toml, HarkGrpc run, Nats Hark",
            ),
            ("--systems hark", "Hark Hark, Hark Cargo.toml, Hark run"),
        ] {
            let line = format!(
                "bench --against Cargo.toml --against run --loads stream --sizes 100 --nodes 1 {systems}"
            );
            let plan = Line::parse_from(line.split_whitespace()).plan;
            let runs = plan.runs(&Peer::ALL).into_iter();
            let runs = Vec::from_iter(runs.map(|run| format!("{:?} {}", run.kind, run.build)));
            assert_eq!(runs.join(", "), expected);
            assert_eq!(plan.rounds_max() as usize, hark_beside::PAIRS_MIN);
        }
    }

    #[test]
    fn lists_are_separated_by_commas_or_spaces() {
        for line in ["--sizes 100,2000 --nodes 1", "--sizes 100 2000 --nodes 1"] {
            let line = format!("bench {line}");
            let parsed = Line::try_parse_from(line.split(' ')).map(|line| line.plan.sizes);
            assert_eq!(parsed.ok(), Some(vec![100, 2000]), "{line}");
        }
    }
}
