//! `hark topic`: create, list, describe, configure and delete topics.

mod deletion;
mod progress;
mod scheduled;
mod table;

use clap::{Args, Subcommand, ValueEnum};
use hark_client::{ErrorCode, Request};
use http_api::{
    CleanupName, ClusterAnswer, ConfigRequest, CreateTopicRequest, IntegrityName, ModeName,
    ModeRequest, RetentionPolicyName, StampName, TopicAnswer, TopicConfig, TopicsAnswer,
};
use model::TopicName;
use pubsub::unavailable;
use terminal::advice::arguments;
use terminal::context::Context;
use terminal::exit::{Failure, Outcome};
use terminal::output::{Format, note};
use terminal::time::millis;
use terminal::units::{Retention, Size};
use user_input::mode::ModeArg;

use self::table::summary;

const NOTES_MAX: usize = 20;

#[derive(Debug, Subcommand)]
#[command(arg_required_else_help = true)]
pub(crate) enum TopicCommand {
    /// Create a topic.
    Create(CreateArgs),
    /// List topics.
    List {
        /// Only topics whose name contains this text, ignoring case.
        #[arg(long, env = "HARK_TOPIC_LIST_CONTAINS", value_name = "TEXT")]
        contains: Option<String>,
    },
    /// Show one topic: settings and partitions.
    Describe {
        /// The topic.
        name: TopicName,
    },
    /// Change the settings of a topic, or show them.
    Config(ConfigArgs),
    /// Change the mode of a topic while it is in use.
    Mode(ModeArgs),
    /// Show how far each node is behind on a topic, and the progress of a change of mode.
    Progress {
        /// The topic.
        name: TopicName,
    },
    /// List the delayed messages of a topic, soonest first.
    Scheduled(scheduled::ScheduledArgs),
    /// Cancel a delayed message, so that it is never delivered.
    Cancel {
        /// The topic.
        name: TopicName,
        /// The id of the message.
        id: String,
    },
    /// Delete all records of a topic permanently, with its retained MQTT messages, and keep the topic.
    Empty(deletion::DeleteArgs),
    /// Delete a topic and all its records permanently.
    Delete(deletion::DeleteArgs),
}

