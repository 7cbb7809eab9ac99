//! The options of `hark sub`.

use std::ffi::OsString;
use std::time::Duration;

use clap::builder::BoolishValueParser;
use clap::{ArgGroup, Args};
use hark_client::consumer::{KeyFilter, Membership};
use http_api::{NodeRef, STARTS, StartAt, parse_start};
use model::{Timestamp, TopicName};
use pubsub_records::printer::Style;
use terminal::exit::{Failure, Outcome};
use terminal::output::{Format, Out};
use terminal::units::Span;
use wire::TopicSelector;

use super::work_queue::PostArgs;
use crate::open_args::OpenArgs;

const LAST_PER_KEY: &str = "last-per-key";

/// Options of `hark sub`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("shared").args(["group", "queue"])))]
#[command(group(ArgGroup::new("handler").args(["exec", "post"])))]
pub struct SubscribeArgs {
    /// The topics; without any, the command asks for one. In a pattern such as 'orders.*' a star
    /// stands for any characters, and topics that are created later are followed too. With
    /// '/', '+' or '#' they are MQTT filters, such as 'plant/#': each message is printed after its
    /// name, beginning with the retained ones.
    #[arg(value_name = "TOPIC")]
    pub(super) targets: Vec<String>,
    /// The targets, unless they are MQTT filters.
    #[arg(skip)]
    pub(super) topics: Vec<TopicSelector>,
    /// Take the arguments as MQTT filters, even if they look like topics.
    #[arg(long, env = "HARK_SUB_MQTT", value_parser = BoolishValueParser::new())]
    pub(super) mqtt: bool,
    /// Start position: earliest, latest, an offset, an age (1h), a date (2026-01-31, midnight UTC),
    /// an RFC 3339 time or @MILLISECONDS [default: latest; in a group its last commit, or earliest
    /// if there is none; earliest for a new queue]. With MQTT filters only `latest`, which leaves out
    /// the retained messages. Without a group or queue, last:N starts with the newest N messages
    /// of each topic, counting only those that match --key or --key-prefix; last-per-key starts with
    /// the newest message of each key.
    #[arg(long, short, env = "HARK_SUB_FROM", value_name = "POSITION", value_parser = checked_from)]
    pub(super) from: Option<String>,
    /// Stop position: `end` means everything published before the command started; with --queue,
    /// that no message is unfinished; with MQTT filters, the last retained message.
    #[arg(long, env = "HARK_SUB_UNTIL", value_name = "POSITION")]
    pub(super) until: Option<Until>,
    /// With --until, fail instead of warning if the node cannot confirm that it knows the end.
    #[arg(long, env = "HARK_SUB_REQUIRE_CURRENT", value_parser = BoolishValueParser::new())]
    pub(super) require_current: bool,
    /// Read only these partitions, separated by commas.
    #[arg(
        long,
        short,
        env = "HARK_SUB_PARTITION",
        value_name = "N",
        value_delimiter = ',',
        conflicts_with = "group"
    )]
    pub(super) partition: Vec<u32>,
    /// Read only the messages with this key. Not for a group or queue.
    #[arg(long, env = "HARK_SUB_KEY", value_name = "KEY")]
    key: Option<OsString>,
    /// Read only the messages whose key begins with this text.
    #[arg(
        long,
        env = "HARK_SUB_KEY_PREFIX",
        value_name = "TEXT",
        conflicts_with = "key"
    )]
    key_prefix: Option<OsString>,
    /// Share the topic with the other members of this group and remember its progress. A message
    /// counts as finished when the program that reads the output asks for more, or when --exec says
    /// so. Unfinished messages are redelivered.
    #[arg(
        long,
        short,
        alias = "group-id",
        env = "HARK_SUB_GROUP",
        value_name = "NAME"
    )]
    pub(super) group: Option<String>,
    /// Take single messages from this work queue, which is created if necessary. Any number of workers
    /// can share it. A message is acknowledged once it is printed, or when --exec or --post says so.
    #[arg(
        long,
        env = "HARK_SUB_QUEUE",
        value_name = "NAME",
        conflicts_with_all = ["group", "partition", "no_commit", "prefer_replica", "order", "session_timeout"]
    )]
    pub(super) queue: Option<String>,
    /// Name of this member or worker; after a restart a member gets its old partitions back [default:
    /// random].
    #[arg(
        long,
        alias = "consumer-id",
        env = "HARK_SUB_CONSUMER",
        value_name = "NAME",
        requires = "shared"
    )]
    pub(super) consumer: Option<String>,
    /// Start at the group's commits, and leave them where they are.
    #[arg(long, env = "HARK_SUB_NO_COMMIT", requires = "group", value_parser = BoolishValueParser::new())]
    pub(super) no_commit: bool,
    /// Run this shell command for each message, which it gets on its standard input. The message is
    /// done when the command ends with 0. HARK_TOPIC, HARK_PARTITION, HARK_OFFSET, HARK_KEY,
    /// HARK_TIMESTAMP, HARK_HEADERS (JSON) and HARK_ATTEMPT (from 1) describe it; HARK_DELETED is 1
    /// for the deletion of a key. With --queue, 65 rejects the message, and after any other exit code
    /// the queue delivers it again.
    #[arg(
        long,
        env = "HARK_SUB_EXEC",
        value_name = "COMMAND",
        conflicts_with_all = ["json", "key_separator", "topic_separator"]
    )]
    pub(super) exec: Option<String>,
    #[command(flatten)]
    pub(super) webhook: PostArgs,
    /// Number of retries for a failing command, with exponential backoff
    /// [default: 3].
    #[arg(long, env = "HARK_SUB_RETRIES", value_name = "N", requires = "exec")]
    pub(super) retries: Option<u32>,
    /// Publish messages whose command keeps failing to this topic and continue. Without it `hark sub`
    /// ends with code 1.
    #[arg(
        long,
        env = "HARK_SUB_FAILED_TOPIC",
        value_name = "TOPIC",
        requires = "exec"
    )]
    pub(super) failed_topic: Option<TopicName>,
    /// Number of commands or requests that run at once; messages with the same key are processed in
    /// order [default: 1].
    #[arg(
        long,
        short,
        env = "HARK_SUB_JOBS",
        value_name = "N",
        requires = "handler",
        value_parser = clap::value_parser!(u16).range(1..=256)
    )]
    pub(super) jobs: Option<u16>,
    /// Read the copies on this node, up to the last record that it knows to be committed. Without
    /// NODE, those on the node that answers.
    #[arg(long, env = "HARK_SUB_PREFER_REPLICA", value_name = "NODE", num_args = 0..=1, default_missing_value = ".")]
    pub(super) prefer_replica: Option<NodeRef>,
    /// Order of messages from several partitions or nodes.
    #[arg(
        long,
        env = "HARK_SUB_ORDER",
        value_name = "ORDER",
        conflicts_with_all = ["group", "prefer_replica"]
    )]
    pub(super) order: Option<Order>,
    /// Stop after this many messages.
    #[arg(
        long,
        short = 'n',
        env = "HARK_SUB_COUNT",
        value_name = "N",
        value_parser = clap::value_parser!(u64).range(1..)
    )]
    pub(super) count: Option<u64>,
    /// One line of JSON per message, with partition, offset, key and headers; of several topics also
    /// with the topic.
    #[arg(long, env = "HARK_SUB_JSON", value_parser = BoolishValueParser::new())]
    pub(super) json: bool,
    /// Print the key and this separator before each message (`\t` for a tab).
    #[arg(
        long,
        env = "HARK_SUB_KEY_SEPARATOR",
        value_name = "TEXT",
        conflicts_with = "json"
    )]
    pub(super) key_separator: Option<String>,
    /// Print the topic and this separator before each message [default: ": " for several topics
    /// on a terminal].
    #[arg(
        long,
        env = "HARK_SUB_TOPIC_SEPARATOR",
        value_name = "TEXT",
        conflicts_with = "json"
    )]
    topic_separator: Option<String>,
    #[command(flatten)]
    pub(super) open: OpenArgs,
    /// Stop after this time; with --count, the exit code is 7 if messages are missing. A number
    /// alone means seconds.
    #[arg(long, short, env = "HARK_SUB_TIMEOUT", value_name = "DURATION", value_parser = timeout)]
    pub(super) timeout: Option<Span>,
    /// Time without a heartbeat after which other members get this one's partitions [default: 10s].
    #[arg(
        long,
        env = "HARK_SUB_SESSION_TIMEOUT",
        value_name = "DURATION",
        requires = "group"
    )]
    pub(super) session_timeout: Option<Span>,
    /// Retry period when no server responds [default: unlimited, once a server has responded].
    #[arg(long, env = "HARK_SUB_RETRY_FOR", value_name = "DURATION")]
    pub(super) retry_for: Option<Span>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Order {
    /// As they arrive; each partition in order
    Partition,
    /// By timestamp; new messages are held back for a quarter of a second
    Hlc,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Until {
    /// Everything that was published before the command began
    End,
}

impl SubscribeArgs {
    /// Returns true if nothing is printed until a new message is published.
    pub(super) const fn waits_in_silence(&self) -> bool {
        self.from.is_none() && self.until.is_none() && self.group.is_none() && self.queue.is_none()
    }

    pub(super) fn only_topic(&self) -> Option<&TopicName> {
        match self.topics.as_slice() {
            [only] => only.name(),
            _ => None,
        }
    }

    pub(super) fn filter(&self) -> Option<KeyFilter> {
        let key = self
            .key
            .clone()
            .map(|it| KeyFilter::exact(it.into_encoded_bytes()));
        key.or_else(|| {
            Some(KeyFilter::prefix(
                self.key_prefix.clone()?.into_encoded_bytes(),
            ))
        })
    }

    pub(super) fn starts_per_key(&self) -> bool {
        self.from.as_deref() == Some(LAST_PER_KEY)
    }

    pub(super) fn has_patterns(&self) -> bool {
        self.topics.iter().any(|it| it.name().is_none())
    }

    /// Returns whether the topic is named explicitly, not by a pattern.
    pub(super) fn names(&self, topic: &TopicName) -> bool {
        self.topics.iter().any(|it| it.name() == Some(topic))
    }

    pub(super) fn named_topics(&self) -> impl Iterator<Item = TopicName> {
        self.topics.iter().filter_map(TopicSelector::name).cloned()
    }

    pub(super) const fn no_match_notice(&self) -> &'static str {
        match self.until {
            Some(_) => "hark: no topic matches",
            None => "hark: no topic matches yet; waiting for one",
        }
    }

    pub(super) fn membership(&self, group: &str) -> Membership {
        Membership {
            session_timeout: self.session_timeout.map(|span| span.0),
            never_commits: self.no_commit,
            ..Membership::new(group, self.consumer.clone().unwrap_or_default())
        }
    }

    pub(super) fn style(&self, out: &Out) -> Style {
        let typed = |text: &Option<String>| text.as_ref().map(|it| it.replace("\\t", "\t"));
        let names_topic = self.only_topic().is_none();
        let for_a_person = (names_topic && out.terminal).then(|| ": ".to_owned());
        Style {
            json: self.json || out.format == Format::Json,
            names_topic,
            topic_separator: typed(&self.topic_separator).or(for_a_person),
            key_separator: typed(&self.key_separator),
        }
    }

    /// Rejects the invalid combinations that clap cannot express.
    pub(super) fn check(&self) -> Outcome {
        self.check_shared()?;
        let why = match (&self.exec, &self.failed_topic) {
            // The shell treats an empty command as a success, so every message would be committed unprocessed.
            (Some(exec), _) if exec.trim().is_empty() => "--exec: the command is empty",
            _ if self.webhook.post.is_some() && self.queue.is_none() => {
                "--post: add --queue NAME, which remembers the progress and counts the attempts"
            }
            (_, Some(_)) if self.queue.is_some() => {
                "--failed-topic: a queue has its own; set it with `hark group config NAME --failed-topic TOPIC`"
            }
            _ if self.queue.is_some() && self.retries.is_some() => {
                "--retries: a queue counts the attempts; set them with `hark group config NAME --max-attempts N`"
            }
            _ if self.queue.is_some() && self.only_topic().is_none() => {
                "--queue reads only one topic; name one topic, without a pattern"
            }
            (_, Some(failed)) if self.names(failed) => {
                "--failed-topic is the topic that is read; name another topic"
            }
            _ if self.starts_per_key()
                && (self.only_topic().is_none() || !self.partition.is_empty()) =>
            {
                "--from last-per-key: name one topic, without a pattern or --partition"
            }
            _ if !self.partition.is_empty() && self.only_topic().is_none() => {
                "--partition applies to only one topic; name one topic, without a pattern"
            }
            _ => return Ok(()),
        };
        Err(Failure::usage(why))
    }

    fn check_shared(&self) -> Outcome {
        let why = if self.group.is_none() && self.queue.is_none() {
            return Ok(());
        } else if self.filter().is_some() {
            "--key, --key-prefix: the members of a group or queue share one position, and would skip each other's messages"
        } else if self.from.as_deref().is_some_and(is_last) {
            "--from last:N, last-per-key: a group or queue starts each partition by itself; give a time instead"
        } else {
            return Ok(());
        };
        Err(Failure::usage(why))
    }
}

