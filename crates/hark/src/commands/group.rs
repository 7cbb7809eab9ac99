//! `hark group`: the administration of consumer groups and work queues.

mod queue;
mod queue_table;
mod table;

use clap::Subcommand;
use hark_client::Request;
use http_api::{DeletedAnswer, GroupAnswer, GroupsAnswer, MessagePosition, ResetRequest};
use model::TopicName;
use pubsub::group_request;
use terminal::context::Context;
use terminal::exit::Outcome;
use terminal::output::{Format, Out, Table, note};
use terminal::text::escaped;

const NOTES_MAX: usize = 20;

#[derive(Debug, Subcommand)]
#[command(arg_required_else_help = true)]
pub(crate) enum GroupCommand {
    /// List consumer groups and queues.
    List {
        /// Only groups whose name contains this text, ignoring case.
        #[arg(long, env = "HARK_GROUP_LIST_CONTAINS", value_name = "TEXT")]
        contains: Option<String>,
        /// Only groups that read this topic.
        #[arg(long, env = "HARK_GROUP_LIST_TOPIC")]
        topic: Option<TopicName>,
    },
    /// Show one group or queue: its progress and lag, to find out why a consumer is stuck.
    Describe {
        /// The group.
        name: String,
    },
    /// Move a group without members to another position in a topic. A queue gives up its open messages.
    Reset {
        /// The group.
        name: String,
        /// The topic.
        topic: TopicName,
        /// New position: earliest, latest, an offset, @MILLISECONDS or an RFC 3339 time.
        #[arg(
            long,
            visible_alias = "to",
            env = "HARK_GROUP_RESET_FROM",
            value_name = "POSITION",
            default_value = "earliest"
        )]
        from: String,
        /// Move only this partition, for example past one bad message [default: all].
        #[arg(long, env = "HARK_GROUP_RESET_PARTITION", value_name = "N")]
        partition: Option<u32>,
        /// Show what would be skipped or repeated, and change nothing.
        #[arg(long, env = "HARK_GROUP_RESET_DRY_RUN")]
        dry_run: bool,
    },
    /// Delete a group without members, or a queue without workers, and its progress.
    Delete {
        /// The group.
        name: String,
    },
    /// Create a work queue.
    Create(queue::CreateArgs),
    /// Change the settings of a queue, or show them.
    Config(queue::ConfigArgs),
    /// List the open or failed messages of a queue, oldest first.
    Messages(queue::MessagesArgs),
    /// Deliver the failed messages of a queue again, with all their attempts.
    Redrive {
        /// The queue.
        name: String,
        /// Maximum number of messages, oldest first [default: all].
        #[arg(long, env = "HARK_GROUP_REDRIVE_MAX", value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
        max: Option<u64>,
        /// Only these failed or waiting messages, each as PARTITION:OFFSET.
        #[arg(value_name = "MESSAGE", value_parser = queue::position, conflicts_with = "max")]
        messages: Vec<MessagePosition>,
    },
    /// Give up the backlog of a queue while its workers run. Leased and failed messages stay, and no record is deleted.
    Purge {
        /// The queue.
        name: String,
    },
    /// Give up the failed messages of a queue, or chosen ones. Their records are not deleted.
    Discard {
        /// The queue.
        name: String,
        /// Only these open or failed messages, each as PARTITION:OFFSET.
        #[arg(value_name = "MESSAGE", value_parser = queue::position)]
        messages: Vec<MessagePosition>,
    },
}