#[derive(Debug, Args)]
pub(crate) struct ModeArgs {
    /// The topic.
    name: TopicName,
    /// The new mode.
    mode: ModeArg,
    /// With `leader`: number of partitions [default: as many as Kafka clients see].
    #[arg(long, short, env = "HARK_TOPIC_MODE_PARTITIONS", value_name = "N")]
    partitions: Option<u32>,
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Topic name: 1 to 249 letters, digits, '.', '_' and '-'.
    name: TopicName,
    /// Behaviour when the network splits: `leader` keeps the topic consistent, `gossip` accepts messages on every node
    /// [default: the node's default, normally `leader`].
    #[arg(long, env = "HARK_TOPIC_CREATE_MODE", value_name = "MODE")]
    mode: Option<ModeArg>,
    /// Number of partitions [default: the node's default].
    #[arg(long, short, env = "HARK_TOPIC_CREATE_PARTITIONS", value_name = "N")]
    partitions: Option<u32>,
    /// Number of replicas [default: one on each node, up to three].
    #[arg(
        long,
        visible_alias = "rf",
        env = "HARK_TOPIC_CREATE_REPLICATION_FACTOR",
        value_name = "N"
    )]
    replication_factor: Option<u16>,
    /// Maximum age of records [default: the node's default, normally forever].
    #[arg(long, env = "HARK_TOPIC_CREATE_RETENTION", value_name = "DURATION")]
    retention: Option<Retention>,
    /// Maximum size of each partition [default: no limit].
    #[arg(long, env = "HARK_TOPIC_CREATE_RETENTION_BYTES", value_name = "SIZE")]
    retention_bytes: Option<Size>,
    /// Retention policy [default: limits].
    #[arg(
        long,
        env = "HARK_TOPIC_CREATE_RETENTION_POLICY",
        value_name = "POLICY"
    )]
    retention_policy: Option<PolicyArg>,
    /// Size of a segment file [default: 256MiB].
    #[arg(long, env = "HARK_TOPIC_CREATE_SEGMENT_BYTES", value_name = "SIZE")]
    segment_bytes: Option<Size>,
    /// Maximum batch size [default: 1MiB, and 64KiB for keys and headers].
    #[arg(long, env = "HARK_TOPIC_CREATE_MAX_MESSAGE_BYTES", value_name = "SIZE")]
    max_message_bytes: Option<Size>,
    /// Number of in-sync replicas needed to accept messages [default: half of the replicas].
    #[arg(long, env = "HARK_TOPIC_CREATE_MIN_ISR", value_name = "N")]
    min_isr: Option<u16>,
    /// `compact` keeps only the newest message of each key [default: delete].
    #[arg(long, env = "HARK_TOPIC_CREATE_CLEANUP", value_name = "POLICY")]
    cleanup: Option<CleanupArg>,
    /// Integrity protection of a gossip topic: with `signed`, no node can alter another node's messages [default:
    /// link].
    #[arg(long, env = "HARK_TOPIC_CREATE_INTEGRITY", value_name = "HOW")]
    integrity: Option<IntegrityArg>,
    /// Header to add to each record; fixed at creation [default: none].
    #[arg(long, env = "HARK_TOPIC_CREATE_STAMP", value_name = "WHAT")]
    stamp: Option<StampArg>,
    /// MQTT names whose messages go to this topic instead of `mqtt`, such as 'devices/+/cmd/#'; fixed at creation.
    #[arg(long, env = "HARK_TOPIC_CREATE_MQTT_FILTER", value_name = "FILTER")]
    mqtt_filter: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct ConfigArgs {
    /// The topic.
    name: TopicName,
    /// New number of partitions. Consumers finish the existing partitions first, so each key keeps its order, except for Kafka consumers.
    #[arg(long, short, env = "HARK_TOPIC_CONFIG_PARTITIONS", value_name = "N")]
    partitions: Option<u32>,
    /// Maximum age of records, or `default`.
    #[arg(long, env = "HARK_TOPIC_CONFIG_RETENTION", value_name = "DURATION")]
    retention: Option<SettingUpdate<Retention>>,
    /// Maximum size of each partition, or `default`.
    #[arg(long, env = "HARK_TOPIC_CONFIG_RETENTION_BYTES", value_name = "SIZE")]
    retention_bytes: Option<SettingUpdate<Size>>,
    /// Retention policy.
    #[arg(
        long,
        env = "HARK_TOPIC_CONFIG_RETENTION_POLICY",
        value_name = "POLICY"
    )]
    retention_policy: Option<PolicyArg>,
    /// Size of a segment file, or `default`.
    #[arg(long, env = "HARK_TOPIC_CONFIG_SEGMENT_BYTES", value_name = "SIZE")]
    segment_bytes: Option<SettingUpdate<Size>>,
    /// Maximum batch size, or `default`.
    #[arg(long, env = "HARK_TOPIC_CONFIG_MAX_MESSAGE_BYTES", value_name = "SIZE")]
    max_message_bytes: Option<SettingUpdate<Size>>,
    /// Number of replicas, or `default`: one on each node, up to three.
    #[arg(
        long,
        visible_alias = "rf",
        env = "HARK_TOPIC_CONFIG_REPLICATION_FACTOR",
        value_name = "N"
    )]
    replication_factor: Option<SettingUpdate<u16>>,
    /// Number of in-sync replicas needed to accept messages, or `default`: half of the replicas.
    #[arg(long, env = "HARK_TOPIC_CONFIG_MIN_ISR", value_name = "N")]
    min_isr: Option<SettingUpdate<u16>>,
    /// `compact` keeps only the newest message of each key; `delete` keeps all messages until retention removes them.
    #[arg(long, env = "HARK_TOPIC_CONFIG_CLEANUP", value_name = "POLICY")]
    cleanup: Option<CleanupArg>,
    /// Do not ask at a terminal before a change that deletes messages.
    #[arg(long)]
    yes: bool,
    /// Say whether the change would delete messages, and change nothing.
    #[arg(long, env = "HARK_TOPIC_CONFIG_DRY_RUN")]
    dry_run: bool,
}

/// A value of `--retention-policy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum PolicyArg {
    /// Delete messages at the limits of age and size, whether or not they were read
    Limits,
    /// Delete what all groups and queues have finished, and refuse publishes at the size limit
    Consumed,
}

impl PolicyArg {
    /// Returns `None` for the default, which an older server may not understand.
    fn name(self) -> Option<RetentionPolicyName> {
        (self == Self::Consumed).then_some(RetentionPolicyName::Consumed)
    }
}

/// A value of `--cleanup`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum CleanupArg {
    Delete,
    Compact,
}

impl CleanupArg {
    const fn name(self) -> CleanupName {
        match self {
            Self::Delete => CleanupName::Delete,
            Self::Compact => CleanupName::Compact,
        }
    }
}

/// A value of `--integrity`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum IntegrityArg {
    /// Only the connections between nodes are protected
    Link,
    /// The node that accepts a message signs it
    Signed,
}

