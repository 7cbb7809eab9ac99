//! The command-line definition.
//!
//! Every option has a `HARK_…` environment variable; an empty variable counts as unset. There are three exceptions. The
//! confirmations `--yes`, `--lose-partitions`, `--last` and `--admin` have no variable, because they must be given each
//! time. `--check` has none, because such a variable would prevent every node from starting, and every restore from
//! running. The shorthands `--host`, `--port` and `--node_id` have none either.

mod empty;
mod help;
pub(crate) mod home;
#[cfg(test)]
mod manual;
#[cfg(test)]
mod options_page;
#[cfg(test)]
pub(crate) mod printed;
mod refusal;
pub(crate) mod secrets;
mod tips;
mod unused;
mod variables;

use std::ffi::{OsStr, OsString};

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use measure::{analyze, bench, load, simulate, verify};
use pubsub::{browse, key, last, publish, subscribe};
use serve::{discovery, export};
use terminal::advice;

use crate::commands::{
    acl, completions, group, init, issuer, node, ready, subscription, token, topic, user,
};
use crate::config::CommonOptions;

/// The global options, besides `--server`, that a suggested command needs to reach the same cluster.
const CONNECTION_OPTIONS: [&str; 7] = [
    "config",
    "user",
    "user-password-file",
    "token-file",
    "ca",
    "client-cert",
    "client-key",
];

/// Publish and subscribe: durable topics in one program, the node and its command line.
#[derive(Debug, Parser)]
#[command(name = "hark", version, max_term_width = 100)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub common: CommonOptions,
    /// The subcommand. Without one, the help is printed.
    #[command(subcommand)]
    pub command: Option<Command>,
    /// The connection options of the command line, for suggested commands.
    #[arg(skip)]
    pub connection: String,
    /// The values of all arguments, which may be misplaced secrets.
    #[arg(skip)]
    pub values: secrets::ArgumentValues,
    /// The connection options that the command does not use.
    #[arg(skip)]
    pub unused: unused::UnusedOptions,
    /// A warning for each environment variable whose name is probably mistyped.
    #[arg(skip)]
    pub mistyped_variables: Vec<String>,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a node.
    #[command(aliases = ["start", "run"])]
    Serve(Box<serve::ServeOptions>),
    /// Create the certificates and the key that protect a cluster and its clients.
    ///
    /// Without options, writes one secret file for all nodes, which each takes with --join.
    Init(init::InitArgs),
    /// Run a service that helps nodes find each other.
    Discovery(discovery::DiscoveryArgs),
    /// Create, list, describe, configure and delete topics.
    #[command(subcommand, alias = "topics")]
    Topic(topic::TopicCommand),
    /// Publish one message, or each line of standard input.
    #[command(aliases = ["publish", "produce", "send"])]
    Pub(publish::PublishArgs),
    /// Subscribe to topics and print their messages.
    #[command(aliases = ["consume", "read", "tail"])]
    Sub(subscribe::SubscribeArgs),
    /// Show the newest message of a topic, or of one of its keys.
    Last(last::LastArgs),
    /// Show the last messages of a topic, or search it.
    Browse(browse::BrowseArgs),
    /// Create, rotate and show keys for sealed (end-to-end encrypted) messages, and secrets for webhooks.
    #[command(subcommand)]
    Key(key::KeyCommand),
    /// Subscribe a node to a topic, so that it gets its gossip; to see messages, use `hark sub`.
    Subscribe(subscription::SubscribeNodeArgs),
    /// Unsubscribe a node from a topic.
    Unsubscribe(subscription::UnsubscribeNodeArgs),
    /// Show which nodes are subscribed to which topics.
    Subscribers,
    /// Administer consumer groups and work queues.
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// List and abort the transactions that hold readers back.
    #[command(subcommand)]
    Transaction(crate::commands::transaction::TransactionCommand),
    /// Show and delete MQTT sessions and retained messages.
    #[command(subcommand)]
    Mqtt(crate::commands::mqtt::MqttCommand),
    /// List, add, drain, replace, remove and recover nodes of the cluster.
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Add, list, change and delete users.
    #[command(subcommand)]
    User(user::UserCommand),
    /// Add, list and revoke login tokens for programs.
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Manage logins with JWT and OpenID Connect.
    #[command(subcommand)]
    Issuer(issuer::IssuerCommand),
    /// Manage the access rules of users.
    #[command(subcommand)]
    Acl(acl::AclCommand),
    /// Limit what each user may hold and transfer, and show who holds what.
    #[command(subcommand)]
    Quota(crate::commands::quota::QuotaCommand),
    /// Copy a running cluster into a directory, or bring that copy up to date.
    Backup(backup::save::BackupArgs),
    /// Restore a backup, or some of its topics, into a running cluster.
    Restore(backup::restore::RestoreArgs),
    /// Print or publish the messages in the data directory of a stopped node.
    Export(export::ExportArgs),
    /// Show the state of a node and of its cluster.
    Status,
    /// Check whether a node is ready, by exit code; needs no login.
    Ready(ready::ReadyArgs),
    /// Run a cluster on this machine, to try things out.
    #[command(subcommand)]
    Local(local::LocalCommand),
    /// Start, stop, upgrade and inspect the nodes on many machines over SSH.
    Fleet(fleet::FleetArgs),
    /// Send numbered messages from several senders at once, and measure how they arrive.
    Load(Box<load::LoadArgs>),
    /// Write messages, read them back, and report lost, duplicated or reordered ones.
    Verify(Box<verify::VerifyArgs>),
    /// Summarize the logs of `hark load` and `hark verify` as text, JSON or HTML.
    Analyze(analyze::AnalyzeArgs),
    /// Measure Hark and the limits of this machine.
    Bench(bench::BenchArgs),
    /// Show how messages of a gossip topic spread over many simulated nodes.
    Simulate(simulate::SimulateArgs),
    /// Print the completion script for a shell.
    Completions(completions::CompletionsArgs),
}