fn checked_from(text: &str) -> Result<String, String> {
    if is_last(text) {
        Ok(text.to_owned())
    } else {
        checked_start(text).map_err(|why| format!("{why}, last:N or last-per-key"))
    }
}

fn is_last(text: &str) -> bool {
    text == LAST_PER_KEY
        || text
            .strip_prefix("last:")
            .is_some_and(|it| it.parse::<u32>().is_ok())
}

pub(crate) fn checked_start(text: &str) -> Result<String, String> {
    let start = parse_start(text, Timestamp::default());
    start.map_or_else(|| Err(format!("write {STARTS}")), |_| Ok(text.to_owned()))
}

/// Converts a time or an age in `--from` to `@MILLISECONDS`. All server releases accept that form, and it does not
/// drift on a reconnect.
pub(super) fn absolute_start(text: &str, now: Timestamp) -> String {
    match parse_start(text, now) {
        Some(StartAt::Time(time)) => format!("@{}", time.as_millis()),
        _ => text.to_owned(),
    }
}

/// Returns whether a start position is relative to the current time, like `1h`.
pub(super) fn is_relative(text: &str) -> bool {
    let at = |millis| parse_start(text, Timestamp::from_millis(millis).unwrap_or_default());
    at(i64::MAX) != at(i64::MAX - 1)
}

fn timeout(text: &str) -> Result<Span, String> {
    match text.parse::<u64>() {
        Ok(seconds) => Ok(Span(Duration::from_secs(seconds))),
        Err(_) => text.parse(),
    }
}