/// A value of `--stamp`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum StampArg {
    /// Headers are stored as they are sent
    None,
    /// `hark-publisher` names the user who published the record, and no client can set it
    Publisher,
}

/// A setting's new value. `None` resets it to the default.
#[derive(Debug, Clone, Copy)]
pub(super) struct SettingUpdate<T>(pub(super) Option<T>);

impl<T: std::str::FromStr> std::str::FromStr for SettingUpdate<T> {
    type Err = T::Err;

    fn from_str(text: &str) -> Result<Self, T::Err> {
        if text == "default" {
            Ok(Self(None))
        } else {
            text.parse().map(|value| Self(Some(value)))
        }
    }
}

pub(crate) async fn run(command: TopicCommand, mut context: Context) -> Outcome {
    match command {
        TopicCommand::Create(args) => create(args, &mut context).await?,
        TopicCommand::List { contains } => list(contains, &mut context).await?,
        TopicCommand::Describe { name } => describe(&name, &mut context).await?,
        TopicCommand::Config(args) => config(args, &mut context).await?,
        TopicCommand::Mode(args) => switch_mode(&args, &mut context).await?,
        TopicCommand::Progress { name } => progress::show(&name, &mut context).await?,
        TopicCommand::Scheduled(args) => scheduled::list(&args, &mut context).await?,
        TopicCommand::Cancel { name, id } => scheduled::cancel(&name, &id, &mut context).await?,
        TopicCommand::Empty(args) => deletion::empty(&args, &mut context).await?,
        TopicCommand::Delete(args) => deletion::delete(&args, &mut context).await?,
    }
    context.out.flush()
}

async fn create(args: CreateArgs, context: &mut Context) -> Outcome {
    let change = args.change_command();
    let request = Request::post(&["admin", "topics"]).json(&CreateTopicRequest {
        name: args.name.to_string(),
        partitions: args.partitions,
        replication_factor: args.replication_factor,
        mode: args.mode.map(ModeArg::name),
        mqtt_filter: args.mqtt_filter,
        config: TopicConfig {
            retention_ms: args.retention.map(retention_ms),
            retention_bytes: args.retention_bytes.map(retention_bytes),
            segment_bytes: args.segment_bytes.map(|size| size.0),
            max_message_bytes: args.max_message_bytes.map(|size| size.0),
            min_isr: args.min_isr,
            retention_policy: args.retention_policy.and_then(PolicyArg::name),
            // Omit default values, which an older server may not understand.
            cleanup: (args.cleanup == Some(CleanupArg::Compact)).then_some(CleanupName::Compact),
            integrity: (args.integrity == Some(IntegrityArg::Signed))
                .then_some(IntegrityName::Signed),
            stamp: (args.stamp == Some(StampArg::Publisher)).then_some(StampName::Publisher),
        },
    });

    let created = context.client.call(&request).await;
    let topic: TopicAnswer = created.map_err(|error| {
        let exists = error.code() == Some(ErrorCode::TopicExists);
        let mut failure = Failure::from(error);
        if exists {
            let command = format!("{} topic {change}", context.program);
            failure.message = format!("{}\nTo change it, run `{command}`.", failure.message);
        }
        failure
    })?;

    context.out.show(&topic, || summary(&topic))
}

impl CreateArgs {
    /// Returns the arguments of `hark topic` that apply the requested replica and partition counts to an existing
    /// topic. If only a mode was requested, they change the mode.
    fn change_command(&self) -> String {
        let replicas = self
            .replication_factor
            .map(|it| format!("--replication-factor {it}"));
        let partitions = self.partitions.map(|it| format!("--partitions {it}"));
        let options = Vec::from_iter(replicas.into_iter().chain(partitions)).join(" ");
        let name = self.name.as_str();
        match self.mode.filter(|_| options.is_empty()) {
            Some(mode) => format!("mode {}", arguments(&[name, mode.mode().as_str()], "")),
            None => format!("config {}", arguments(&[name], &options)),
        }
    }
}

/// Converts a retention to milliseconds, and warns if its unit is ambiguous.
fn retention_ms(retention: Retention) -> u64 {
    retention.warn_if_unclear("retention");
    millis(retention.span.0)
}

fn retention_bytes(size: Size) -> u64 {
    size.warn_if_tiny();
    size.0
}

async fn list(contains: Option<String>, context: &mut Context) -> Outcome {
    let request = Request::get(&["admin", "topics"]).query_opt("contains", contains);
    let answer: TopicsAnswer = context.client.call(&request).await?;
    context.out.show(&answer, || table::list(&answer))?;
    let incomplete = answer.topics.iter().filter(|it| !it.unavailable.is_empty());
    for topic in incomplete.take(NOTES_MAX) {
        let missing = unavailable::named(&topic.unavailable);
        note(&format!(
            "hark: the totals of {} exclude {missing}",
            topic.name
        ));
    }
    Ok(())
}

