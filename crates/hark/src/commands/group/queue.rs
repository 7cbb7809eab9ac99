//! The commands of `hark group` that only queues have.

use clap::Args;
use clap::builder::BoolishValueParser;
use hark_client::Request;
use http_api::{
    ChosenMessages, CreateGroupRequest, DiscardRequest, GroupAnswer, GroupKind, MessagePosition,
    QueueConfigRequest, QueueMessagesAnswer, RedriveAnswer, RedriveRequest,
};
use model::TopicName;
use pubsub::group_request;
use terminal::context::Context;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note;
use terminal::text::{counted, escaped};
use terminal::time::millis;
use terminal::units::Span;

use super::queue_table;
use crate::commands::topic::SettingUpdate;

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// The name of the queue.
    name: String,
    /// Create a work queue. Required: a consumer group is created by its first member.
    #[arg(long, env = "HARK_GROUP_CREATE_QUEUE", value_parser = BoolishValueParser::new())]
    queue: bool,
    /// The topic that the queue reads [default: that of its first worker].
    #[arg(long, env = "HARK_GROUP_CREATE_TOPIC")]
    topic: Option<TopicName>,
    /// Start position: earliest, latest, an offset, an age (1h), @MILLISECONDS or an RFC 3339 time [default: earliest].
    #[arg(
        long,
        env = "HARK_GROUP_CREATE_FROM",
        value_name = "POSITION",
        requires = "topic"
    )]
    from: Option<String>,
    #[command(flatten)]
    settings: SettingsArgs,
}

#[derive(Debug, Args)]
pub(crate) struct ConfigArgs {
    /// The queue.
    name: String,
    #[command(flatten)]
    settings: SettingsArgs,
}

#[derive(Debug, Args)]
struct SettingsArgs {
    /// Number of attempts after which a message has failed, or `default`: 10.
    #[arg(long, env = "HARK_QUEUE_MAX_ATTEMPTS", value_name = "N")]
    max_attempts: Option<SettingUpdate<u32>>,
    /// Time after which the message of a silent worker is delivered again, from 1s to 12h, or `default`: 30s.
    #[arg(long, env = "HARK_QUEUE_LEASE", value_name = "DURATION")]
    lease: Option<SettingUpdate<Span>>,
    /// Delay after the first failed attempt, which doubles with each further one, or `default`: 1s.
    #[arg(long, env = "HARK_QUEUE_RETRY", value_name = "DURATION")]
    retry: Option<SettingUpdate<Span>>,
    /// Longest delay after a failed attempt, or `default`: 5m.
    #[arg(long, env = "HARK_QUEUE_RETRY_MAX", value_name = "DURATION")]
    retry_max: Option<SettingUpdate<Span>>,
    /// Deliver the messages of each key in order, one at a time; true in a new queue.
    #[arg(long, env = "HARK_QUEUE_KEY_ORDER", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    key_order: Option<bool>,
    /// Topic that receives failed messages, or `default`: they stay in the queue.
    #[arg(long, env = "HARK_QUEUE_FAILED_TOPIC", value_name = "TOPIC")]
    failed_topic: Option<SettingUpdate<TopicName>>,
    /// Number of open messages at which the queue stops reading its topic, or `default`: 100000.
    #[arg(long, env = "HARK_QUEUE_MAX_OPEN", value_name = "N")]
    max_open: Option<SettingUpdate<u32>>,
    /// Deliver no messages; false in a new queue.
    #[arg(long, env = "HARK_QUEUE_PAUSED", value_name = "BOOL", value_parser = BoolishValueParser::new())]
    paused: Option<bool>,
}

#[derive(Debug, Args)]
pub(crate) struct MessagesArgs {
    /// The queue.
    name: String,
    /// Only messages in this state. `failed` includes those in the failed topic.
    #[arg(
        long,
        env = "HARK_GROUP_MESSAGES_STATE",
        value_parser = ["ready", "blocked", "leased", "waiting", "failed"]
    )]
    state: Option<String>,
    /// Maximum number of messages, up to 1000 [default: 50].
    #[arg(long, env = "HARK_GROUP_MESSAGES_MAX", value_name = "N")]
    max: Option<u32>,
    /// Continue after the page that printed this value.
    #[arg(long, env = "HARK_GROUP_MESSAGES_AFTER", value_name = "TEXT")]
    after: Option<String>,
}

pub(super) async fn create(args: CreateArgs, context: &mut Context) -> Outcome {
    if !args.queue {
        return Err(Failure::usage(
            "a consumer group is created by its first member; add --queue to create a work queue",
        ));
    }
    let request = Request::post(&["admin", "groups"]).json(&CreateGroupRequest {
        name: args.name,
        kind: GroupKind::Queue,
        topic: args.topic.map(|it| it.to_string()),
        from: args.from,
        config: Some(args.settings.into()),
    });
    show_settings(&request.harmless(), context).await
}

