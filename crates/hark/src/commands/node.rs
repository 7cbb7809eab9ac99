//! `hark node`: list the nodes of the cluster, invite, drain, confine, replace and remove them.

mod add;
mod clean;
mod confine;
pub(super) mod invite;
mod recover;
mod show;
#[cfg(test)]
mod testing;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use hark_client::Request;
use http_api::{ClusterAnswer, NodeRef};
use terminal::context::Context;
use terminal::exit::{Failure, Outcome};
use terminal::text::ID_DIGITS_MIN;
use user_input::prompt::{is_interactive, prompt};
use user_input::settings::{Settings, with_client};

use self::add::AddArgs;
use self::clean::CleanArgs;
use self::confine::ConfineArgs;
use self::invite::InviteArgs;
use self::recover::RecoverArgs;
pub(super) use self::show::{cluster_rows, nodes_table};

#[derive(Debug, Subcommand)]
#[command(arg_required_else_help = true)]
pub(crate) enum NodeCommand {
    #[command(flatten)]
    Remote(RemoteCommand),
    /// Restart a cluster from one survivor after a majority of its voters is lost permanently.
    Recover(RecoverArgs),
    /// Delete all data of a stopped node on this machine.
    Clean(CleanArgs),
}

/// Subcommands that call a running node.
#[derive(Debug, Subcommand)]
pub(crate) enum RemoteCommand {
    /// List all nodes.
    List,
    /// Write the file with which another machine joins the cluster.
    ///
    /// A first node that has run alone gets certificates, opens its peer port, and restarts by itself. For that, run this on its
    /// machine.
    Invite(InviteArgs),
    /// Print the command that starts another node.
    Add(AddArgs),
    /// Move a node's replicas to other nodes, and assign it no new ones.
    Drain {
        /// The node's name, or its id in decimal (3) or binary (011, 0b11).
        node: NodeRef,
    },
    /// Let a drained node host replicas again.
    Activate {
        /// The node's name, or its id in decimal (3) or binary (011, 0b11).
        node: NodeRef,
    },
    /// Limit an edge node to some topics and users, even before it joins.
    Confine(ConfineArgs),
    /// Give an edge node all topics and users again.
    Unconfine {
        /// The node's name, or its id in decimal (3) or binary (011, 0b11).
        node: NodeRef,
    },
    /// Declare a stopped node's data directory lost, so that the node can start with an empty one.
    Replace(IrreversibleArgs),
    /// Remove a node permanently; its id is never used again. Drain it first.
    Remove(IrreversibleArgs),
}