/// Parses the command line and the environment. Exits with code 2 if they are invalid.
pub(crate) fn parse() -> Cli {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    // Building the help takes longer than parsing, so it is built only if parsing fails or the help is requested.
    read(parser(), &arguments).unwrap_or_else(|_| explain(&arguments))
}

pub(crate) fn print_help() -> ! {
    explain(&["hark", "-h"].map(OsString::from))
}

/// Prints the help, the version or the error that these arguments lead to, and exits.
fn explain(arguments: &[OsString]) -> ! {
    let error = read(command(arguments), arguments).err();
    let error = error.unwrap_or_else(|| clap::Error::new(ErrorKind::InvalidSubcommand));
    refusal::end(&error, arguments)
}

/// Returns the parser with the complete help texts: the summary if `arguments` contains `-h`, or else the full help.
fn command(arguments: &[OsString]) -> clap::Command {
    let detail = if arguments.iter().any(|it| it == "-h") {
        help::HelpDetail::Summary
    } else {
        help::HelpDetail::Full
    };
    help::shape(secrets::hide_in_help(parser()), detail)
}

fn parser() -> clap::Command {
    home::in_options(empty::without_empty(Cli::command()))
}

fn read(mut command: clap::Command, arguments: &[OsString]) -> Result<Cli, clap::Error> {
    let matches = command.try_get_matches_from_mut(arguments);
    let matches = matches.map_err(|error| {
        let named = arguments
            .iter()
            .skip(1)
            .find_map(|it| command.find_subcommand(it));
        tips::improve(error, named.map_or("", clap::Command::get_name), arguments)
    })?;
    let mut cli = Cli::from_arg_matches(&matches)?;
    cli.common.names_server = matches.value_source("server") == Some(ValueSource::CommandLine);
    cli.common.login.origins = user_input::access::SettingOrigins::of(&matches);
    cli.connection = connection_options(&matches);
    cli.unused = unused::UnusedOptions::of(&matches);
    cli.mistyped_variables = variables::mistyped(&command);
    cli.values.add_matches(&command, &matches);
    if let (Some(Command::Serve(options)), Some((_, own))) =
        (&mut cli.command, matches.subcommand())
    {
        options.sources = serve::SettingSources::of_arguments(own);
    }
    Ok(cli)
}

/// Formats the connection options that were typed on the command line, for use in suggested commands.
///
/// Values from environment variables are omitted, because they also apply to the user's next command.
fn connection_options(matches: &ArgMatches) -> String {
    let typed = |id: &str| {
        let is_typed = matches.value_source(id) == Some(ValueSource::CommandLine);
        let values = matches.get_raw(id).filter(|_| is_typed)?;
        let values: Vec<_> = values.map(OsStr::to_string_lossy).collect();
        Some(values.join(","))
    };
    let server = typed("server").map(|servers| advice::server_options(&servers.into()));
    let mut options = server.unwrap_or_default();
    for name in CONNECTION_OPTIONS {
        let option = typed(&name.replace('-', "_")).map(|value| advice::option(name, &value));
        options.extend(option);
    }
    options
}

/// Returns the arguments of a command and of all commands below it.
fn all_arguments(command: &clap::Command) -> Vec<&clap::Arg> {
    let below = command.get_subcommands().flat_map(all_arguments);
    command.get_arguments().chain(below).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_passes_the_assertions_of_clap() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_global_option_is_repeated_in_advice() {
        let command = Cli::command();
        let global = command.get_arguments().filter(|it| it.is_global_set());
        let names = global.filter_map(clap::Arg::get_long);
        for name in names.filter(|name| *name != "output") {
            let arguments = ["hark", "topic", "list", &format!("--{name}"), "a b"];
            let cli = read(Cli::command(), &arguments.map(OsString::from)).unwrap();
            assert_eq!(cli.connection, format!(" --{name} 'a b'"));
        }
    }

    #[test]
    fn every_option_has_an_environment_variable() {
        let exempt = "help version yes lose-partitions last admin check host port node_id";
        let root = Cli::command();
        for option in all_arguments(&root)
            .into_iter()
            .filter(|it| !it.is_positional())
        {
            let long = option.get_long().unwrap_or_default();
            let variable = option.get_env().and_then(OsStr::to_str);
            let has_variable = variable.is_some_and(|name| name.starts_with("HARK_"));
            assert!(
                has_variable || exempt.split(' ').any(|it| it == long),
                "--{long}"
            );
        }
    }
}
