//! The matrix of workloads and systems to measure.

use std::fmt;
use std::time::Duration;

use clap::{Args, ValueEnum};

/// The loads to run, each for every system.
#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// Cluster sizes; every message is replicated to all nodes.
    #[arg(long, value_name = "N,…", value_delimiter = ',', num_args = 1.., default_values_t = [1, 3],
        value_parser = clap::value_parser!(u16).range(1..=5))]
    nodes: Vec<u16>,
    /// Message sizes in bytes.
    #[arg(long, value_name = "BYTES,…", value_delimiter = ',', num_args = 1.., default_values_t = [100, 1000],
        value_parser = clap::value_parser!(u32).range(20..=500_000))]
    sizes: Vec<u32>,
    /// Partition counts for Hark, and stream counts (up to 16) for NATS.
    #[arg(long, value_name = "N,…", value_delimiter = ',', num_args = 1.., default_values_t = [1, 16, 1000],
        value_parser = clap::value_parser!(u32).range(1..=10_000))]
    partitions: Vec<u32>,
    /// Workloads to run.
    #[arg(long, value_name = "LOAD,…", value_delimiter = ',', num_args = 1..,
        default_values = ["batches", "singles", "stream", "beside", "delivery", "crash", "queue", "queue-singles"])]
    loads: Vec<Load>,
    /// Systems to measure.
    #[arg(
        long,
        value_name = "SYSTEM,…",
        value_delimiter = ',',
        num_args = 1..,
        default_values = ["hark", "hark-socket", "hark-grpc", "nats", "nats-synced"]
    )]
    systems: Vec<Kind>,
    /// Measured seconds per run, after one second of warm-up. A queue gets a backlog that lasts about as long.
    #[arg(long, value_name = "N", default_value_t = 5,
        value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Number of times to repeat all runs.
    #[arg(long, value_name = "N", default_value_t = 3,
        value_parser = clap::value_parser!(u32).range(1..))]
    pub rounds: u32,
}

/// A workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Load {
    /// 16 publishers with 256 messages in flight each.
    Batches,
    /// 64 publishers with one message in flight each.
    Singles,
    /// One connection with 256 single messages in flight; HTTP/1.1 allows only one.
    Stream,
    /// One message every 5 ms, while another publisher sends 20 MB/s of 1 KB messages to another topic or stream.
    Beside,
    /// One message every 2 ms, timed until a waiting reader has it.
    Delivery,
    /// As `singles`, and the leader is killed in the middle. Needs three nodes.
    Crash,
    /// 4 workers drain a work queue with takes of 100 jobs.
    Queue,
    /// 64 workers drain a work queue with takes of one job.
    QueueSingles,
}

/// A system, with its protocol or durability setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    /// Hark over HTTP; acknowledges after fsync.
    Hark,
    /// Hark with single messages over a WebSocket.
    HarkSocket,
    /// Hark over gRPC streams, for both publishers and readers. Workers call `Take`.
    HarkGrpc,
    /// NATS with its defaults: acknowledges after the write, and syncs every two minutes.
    Nats,
    /// NATS with `sync_interval: always`, which syncs every write.
    NatsSynced,
}

/// One system under one load.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Run {
    pub nodes: u16,
    pub load: Load,
    /// Message size in bytes.
    pub size: u32,
    /// Number of partitions, or of NATS streams.
    pub partitions: u32,
    pub kind: Kind,
}

const STREAMS_MAX: u32 = 16;
/// The smallest cluster that tolerates one failure.
const NODES_TO_KILL_ONE: u16 = 3;

impl Plan {
    /// Returns the runs of one round. Systems alternate, so that comparable runs are close in time.
    pub(crate) fn runs(&self) -> Vec<Run> {
        let mut runs = Vec::new();
        for &nodes in &self.nodes {
            for &load in &self.loads {
                if load == Load::Crash && nodes < NODES_TO_KILL_ONE {
                    continue;
                }
                for &size in &self.sizes {
                    for &partitions in self.partitions_under(load) {
                        for &kind in &self.systems {
                            if kind.runs(load, partitions) {
                                runs.push(Run {
                                    nodes,
                                    load,
                                    size,
                                    partitions,
                                    kind,
                                });
                            }
                        }
                    }
                }
            }
        }
        runs
    }

    pub(crate) const fn length(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    /// Returns the partition counts to test. Only `batches` and `singles` use more than one partition.
    fn partitions_under(&self, load: Load) -> &[u32] {
        match load {
            Load::Batches | Load::Singles => &self.partitions,
            _ => &[1],
        }
    }
}

impl Load {
    pub(crate) const fn is_queue(self) -> bool {
        matches!(self, Self::Queue | Self::QueueSingles)
    }
}

impl Kind {
    /// Returns whether this system is measured with this workload. Redundant combinations are skipped.
    fn runs(self, load: Load, partitions: u32) -> bool {
        match self {
            Self::Hark => true,
            Self::HarkSocket => matches!(load, Load::Singles | Load::Crash),
            Self::HarkGrpc => !matches!(load, Load::Batches | Load::Beside | Load::Crash),
            Self::Nats | Self::NatsSynced => partitions <= STREAMS_MAX,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Hark => "Hark",
            Self::HarkSocket => "Hark, WebSocket",
            Self::HarkGrpc => "Hark, gRPC",
            Self::Nats => "NATS",
            Self::NatsSynced => "NATS, synced",
        })
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Batches => "batches",
            Self::Singles => "single messages",
            Self::Stream => "single messages over one connection",
            Self::Beside => "single messages beside 20 MB/s",
            Self::Delivery => "publish to delivery",
            Self::Crash => "single messages, leader killed",
            Self::Queue => "work queue, takes of 100",
            Self::QueueSingles => "work queue, takes of 1",
        })
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            nodes,
            load,
            size,
            partitions,
            kind,
        } = self;
        write!(
            f,
            "{kind}, nodes: {nodes}, {load} of {size} B, partitions: {partitions}"
        )
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::Plan;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        plan: Plan,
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
