//! The options of `hark verify` and their validation.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use local::{DIR_DEFAULT, DIR_VARIABLE};
use model::TopicName;
use terminal::exit::{Failure, Outcome};
use terminal::units::{Size, Span};
use traffic::message::checked_size;
use traffic::verify::run::Fault;
use traffic::{SENDERS_MAX, random};
use user_input::mode::ModeArg;

const MEMBERS_MAX: u32 = 100;

const WORKERS_DEFAULT: u32 = 16;
const WORKERS_MAX: u32 = 1_000;

const PARTITIONS_DEFAULT: u32 = 6;

#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// Name of the topic to create; it must not exist [default: hark-verify-…].
    #[arg(long, env = "HARK_VERIFY_TOPIC", value_name = "TOPIC")]
    topic: Option<TopicName>,
    /// Mode of the topic: `leader` or `gossip`.
    #[arg(
        long,
        env = "HARK_VERIFY_MODE",
        value_name = "MODE",
        default_value = "leader"
    )]
    pub(super) mode: ModeArg,
    /// Number of partitions [default: 6]. Not for gossip topics.
    #[arg(long, short, env = "HARK_VERIFY_PARTITIONS", value_name = "N")]
    partitions: Option<u32>,
    /// Number of copies [default: 3, or as many as there are nodes].
    #[arg(
        long,
        visible_alias = "rf",
        env = "HARK_VERIFY_REPLICATION_FACTOR",
        value_name = "N"
    )]
    pub(super) replication_factor: Option<u16>,
    /// Keep the topic. Otherwise it is deleted, unless an error was found.
    #[arg(long, env = "HARK_VERIFY_KEEP")]
    pub(super) keep: bool,
    /// Number of writers.
    #[arg(
        long,
        env = "HARK_VERIFY_WRITERS",
        value_name = "N",
        default_value_t = 4
    )]
    pub(super) writers: u32,
    /// Number of consumer group members, in addition to one reader for each node.
    #[arg(
        long,
        env = "HARK_VERIFY_MEMBERS",
        value_name = "N",
        default_value_t = 2
    )]
    pub(super) members: u32,
    /// Check a work queue: workers take the messages as jobs, instead of readers and a consumer group.
    #[arg(long, env = "HARK_VERIFY_QUEUE")]
    pub(super) queue: bool,
    /// Number of workers, for --queue [default: 16].
    #[arg(long, env = "HARK_VERIFY_WORKERS", value_name = "N")]
    workers: Option<u32>,
    /// Total messages per second.
    #[arg(
        long,
        env = "HARK_VERIFY_RATE",
        value_name = "N",
        default_value_t = 1_000
    )]
    pub(super) rate: u32,
    /// Size of a message.
    #[arg(
        long,
        env = "HARK_VERIFY_SIZE",
        value_name = "SIZE",
        default_value = "256B"
    )]
    pub(super) size: Size,
    /// Duration of the writing phase.
    #[arg(
        long,
        env = "HARK_VERIFY_DURATION",
        value_name = "DURATION",
        default_value = "30s"
    )]
    pub(super) duration: Span,
    /// Faults to inject into a `hark local` cluster, separated by commas.
    #[arg(
        long,
        env = "HARK_VERIFY_FAULTS",
        value_name = "FAULT",
        value_delimiter = ','
    )]
    pub(super) faults: Vec<FaultArg>,
    /// Time between full recovery and the next fault.
    #[arg(
        long,
        env = "HARK_VERIFY_FAULTS_EVERY",
        value_name = "DURATION",
        default_value = "5s"
    )]
    pub(super) faults_every: Span,
    /// Seed that chooses faults and nodes [default: random].
    #[arg(long, env = "HARK_VERIFY_SEED", value_name = "N")]
    pub(super) seed: Option<u64>,
    /// Directory of the local cluster, for --faults [default: that of `hark local`].
    #[arg(long, env = "HARK_VERIFY_DIR", value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Write an event log to this file, for `hark analyze`.
    #[arg(long, env = "HARK_VERIFY_LOG", value_name = "FILE")]
    pub(super) log: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum FaultArg {
    /// Kill a node (SIGKILL), and restart it after a while.
    Kill,
    /// Pause a node (SIGSTOP) for a while.
    Pause,
    /// Stop a node (SIGTERM), and restart it at once.
    Restart,
}

impl FaultArg {
    pub(super) const fn fault(self) -> Fault {
        match self {
            Self::Kill => Fault::Kill,
            Self::Pause => Fault::Pause,
            Self::Restart => Fault::Restart,
        }
    }
}

impl VerifyArgs {
    /// Returns the given name, or a new random one.
    pub(super) fn topic_name(&self) -> String {
        match &self.topic {
            Some(name) => name.to_string(),
            None => format!("hark-verify-{:08x}", random()),
        }
    }

    pub(super) fn workers(&self) -> u32 {
        self.workers.unwrap_or(WORKERS_DEFAULT)
    }

    pub(super) fn local_dir(&self) -> PathBuf {
        let of_local = std::env::var_os(DIR_VARIABLE).filter(|name| !name.is_empty());
        let dir = self.dir.clone().or_else(|| of_local.map(PathBuf::from));
        dir.unwrap_or_else(|| DIR_DEFAULT.into())
    }

    pub(super) fn is_gossiped(&self) -> bool {
        self.mode == ModeArg::Gossip
    }

    /// Returns the number of partitions that writers spread keys over: 1 for a gossip topic.
    pub(super) fn partitions_to_choose(&self) -> u32 {
        if self.is_gossiped() {
            1
        } else {
            self.partitions.unwrap_or(PARTITIONS_DEFAULT)
        }
    }

    pub(super) fn check(&self) -> Outcome {
        checked_size(self.size, "")?;
        let why = if !(1..=SENDERS_MAX).contains(&self.writers) {
            &format!("--writers {}: must be 1 to {SENDERS_MAX}", self.writers)
        } else if self.members > MEMBERS_MAX {
            &format!("--members {}: at most {MEMBERS_MAX}", self.members)
        } else if !(1..=WORKERS_MAX).contains(&self.workers()) {
            &format!("--workers {}: must be 1 to {WORKERS_MAX}", self.workers())
        } else if self.workers.is_some() && !self.queue {
            "--workers: only with --queue"
        } else if self.log.is_some() && self.queue {
            "--log: `hark analyze` cannot check a run with --queue"
        } else if self.rate == 0 {
            "--rate: at least 1"
        } else if self.partitions == Some(0) {
            "--partitions: at least 1"
        } else if self.is_gossiped() && self.partitions.is_some() {
            "--partitions: a gossip topic has a log for each node instead"
        } else if self.duration.0.is_zero() {
            "--duration: must be greater than zero"
        } else {
            return Ok(());
        };
        Err(Failure::usage(why))
    }
}
