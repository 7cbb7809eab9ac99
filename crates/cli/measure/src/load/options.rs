//! The options of `hark load`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{BoolishValueParser, NonEmptyStringValueParser};
use clap::{Args, ValueEnum, value_parser};
use hark_client::producer::Acks;
use model::TopicName;
use terminal::exit::{Failure, Outcome};
use terminal::text::counted;
use terminal::units::{Size, Span};
use traffic::SENDERS_MAX;
use traffic::message::{checked_size, size_min};

const COUNT_DEFAULT: u64 = 10_000;
const RECEIVERS_MAX: i64 = 100;

#[derive(Debug, Args)]
pub struct LoadArgs {
    /// The topic; it is created if needed, and is not deleted afterwards.
    #[arg(default_value = "hark-load")]
    pub(super) topic: TopicName,
    /// Total number of messages to send; without senders, the number that each receiver waits for [default: 10000 for
    /// senders without --duration].
    #[arg(long, short = 'n', env = "HARK_LOAD_COUNT", value_name = "N", value_parser = value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Stop after this time.
    #[arg(long, short, env = "HARK_LOAD_DURATION", value_name = "DURATION")]
    pub(super) duration: Option<Span>,
    /// Number of senders. The first uses the first server of --server; the others are spread over the rest, or over all
    /// nodes if it names one. With 0 the command only receives.
    #[arg(long, short, env = "HARK_LOAD_SENDERS", value_name = "N", default_value_t = 1,
          value_parser = value_parser!(u32).range(..=i64::from(SENDERS_MAX)))]
    pub(super) senders: u32,
    /// Send through these nodes, given by name or id and separated by commas [default: see --senders].
    #[arg(long, env = "HARK_LOAD_NODE", value_name = "NODE", value_delimiter = ',',
          value_parser = NonEmptyStringValueParser::new())]
    pub(super) node: Vec<String>,
    /// Connect only to the servers of --server, even if it names just one; with --node, receive at those nodes too.
    #[arg(long, env = "HARK_LOAD_NO_SPREAD", value_parser = BoolishValueParser::new())]
    pub(super) no_spread: bool,
    /// Number of receivers; each reads all messages.
    #[arg(long, env = "HARK_LOAD_RECEIVERS", value_name = "N", default_value_t = 1,
          value_parser = value_parser!(u32).range(..=RECEIVERS_MAX))]
    pub(super) receivers: u32,
    /// Total messages per second [default: as fast as the cluster accepts them].
    #[arg(long, short, env = "HARK_LOAD_RATE", value_name = "N", value_parser = value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Size of a message [default: 100B more than --message].
    #[arg(long, env = "HARK_LOAD_SIZE", value_name = "SIZE")]
    size: Option<Size>,
    /// Text of each message, after its sender, counter and time.
    #[arg(long, short, env = "HARK_LOAD_MESSAGE", value_name = "TEXT")]
    pub(super) message: Option<String>,
    /// Key of all messages [default: keys that reach all partitions].
    #[arg(long, short, env = "HARK_LOAD_KEY", value_parser = NonEmptyStringValueParser::new())]
    pub(super) key: Option<String>,
    /// Acknowledgement level, as for `hark pub`.
    #[arg(long, env = "HARK_LOAD_ACKS", value_name = "ACKS")]
    pub(super) acks: Option<Acks>,
    /// Start position of the receivers.
    #[arg(
        long,
        short,
        env = "HARK_LOAD_FROM",
        value_name = "POSITION",
        default_value = "latest"
    )]
    pub(super) from: Start,
    /// Write an event log to this file, for `hark analyze`.
    #[arg(long, env = "HARK_LOAD_LOG", value_name = "FILE")]
    pub(super) log: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Start {
    /// At new messages
    Latest,
    /// At the first message; receivers measure no latency and, without senders, --count and --duration, stop at the
    /// last message
    Earliest,
}

impl LoadArgs {
    pub(super) fn check(&self) -> Outcome {
        self.size()?;
        if self.node.len() > self.senders as usize && !(self.senders == 0 && self.no_spread) {
            let nodes = self.node.len();
            let senders = counted(self.senders.into(), "sender");
            return Err(Failure::usage(format!(
                "--node needs a sender for each node, but this run has {senders}; add --senders {nodes}"
            )));
        }
        match (self.senders + self.receivers, self.duration) {
            (0, _) => Err(Failure::usage(
                "without senders and receivers there is nothing to do; raise --senders or --receivers",
            )),
            (_, Some(time)) if time.0.is_zero() => {
                Err(Failure::usage("--duration: must be greater than zero"))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn size(&self) -> Outcome<usize> {
        let text = self.message.as_deref().unwrap_or_default();
        let least = Size(size_min(text) as u64);
        checked_size(self.size.unwrap_or(least), text)
    }

    pub(super) fn count(&self) -> Option<u64> {
        let has_no_end = self.duration.is_none() && self.senders > 0;
        self.count.or_else(|| has_no_end.then_some(COUNT_DEFAULT))
    }

    pub(super) fn share(&self, sender: u32) -> u64 {
        let sender = u64::from(sender);
        let all = u64::from(self.senders);
        self.count().map_or(u64::MAX, |count| {
            count / all + u64::from(sender < count % all)
        })
    }

    /// Returns the interval between one sender's messages, or zero for no rate limit.
    pub(super) fn interval(&self) -> Duration {
        self.rate.map_or(Duration::ZERO, |rate| {
            Duration::from_secs(self.senders.into()) / rate
        })
    }

    pub(super) fn setup(&self) -> Outcome<String> {
        let sends = self.senders > 0;
        let size = Size(self.size()? as u64);
        let senders = counted(self.senders.into(), "sender");
        let mut parts = vec![senders, counted(self.receivers.into(), "receiver")];
        parts.extend(sends.then(|| format!("messages of {size}")));
        parts.extend(self.rate.map(|rate| format!("{rate} per second")));
        parts.extend(self.key.as_ref().map(|key| format!("key '{key}'")));
        parts.extend(self.message.as_ref().map(|it| format!("text '{it:.200}'")));
        Ok(parts.join(", "))
    }
}
