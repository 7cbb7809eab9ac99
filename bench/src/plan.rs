//! What is measured, and in which order.

use std::fmt;
use std::time::Duration;

use clap::{Args, ValueEnum};

/// The loads to run, each for every system.
#[derive(Debug, Args)]
pub(crate) struct Plan {
    /// Sizes of the clusters; every message has a copy on each node.
    #[arg(long, value_name = "N,…", value_delimiter = ',', num_args = 1.., default_values_t = [1, 3],
        value_parser = clap::value_parser!(u16).range(1..=5))]
    nodes: Vec<u16>,
    /// Sizes of a message in bytes.
    #[arg(long, value_name = "BYTES,…", value_delimiter = ',', num_args = 1.., default_values_t = [100, 1000],
        value_parser = clap::value_parser!(u32).range(20..=500_000))]
    sizes: Vec<u32>,
    /// Partitions of Hark's topic, and as many streams of NATS up to 16.
    #[arg(long, value_name = "N,…", value_delimiter = ',', num_args = 1.., default_values_t = [1, 16, 1000],
        value_parser = clap::value_parser!(u32).range(1..=10_000))]
    partitions: Vec<u32>,
    /// How the systems are loaded.
    #[arg(long, value_name = "LOAD,…", value_delimiter = ',', num_args = 1..,
        default_values = ["batches", "singles", "stream", "beside", "delivery", "crash"])]
    loads: Vec<Load>,
    /// What is measured, in turn.
    #[arg(
        long,
        value_name = "SYSTEM,…",
        value_delimiter = ',',
        num_args = 1..,
        default_values = ["hark", "hark-socket", "hark-grpc", "nats", "nats-synced"]
    )]
    systems: Vec<Kind>,
    /// How long each run is measured, after one second to warm up.
    #[arg(long, value_name = "N", default_value_t = 5,
        value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// How often everything is measured.
    #[arg(long, value_name = "N", default_value_t = 3,
        value_parser = clap::value_parser!(u32).range(1..))]
    pub rounds: u32,
}

/// How a system is loaded.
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
}

/// A system, and how durable it is asked to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    /// Acknowledges what is on disk.
    Hark,
    /// The same with single messages over a WebSocket instead of a request each.
    HarkSocket,
    /// The same over a stream of gRPC, also for the reader.
    HarkGrpc,
    /// As it comes: acknowledges what is written, and syncs every two minutes.
    Nats,
    /// With `sync_interval: always`, its setting for syncing every write.
    NatsSynced,
}

/// One system under one load.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Run {
    pub nodes: u16,
    pub load: Load,
    /// Of a message, in bytes.
    pub size: u32,
    /// Or streams.
    pub partitions: u32,
    pub kind: Kind,
}

/// The most streams that NATS is measured with.
const STREAMS_MAX: u32 = 16;
/// The smallest cluster that goes on without one of its nodes.
const NODES_TO_KILL_ONE: u16 = 3;

impl Plan {
    /// All runs of one round. The systems take turns.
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

    /// A delivery, the death of a leader, and waiting for others concern one partition.
    fn partitions_under(&self, load: Load) -> &[u32] {
        match load {
            Load::Batches | Load::Singles => &self.partitions,
            Load::Stream | Load::Beside | Load::Delivery | Load::Crash => &[1],
        }
    }
}

impl Kind {
    /// Whether a run tells anything that another one does not.
    fn runs(self, load: Load, partitions: u32) -> bool {
        match self {
            Self::Hark => true,
            Self::HarkSocket => matches!(load, Load::Singles | Load::Crash),
            Self::HarkGrpc => matches!(load, Load::Singles | Load::Stream | Load::Delivery),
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