async fn describe(name: &TopicName, context: &mut Context) -> Outcome {
    let topic = fetch(name, context).await?;
    context
        .out
        .show_text(&topic, || table::description(&topic))?;
    if context.out.format == Format::Table && !topic.unavailable.is_empty() {
        let silent = unavailable::named(&topic.unavailable);
        note(&format!("hark: values marked ? are unknown for {silent}"));
    }
    Ok(())
}

async fn config(args: ConfigArgs, context: &mut Context) -> Outcome {
    let bytes = |size: SettingUpdate<Size>| size.0.map(|size| size.0);
    let changes = ConfigRequest {
        retention_ms: args.retention.map(|it| it.0.map(retention_ms)),
        retention_bytes: args.retention_bytes.map(|it| it.0.map(retention_bytes)),
        segment_bytes: args.segment_bytes.map(bytes),
        max_message_bytes: args.max_message_bytes.map(bytes),
        partitions: args.partitions,
        replication_factor: args.replication_factor.map(|copies| copies.0),
        min_isr: args.min_isr.map(|copies| copies.0),
        cleanup: args.cleanup.map(|policy| Some(policy.name())),
        retention_policy: args.retention_policy.map(PolicyArg::name),
    };

    if args.dry_run {
        return deletion::show_preview(&args.name, &changes, context).await;
    }

    deletion::confirm_change(&args.name, &changes, args.yes, context).await?;
    if changes.partitions.is_some()
        && let Ok(before) = fetch(&args.name, context).await
        && before.mode == ModeName::Leader
        && changes_count(&before, changes.partitions)
    {
        note_key_order(&args.name);
    }

    let topic = if changes == ConfigRequest::default() {
        fetch(&args.name, context).await?
    } else {
        let request = Request::patch(&["admin", "topics", args.name.as_str()]);
        context.client.call(&request.json(&changes)).await?
    };
    context.out.show(&topic, || summary(&topic))
}

/// Warns that a change may move keys between partitions, and so reorder them for Kafka consumers.
///
/// Hark's readers finish all records from before the change first, but a Kafka consumer reads each partition
/// independently.
fn note_key_order(name: &TopicName) {
    note(&format!(
        "hark: keys of {name} may move to other partitions. Kafka consumers that are behind can then get a key's messages out of \
         order, so let them catch up first if that matters. All other readers keep the order"
    ));
}

async fn switch_mode(args: &ModeArgs, context: &mut Context) -> Outcome {
    let request = ModeRequest {
        mode: args.mode.name(),
        partitions: args.partitions,
    };
    if let Ok(before) = fetch(&args.name, context).await {
        let becomes_gossip = before.mode != request.mode && request.mode == ModeName::Gossip;
        if becomes_gossip || changes_count(&before, request.partitions) {
            note_key_order(&args.name);
        }
        if before.mode != request.mode && request.mode == ModeName::Leader {
            note_down_nodes(context).await;
        }
    }
    let path = ["admin", "topics", args.name.as_str(), "mode"];
    let request = Request::post(&path).json(&request);
    let topic: TopicAnswer = context.client.call(&request).await?;
    context.out.show(&topic, || summary(&topic))
}

fn changes_count(topic: &TopicAnswer, partitions: Option<u32>) -> bool {
    partitions.is_some_and(|count| {
        topic.mode == ModeName::Gossip || count as usize != topic.partitions.len()
    })
}

/// Warns of each node that is unreachable during a topic's change to leader mode. Its end offset is unknown, so its
/// partition skips a range of offsets. Prints nothing if the nodes cannot be listed.
async fn note_down_nodes(context: &Context) {
    let request = Request::get(&["admin", "nodes"]);
    let Ok(answer) = context.client.call::<ClusterAnswer>(&request).await else {
        return;
    };
    let is_absent = |liveness: &str| matches!(liveness, "down" | "away");
    for node in answer.nodes.iter().filter(|node| is_absent(&node.liveness)) {
        note(&format!(
            "hark: node {} is {}, so the offsets of its partition jump. Messages that only it has follow when it is back",
            answer.node_label(node.id),
            node.liveness,
        ));
    }
}

async fn fetch(name: &TopicName, context: &Context) -> Outcome<TopicAnswer> {
    let request = Request::get(&["admin", "topics", name.as_str()]);
    Ok(context.client.call(&request).await?)
}