/// Changes a queue's settings. Without options it only shows them, which needs only the right to describe the queue.
pub(super) async fn config(args: ConfigArgs, context: &mut Context) -> Outcome {
    let change = QueueConfigRequest::from(args.settings);
    let request = if change == QueueConfigRequest::default() {
        group_request(&args.name, Request::get, &[])?
    } else {
        group_request(&args.name, Request::patch, &[])?.json(&change)
    };
    show_settings(&request, context).await
}

pub(super) async fn messages(args: MessagesArgs, context: &mut Context) -> Outcome {
    let request = group_request(&args.name, Request::get, &["messages"])?
        .query_opt("state", args.state)
        .query_opt("max", args.max)
        .query_opt("after", args.after);
    let page: QueueMessagesAnswer<'_> = context.client.call(&request).await?;
    context
        .out
        .show(&page, || queue_table::messages(&page.messages))?;
    if let Some(next) = &page.next {
        note(&format!("hark: continue with --after {}", escaped(next)));
    }
    Ok(())
}

/// Repeats the request until `max` or all failed messages are redriven, or the queue accepts no more.
pub(super) async fn redrive(name: &str, mut max: Option<u64>, context: &mut Context) -> Outcome {
    let request = group_request(name, Request::post, &["redrive"])?;
    let mut count = 0;
    let (remaining, is_complete) = loop {
        let left = max.map(|max| max.saturating_sub(count));
        let request = request.clone().json(&RedriveRequest {
            max: left,
            messages: None,
        });
        let step: RedriveAnswer = context.client.call(&request).await.inspect_err(|_| {
            if count > 0 {
                note(&format!("hark: redrove {}", counted(count, "message")));
            }
        })?;
        count += step.count;

        // Never raise the target count. Otherwise messages that fail again during the command could keep it running
        // forever.
        let goal = max.unwrap_or(u64::MAX).min(count + step.remaining);
        max = Some(goal);
        if count >= goal || step.count == 0 {
            break (step.remaining, count >= goal);
        }
    };

    show_count("redrove", &RedriveAnswer { count, remaining }, context)?;
    if is_complete {
        return Ok(());
    }

    let why = "the queue accepts no more messages now; run the command again when its workers have \
               finished some, or raise its --max-open";
    Err(Failure::new(Exit::Busy, why))
}

pub(super) async fn discard(name: &str, context: &mut Context) -> Outcome {
    let request = group_request(name, Request::delete, &["failed"])?;
    show_count("discarded", &context.client.call(&request).await?, context)
}

/// Redrives or discards chosen messages. Both routes take the same body.
pub(super) async fn dispose(
    name: &str,
    route: &str,
    verb: &str,
    mut messages: Vec<MessagePosition>,
    context: &mut Context,
) -> Outcome {
    messages.sort_by_key(|it| (it.partition, it.offset));
    messages.dedup();
    let chosen = messages.len() as u64;

    let messages = ChosenMessages(messages);
    let request = group_request(name, Request::post, &[route])?.json(&DiscardRequest { messages });
    let answer: RedriveAnswer = context.client.call(&request).await?;
    show_count(verb, &answer, context)?;

    match chosen.saturating_sub(answer.count) {
        0 => Ok(()),
        left => Err(Failure::refused(format!(
            "could not {route} {}; `hark group messages {name}` lists those that can be chosen, with their states",
            counted(left, "message")
        ))),
    }
}

pub(super) fn position(text: &str) -> Result<MessagePosition, &'static str> {
    let parsed = text.split_once(':').and_then(|(partition, offset)| {
        Some(MessagePosition {
            partition: partition.parse().ok()?,
            offset: offset.parse().ok()?,
        })
    });
    parsed.ok_or("a message is named by its partition and offset, such as 0:41")
}

async fn show_settings(request: &Request, context: &mut Context) -> Outcome {
    let group: GroupAnswer = context.client.call(request).await?;
    let Some(queue) = &group.queue else {
        let why = "this group is a consumer group, and only a queue has settings";
        return Err(Failure::refused(why));
    };
    context
        .out
        .show(&group, || queue_table::settings(&group.name, queue))
}

fn show_count(verb: &str, answer: &RedriveAnswer, context: &mut Context) -> Outcome {
    let mut line = format!("{verb} {}", counted(answer.count, "message"));
    if answer.remaining > 0 {
        line += &format!("; {} left", counted(answer.remaining, "failed message"));
    }
    context.out.show_line(answer, &line)
}

impl From<SettingsArgs> for QueueConfigRequest {
    fn from(args: SettingsArgs) -> Self {
        let duration = |setting: SettingUpdate<Span>| setting.0.map(|span| millis(span.0));
        Self {
            lease_ms: args.lease.map(duration),
            max_attempts: args.max_attempts.map(|it| it.0),
            retry_ms: args.retry.map(duration),
            retry_max_ms: args.retry_max.map(duration),
            key_order: args.key_order.map(Some),
            failed_topic: args
                .failed_topic
                .map(|it| it.0.map(|name| name.to_string())),
            paused: args.paused.map(Some),
            max_open: args.max_open.map(|it| it.0),
        }
    }
}
