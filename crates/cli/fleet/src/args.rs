//! The options of `hark fleet`.

use std::path::PathBuf;

use clap::builder::{BoolishValueParser, NonEmptyStringValueParser};
use clap::{Args, Subcommand, value_parser};
use terminal::units::Span;

const HEADING: &str = "Fleet";

/// Options of `hark fleet`.
#[derive(Debug, Args)]
pub struct FleetArgs {
    /// The machines: a fleet file (TOML), or the peers file of the nodes (JSON).
    #[arg(help_heading = HEADING, global = true, long, short, env = "HARK_FLEET_FILE", value_name = "FILE",
          default_value = "fleet.toml")]
    pub(crate) file: PathBuf,
    /// Only these hosts of the file, separated by commas.
    #[arg(help_heading = HEADING, global = true, long, env = "HARK_FLEET_ONLY", value_name = "NAME",
          value_delimiter = ',')]
    pub(crate) only: Vec<String>,
    /// Print what would be done, and connect to no machine.
    #[arg(help_heading = HEADING, global = true, long, env = "HARK_FLEET_DRY_RUN",
          value_parser = BoolishValueParser::new())]
    pub(crate) dry_run: bool,
    /// Run each node as a plain process in this directory of its machine, instead of as a systemd
    /// service; {name} stands for the name of the host.
    #[arg(help_heading = HEADING, global = true, long, env = "HARK_FLEET_DIR", value_name = "DIR",
          value_parser = NonEmptyStringValueParser::new())]
    pub(crate) dir: Option<String>,
    /// An option for ssh, as in User=admin or IdentityFile=key.pem; can be repeated.
    #[arg(help_heading = HEADING, global = true, long, short = 'o', env = "HARK_FLEET_SSH_OPTION",
          value_name = "NAME=VALUE")]
    pub(crate) ssh_option: Vec<String>,
    /// Number of machines to work on in parallel.
    #[arg(help_heading = HEADING, global = true, long, env = "HARK_FLEET_PARALLEL", value_name = "N",
          default_value_t = 32, value_parser = value_parser!(u16).range(1..=256))]
    pub(crate) parallel: u16,
    /// Time allowed for a node to become ready and catch up.
    #[arg(help_heading = HEADING, global = true, long, short, env = "HARK_FLEET_TIMEOUT",
          value_name = "DURATION", default_value = "2m")]
    pub(crate) timeout: Span,
    #[command(subcommand)]
    pub(crate) command: FleetCommand,
}

#[derive(Debug, Subcommand)]
pub(crate) enum FleetCommand {
    /// Show whether each node runs and is ready, and its release.
    Status,
    /// Give each machine without a node its certificate, keys and peers.
    ///
    /// With --server, the new nodes also get the shared settings of that hub.
    Invite {
        /// Directory of the cluster's certificate authority; created for a new cluster [default:
        /// ./hark-cluster].
        #[arg(long, env = "HARK_FLEET_AUTHORITY", value_name = "DIR")]
        authority: Option<PathBuf>,
    },
    /// Start the nodes, and wait until they are ready.
    Start,
    /// Stop the nodes.
    Stop,
    /// Stop and start the nodes.
    Restart {
        /// Restart one node at a time, each when all copies are in sync, so that clients keep working.
        #[arg(long, env = "HARK_FLEET_ROLLING", value_parser = BoolishValueParser::new())]
        rolling: bool,
    },
    /// Install a program on the machines; nodes that run are restarted one after the other.
    Upgrade {
        /// A Debian package of Hark, or the program itself.
        #[arg(value_name = "FILE")]
        program: PathBuf,
    },
    /// Show or save the logs of the nodes.
    Logs(LogsArgs),
    /// Stop the nodes, and delete all their messages, topics and users.
    Clean {
        /// Do not ask.
        #[arg(long, short)]
        yes: bool,
    },
    /// Run a command on the machines. HARK_HOST is the name of each.
    Run {
        /// Give each command this file as its standard input.
        #[arg(long, env = "HARK_FLEET_INPUT", value_name = "FILE")]
        input: Option<PathBuf>,
        /// A shell command, in quotes if it has several words.
        #[arg(required_unless_present = "words", conflicts_with = "words")]
        command: Option<String>,
        /// Or a program and its arguments.
        #[arg(last = true, value_name = "PROGRAM")]
        words: Vec<String>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct LogsArgs {
    /// The last N lines of each [default: 20; with --to, all].
    #[arg(long, short = 'n', env = "HARK_FLEET_LINES", value_name = "N")]
    pub lines: Option<u32>,
    /// Keep printing new lines until Ctrl-C.
    #[arg(long, env = "HARK_FLEET_FOLLOW", value_parser = BoolishValueParser::new())]
    pub follow: bool,
    /// Save them as NAME.log in this directory.
    #[arg(
        long,
        env = "HARK_FLEET_TO",
        value_name = "DIR",
        conflicts_with = "follow"
    )]
    pub to: Option<PathBuf>,
}