/// Arguments of `hark node replace` and `hark node remove`.
#[derive(Debug, Args)]
pub(crate) struct IrreversibleArgs {
    /// The node's name, or its id in decimal (3) or binary (011, 0b11).
    node: NodeRef,
    /// Accept the loss of records and committed offsets that only this node has.
    #[arg(long)]
    lose_partitions: bool,
    /// Do not ask for confirmation; needed in scripts.
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum IrreversibleChange {
    Replace,
    Remove,
}

pub(crate) fn run(command: NodeCommand, settings: &Settings, data: Option<PathBuf>) -> Outcome {
    match command {
        NodeCommand::Remote(command) => {
            with_client(settings, |context| run_remote(command, context))
        }
        NodeCommand::Clean(args) => clean::run(args, settings.format, data),
        NodeCommand::Recover(args) => recover::run(args, settings, data),
    }
}

async fn run_remote(command: RemoteCommand, mut context: Context) -> Outcome {
    let request = match command {
        RemoteCommand::List => Request::get(&["admin", "nodes"]),
        RemoteCommand::Invite(args) => return invite::run(&args, context).await,
        RemoteCommand::Add(args) => return add::run(&args, context).await,
        RemoteCommand::Drain { node } => change(&node, "drain"),
        RemoteCommand::Activate { node } => change(&node, "activate"),
        RemoteCommand::Confine(args) => return confine::run(args, context).await,
        RemoteCommand::Unconfine { node } => change(&node, "unconfine"),
        RemoteCommand::Replace(args) => {
            irreversible_request(&args, IrreversibleChange::Replace, &context.program)?
        }
        RemoteCommand::Remove(args) => {
            irreversible_request(&args, IrreversibleChange::Remove, &context.program)?
        }
    };
    let cluster: ClusterAnswer = context.client.call(&request).await?;
    context.out.show(&cluster, || nodes_table(&cluster))
}

/// Builds an idempotent request that changes a node's state.
fn change(node: &NodeRef, what: &str) -> Request {
    // Send an id such as 100 in the form `0b…`. Its decimal digits would also parse as a binary id, and could select
    // another node.
    let node = if argument(node) == node.to_string() {
        node.to_string()
    } else {
        exact(node)
    };
    Request::post(&["admin", "nodes", &node, what]).harmless()
}

/// Formats a node for a URL path. Ids get the prefix `0b`, so the server cannot mistake them for names.
fn exact(node: &NodeRef) -> String {
    match node {
        NodeRef::Id(id) => format!("0b{}", id.binary(1)),
        NodeRef::Name(name) => name.clone(),
    }
}

fn argument(node: &NodeRef) -> String {
    match node {
        NodeRef::Id(id) => id.argument().to_string(),
        NodeRef::Name(name) => name.clone(),
    }
}

fn irreversible_request(
    args: &IrreversibleArgs,
    what: IrreversibleChange,
    program: &str,
) -> Outcome<Request> {
    confirm(args, what, program)?;
    let id = exact(&args.node);
    let request = match what {
        IrreversibleChange::Replace => Request::post(&["admin", "nodes", &id, "replace"]),
        IrreversibleChange::Remove => Request::delete(&["admin", "nodes", &id]),
    };
    Ok(request.query_opt("lose_partitions", args.lose_partitions.then_some(true)))
}

/// Requires confirmation: either `--yes`, or the node's id or name typed at a terminal.
fn confirm(args: &IrreversibleArgs, what: IrreversibleChange, program: &str) -> Outcome {
    if args.yes {
        return Ok(());
    }
    let warning = what.warning(args);
    if !is_interactive() {
        let command = what.typed(args);
        return Err(Failure::usage(format!(
            "{warning} To confirm, run: {program} {command}"
        )));
    }
    let kind = match args.node {
        NodeRef::Id(_) => "id",
        NodeRef::Name(_) => "name",
    };
    let question = format!("{warning} Type its {kind} to confirm:");
    let typed = prompt(&question)?;
    if typed.trim().parse().as_ref() == Ok(&args.node) {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "the {kind} does not match; nothing was changed"
    )))
}

impl IrreversibleChange {
    /// Returns the equivalent command with `--yes`.
    fn typed(self, args: &IrreversibleArgs) -> String {
        let command = match self {
            Self::Replace => "replace",
            Self::Remove => "remove",
        };
        let loss = if args.lose_partitions {
            " --lose-partitions"
        } else {
            ""
        };
        match argument(&args.node) {
            name if name.starts_with('-') => format!("node {command}{loss} --yes -- {name}"),
            node => format!("node {command} {node}{loss} --yes"),
        }
    }

    fn warning(self, args: &IrreversibleArgs) -> String {
        let node = match &args.node {
            NodeRef::Id(id) => format!("node {id} ({})", id.binary(ID_DIGITS_MIN)),
            NodeRef::Name(name) => format!("node {name}"),
        };
        let loss = if args.lose_partitions {
            " Records and commits that only this node has will be lost."
        } else {
            ""
        };
        match self {
            Self::Replace => {
                format!("The data directory of {node} can never be used again after this.{loss}")
            }
            Self::Remove => {
                format!("{node} leaves the cluster permanently, and its id never comes back.{loss}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::cli::printed::assert_works;

    #[test]
    fn irreversible_changes_warn_first() {
        let args = |lose_partitions| IrreversibleArgs {
            node: NodeRef::Id(model::NodeId(5)),
            lose_partitions,
            yes: false,
        };
        let warning = [
            IrreversibleChange::Replace.warning(&args(false)),
            IrreversibleChange::Remove.warning(&args(true)),
        ];
        expect![[r#"
            The data directory of node 5 (101) can never be used again after this.
            node 5 (101) leaves the cluster permanently, and its id never comes back. Records and commits that only this node has will be lost."#]]
        .assert_eq(&warning.join("\n"));
        for what in [IrreversibleChange::Replace, IrreversibleChange::Remove] {
            for lose_partitions in [false, true] {
                assert_works(&format!("hark {}", what.typed(&args(lose_partitions))));
            }
        }
    }
}
