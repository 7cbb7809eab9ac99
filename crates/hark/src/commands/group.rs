//! `hark group`: list, describe, reset and delete consumer groups.

mod table;

use clap::Subcommand;
use hark_client::Request;
use http_api::{DeletedAnswer, GroupAnswer, GroupsAnswer, ResetRequest};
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
    /// List groups.
    List {
        /// Only groups whose name contains this text, ignoring case.
        #[arg(long, env = "HARK_GROUP_LIST_CONTAINS", value_name = "TEXT")]
        contains: Option<String>,
        /// Only groups that read this topic.
        #[arg(long, env = "HARK_GROUP_LIST_TOPIC")]
        topic: Option<TopicName>,
    },
    /// Show one group: members, progress and lag, to find out why a consumer is stuck.
    Describe {
        /// The group.
        name: String,
    },
    /// Move a group without members to another position in a topic.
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
    },
    /// Delete a group without members, and its committed offsets.
    Delete {
        /// The group.
        name: String,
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
        GroupCommand::Reset { name, topic, from } => {
            let request = group_request(&name, Request::post, &["reset"])?;
            let request = request.json(&ResetRequest {
                topic: topic.to_string(),
                from,
            });
            let group: GroupAnswer = context.client.call(&request).await?;
            show(&group, &mut context.out)?;
        }
        GroupCommand::Delete { name } => {
            let request = group_request(&name, Request::delete, &[])?;
            let answer: DeletedAnswer = context.client.call(&request).await?;
            context.out.show(&answer, || {
                let mut table = Table::default();
                table.row([format!("deleted {}", answer.deleted)]);
                table
            })?;
        }
    }
    context.out.flush()
}

async fn list(request: &Request, context: &mut Context) -> Outcome {
    let answer: GroupsAnswer = context.client.call(request).await?;
    context.out.show(&answer, || table::list(&answer.groups))?;
    context.out.flush()?;
    for silent in &answer.unavailable {
        let who = match silent.node {
            Some(node) => format!("coordinated by node {node}"),
            None => "without a coordinator".to_owned(),
        };
        note(&format!(
            "hark: cannot list the groups {who}: {}",
            silent.reason
        ));
    }
    Ok(())
}

fn show(group: &GroupAnswer, out: &mut Out) -> Outcome {
    if out.format == Format::Json {
        return out.json(group);
    }
    out.line(&table::summary(group).text())?;
    out.line("")?;
    for finding in &group.diagnosis {
        out.line(&escaped(&finding.message))?;
        out.line(&format!("  {}", escaped(&finding.advice)))?;
        out.line("")?;
    }
    out.line(&table::members(group).text())?;
    for remark in table::remarks(group) {
        out.line(&escaped(&remark))?;
    }
    out.line("")?;
    out.line(&table::positions(group).text())?;
    let positions = group.commits.iter().chain(&group.uncommitted);
    let unknown = positions.filter_map(|it| Some((it, it.reason.as_ref()?)));
    for (it, reason) in unknown.take(NOTES_MAX) {
        let (topic, partition) = (&it.topic, it.partition);
        let reason = escaped(reason);
        out.line(&format!("partition {partition} of {topic}: {reason}"))?;
    }
    Ok(())
}
