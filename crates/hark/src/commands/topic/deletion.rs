//! The commands and configuration changes that delete messages. Each of them warns the user first.

use clap::Args;
use hark_client::Request;
use http_api::{ConfigRequest, DeletedAnswer, EmptiedAnswer, PreviewAnswer};
use model::TopicName;
use terminal::context::{Context, delete_command};
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use terminal::text::{counted, escaped};
use user_input::prompt::{is_interactive, prompt};

#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    /// The topic, by its exact name.
    name: TopicName,
    /// Do not ask for confirmation; needed in scripts.
    #[arg(long)]
    yes: bool,
}

pub(super) async fn delete(args: &DeleteArgs, context: &mut Context) -> Outcome {
    confirm(args, &context.program, &delete_command(args.name.as_str()))?;
    let path = ["admin", "topics", args.name.as_str()];
    let answer: DeletedAnswer = context.client.call(&Request::delete(&path)).await?;
    let line = format!("deleted {}", answer.deleted);
    context.out.show_line(&answer, &line)
}

pub(super) async fn empty(args: &DeleteArgs, context: &mut Context) -> Outcome {
    confirm(args, &context.program, &empty_command(args.name.as_str()))?;
    let path = ["admin", "topics", args.name.as_str(), "empty"];
    let answer: EmptiedAnswer = context.client.call(&Request::post(&path)).await?;
    let kept = answer
        .kept
        .map(|it| {
            format!(
                "; kept {} in and behind open transactions (see `hark transaction list`)",
                counted(it, "record")
            )
        })
        .unwrap_or_default();
    let line = format!(
        "deleted {} of {}{kept}",
        counted(answer.records, "record"),
        answer.topic
    );
    context.out.show_line(&answer, &line)
}

pub(super) async fn show_preview(
    name: &TopicName,
    changes: &ConfigRequest,
    context: &mut Context,
) -> Outcome {
    let answer: PreviewAnswer = context.client.call(&preview(name, changes)).await?;
    context.out.show_text(&answer, || {
        if answer.warnings.is_empty() {
            "This change deletes no stored message.".to_owned()
        } else {
            Vec::from_iter(answer.warnings.iter().map(|it| escaped(it))).join("\n")
        }
    })?;
    note("hark: nothing was changed");
    Ok(())
}

/// Warns of a change that deletes messages. At a terminal it also asks for confirmation; in a script it continues.
pub(super) async fn confirm_change(
    name: &TopicName,
    changes: &ConfigRequest,
    yes: bool,
    context: &Context,
) -> Outcome {
    let may_delete = changes.retention_ms.is_some()
        || changes.retention_bytes.is_some()
        || changes.retention_policy.is_some()
        || changes.cleanup.is_some();
    if !may_delete {
        return Ok(());
    }
    // Ignore a failed preview. An earlier release does not support previews, and the change itself will report any
    // other error.
    let answer = context
        .client
        .call::<PreviewAnswer>(&preview(name, changes))
        .await;
    let warnings = answer.map(|it| it.warnings).unwrap_or_default();
    for warning in &warnings {
        note(&format!("hark: {name}: {}", escaped(warning)));
    }
    if warnings.is_empty() || yes || !is_interactive() {
        return Ok(());
    }
    match prompt("Continue? [y/N]")?.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::refused("nothing was changed")),
    }
}

fn empty_command(name: &str) -> String {
    delete_command(name).replacen("delete", "empty", 1)
}

fn preview(name: &TopicName, changes: &ConfigRequest) -> Request {
    Request::post(&["admin", "topics", name.as_str(), "preview"])
        .json(changes)
        .harmless()
}

/// Requires confirmation: either `--yes`, or the topic's name typed at a terminal.
fn confirm(args: &DeleteArgs, program: &str, command: &str) -> Outcome {
    if args.yes {
        return Ok(());
    }
    if !is_interactive() {
        return Err(Failure::usage(format!(
            "this deletes all records of '{}' permanently; to confirm, run: {program} {command}",
            args.name,
        )));
    }
    let question = format!(
        "This deletes all records of '{}' permanently. Type its name to confirm:",
        args.name
    );
    let typed = prompt(&question)?;
    if typed.trim() == args.name.as_str() {
        return Ok(());
    }
    Err(Failure::refused(
        "the name does not match; nothing was deleted",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::printed::assert_works;

    #[test]
    fn the_suggested_commands_work_for_any_name() {
        for name in ["precious", "-x", "--yes"] {
            assert_works(&format!("hark {}", delete_command(name)));
            assert_works(&format!("hark {}", empty_command(name)));
        }
    }
}