pub(crate) async fn run(command: GroupCommand, mut context: Context) -> Outcome {
    match command {
        GroupCommand::List { contains, topic } => {
            let request = Request::get(&["admin", "groups"]).query_opt("contains", contains);
            list(&request.query_opt("topic", topic), &mut context).await?;
        }
        GroupCommand::Describe { name } => {
            let request = group_request(&name, Request::get, &[])?;
            let group: GroupAnswer = context.client.call(&request).await?;
            show(&group, &mut context.out)?;
        }
        GroupCommand::Reset {
            name,
            topic,
            from,
            partition,
            dry_run,
        } => {
            let request = group_request(&name, Request::post, &["reset"])?.json(&ResetRequest {
                topic: topic.to_string(),
                from,
                partition,
                dry_run: dry_run.then_some(true),
            });
            let group: GroupAnswer = context.client.call(&request).await?;

            if dry_run {
                let request = group_request(&name, Request::get, &[])?;
                let now: GroupAnswer = context.client.call(&request).await?;
                context
                    .out
                    .show(&group, || table::preview(topic.as_str(), &now, &group))?;
                note("hark: nothing was changed");
            } else {
                show(&group, &mut context.out)?;
            }
        }
        GroupCommand::Purge { name } => {
            let request = group_request(&name, Request::post, &["purge"])?;
            let group: GroupAnswer = context.client.call(&request).await?;
            show(&group, &mut context.out)?;
        }
        GroupCommand::Delete { name } => {
            let request = group_request(&name, Request::delete, &[])?;
            let answer: DeletedAnswer = context.client.call(&request).await?;
            let line = format!("deleted {}", answer.deleted);
            context.out.show_line(&answer, &line)?;
        }
        GroupCommand::Create(args) => queue::create(args, &mut context).await?,
        GroupCommand::Config(args) => queue::config(args, &mut context).await?,
        GroupCommand::Messages(args) => queue::messages(args, &mut context).await?,
        GroupCommand::Redrive {
            name,
            max,
            messages,
        } => {
            if messages.is_empty() {
                queue::redrive(&name, max, &mut context).await?;
            } else {
                queue::dispose(&name, "redrive", "redrove", messages, &mut context).await?;
            }
        }
        GroupCommand::Discard { name, messages } => {
            if messages.is_empty() {
                queue::discard(&name, &mut context).await?;
            } else {
                queue::dispose(&name, "discard", "discarded", messages, &mut context).await?;
            }
        }
    }

    context.out.flush()
}

async fn list(request: &Request, context: &mut Context) -> Outcome {
    let answer: GroupsAnswer = context.client.call(request).await?;
    context.out.show_text(&answer, || tables(&answer.groups))?;
    for silent in &answer.unavailable {
        let who = match silent.node {
            Some(node) => format!("coordinated by node {}", answer.node_names.label(node)),
            None => "without a coordinator".to_owned(),
        };
        note(&format!(
            "hark: cannot list the groups {who}: {}",
            silent.reason
        ));
    }
    Ok(())
}

/// Returns one table of the consumer groups and one of the queues. An empty table is omitted, unless both are empty.
fn tables(all: &[GroupAnswer]) -> String {
    let (queues, groups): (Vec<_>, Vec<_>) = all.iter().partition(|it| it.queue.is_some());
    let tables = [
        (queues.is_empty() || !groups.is_empty()).then(|| table::list(&groups).text()),
        (!queues.is_empty()).then(|| queue_table::list(&queues).text()),
    ];
    Vec::from_iter(tables.into_iter().flatten()).join("\n\n")
}

fn show(group: &GroupAnswer, out: &mut Out) -> Outcome {
    if out.format == Format::Json {
        return out.json(group);
    }

    let summary = match &group.queue {
        Some(queue) => queue_table::summary(group, queue),
        None => table::summary(group),
    };
    out.line(&summary.text())?;
    out.line("")?;

    for finding in &group.diagnosis {
        out.line(&escaped(&finding.message))?;
        out.line(&format!("  {}", escaped(&finding.advice)))?;
        out.line("")?;
    }

    if let Some(queue) = &group.queue {
        if !group.members.is_empty() {
            out.line(&table::members(group).text())?;
            out.line("")?;
        }
        let header = Table::new(&["SETTING", "VALUE"]);
        out.line(&queue_table::with_settings(header, queue).text())?;
    } else {
        out.line(&table::members(group).text())?;
        for remark in table::remarks(group) {
            out.line(&escaped(&remark))?;
        }
        out.line("")?;
        out.line(&table::positions(group).text())?;
    }

    let positions = group.commits.iter().chain(&group.uncommitted);
    let unknown = positions.filter_map(|it| Some((it, it.reason.as_ref()?)));
    for (position, reason) in unknown.take(NOTES_MAX) {
        let topic = &position.topic;
        let partition = position.partition;
        let reason = escaped(reason);
        out.line(&format!("partition {partition} of {topic}: {reason}"))?;
    }
    Ok(())
}
