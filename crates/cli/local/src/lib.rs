//! `hark local`: a cluster of real nodes on this machine, for trying things out.
//!
//! One directory holds a data directory for each node, and a file that lists the nodes and their processes. Process ids
//! are reused, so a process is signalled only if its start time also matches.

mod cluster;
mod extra_ports;
pub mod forming;
mod show;
mod variables;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
pub use cluster::{LocalCluster, LocalNode};
use harness::Signal;
pub use show::try_out;
use terminal::context::block_on;
use terminal::exit::{Failure, Outcome};
use terminal::output::{Out, note};
use terminal::units::Span;
use user_input::settings::Settings;

/// Time allowed for a node to start responding, or to exit after a signal.
const NODE_TIMEOUT: Duration = Duration::from_secs(20);
const OTHER_PORTS: &str = "start another cluster with --dir and --base-port";

pub const DIR_DEFAULT: &str = "hark-local";
pub const DIR_VARIABLE: &str = "HARK_LOCAL_DIR";

/// Subcommands of `hark local`.
#[derive(Debug, Subcommand)]
#[command(arg_required_else_help = true)]
pub enum LocalCommand {
    /// Start a cluster, or its stopped nodes.
    Up(UpArgs),
    /// Stop all nodes; their data stays.
    Down(DownArgs),
    /// Show the nodes and their cluster.
    Status(DirArgs),
    /// Kill a node, like a crash (SIGKILL).
    Kill(NodeArgs),
    /// Stop a node (SIGTERM).
    Stop(NodeArgs),
    /// Start a stopped node.
    Start(NodeArgs),
    /// Show the last lines of a node's log.
    Logs(NodeArgs),
}

/// The option that selects the local cluster.
#[derive(Debug, Args)]
pub struct DirArgs {
    /// Directory of the local cluster.
    #[arg(
        long,
        env = DIR_VARIABLE,
        value_name = "DIR",
        default_value = DIR_DEFAULT
    )]
    dir: PathBuf,
}

/// Options of `hark local up`.
#[derive(Debug, Args)]
pub struct UpArgs {
    #[command(flatten)]
    cluster: DirArgs,
    /// Number of nodes [default: 3, or as many as there are].
    #[arg(long, env = "HARK_LOCAL_NODES", value_name = "N")]
    nodes: Option<u16>,
    /// First HTTP port. HTTP ports count up from here, peer ports from 876 above it [default:
    /// 7070].
    #[arg(long, env = "HARK_LOCAL_BASE_PORT", value_name = "PORT")]
    base_port: Option<u16>,
    /// Time to wait until all nodes see each other and the voters are chosen.
    #[arg(
        long,
        env = "HARK_LOCAL_TIMEOUT",
        value_name = "DURATION",
        default_value = "30s"
    )]
    timeout: Span,
    /// Options for `hark serve` on every node, after `--`. Variables such as HARK_RETENTION reach
    /// the nodes too; those for a single node, such as HARK_HTTP, do not. The first node opens
    /// port 9092 for Kafka clients and 1883 for MQTT clients if they are free, or the ports in
    /// HARK_KAFKA and HARK_MQTT.
    #[arg(last = true, value_name = "SERVE-OPTION")]
    serve: Vec<String>,
}

/// Options of `hark local down`.
#[derive(Debug, Args)]
pub struct DownArgs {
    #[command(flatten)]
    cluster: DirArgs,
    /// Delete the data too; needs --yes.
    #[arg(long, env = "HARK_LOCAL_WIPE")]
    wipe: bool,
    /// Do not ask.
    #[arg(long)]
    yes: bool,
}

/// One node of the local cluster.
#[derive(Debug, Args)]
pub struct NodeArgs {
    /// The node's id in decimal (3) or binary (011, 0b11), or the name of its directory (node-3).
    #[arg(value_name = "NODE")]
    node: String,
    #[command(flatten)]
    cluster: DirArgs,
}

pub fn run(command: LocalCommand, settings: &Settings) -> Outcome {
    block_on(Box::pin(dispatch(command, settings)))
}

async fn dispatch(command: LocalCommand, settings: &Settings) -> Outcome {
    let mut out = Out::new(settings.format)?;
    match command {
        LocalCommand::Up(args) => up(args, settings, &mut out).await,
        LocalCommand::Down(args) => down(&args, &mut out),
        LocalCommand::Status(cluster) => {
            show::status(&LocalCluster::open(&cluster.dir)?, &mut out).await
        }
        LocalCommand::Kill(args) => end(&args, Signal::KILL, &mut out),
        LocalCommand::Stop(args) => end(&args, Signal::TERM, &mut out),
        LocalCommand::Start(args) => start_one(&args, settings, &mut out).await,
        LocalCommand::Logs(args) => {
            let cluster = LocalCluster::open(&args.cluster.dir)?;
            let node = cluster.node(cluster.resolve(&args.node)?)?;
            show::logs(&cluster, node, &mut out)
        }
    }?;
    out.flush()
}

/// Starts all stopped nodes, and waits until the cluster has formed.
async fn up(args: UpArgs, settings: &Settings, out: &mut Out) -> Outcome {
    variables::check(&args.serve, settings)?;
    let has_settings = !args.serve.is_empty() || !variables::inherited().is_empty();
    let mut cluster =
        LocalCluster::open_or_create(&args.cluster.dir, args.nodes, args.base_port, args.serve)?;
    let idle = cluster.ids(|node| !node.is_running());
    if idle.is_empty() {
        return Err(Failure::refused(format!(
            "the cluster in {} runs already; look with `{}`, or stop it with `{}`",
            args.cluster.dir.display(),
            cluster.command("status"),
            cluster.command("down")
        )));
    }
    for id in &idle {
        let node = cluster.node(*id)?;
        node.check_ports(OTHER_PORTS)?;
    }
    if has_settings && idle.len() < cluster.nodes().count() {
        note("hark: the nodes that are running keep the settings that they were started with");
    }
    for id in idle {
        cluster.start(id)?;
    }
    show::formed(&mut cluster, args.timeout.0, out).await
}

/// Sends SIGTERM to all nodes, and kills those that do not exit in time.
fn down(args: &DownArgs, out: &mut Out) -> Outcome {
    if args.wipe && !args.yes {
        return Err(Failure::usage(
            "--wipe removes all records of the local cluster permanently; repeat it with --yes",
        ));
    }
    let mut cluster = LocalCluster::open(&args.cluster.dir)?;
    let running = cluster.ids(LocalNode::is_running);
    for id in &running {
        cluster.node(*id)?.signal(Signal::TERM)?;
    }
    for id in &running {
        cluster.node(*id)?.kill_after(NODE_TIMEOUT)?;
        cluster.forget_process(*id)?;
    }
    if args.wipe {
        cluster.wipe()?;
    }
    show::print_stopped("stopped", &running, args.wipe, out)
}

fn end(args: &NodeArgs, signal: Signal, out: &mut Out) -> Outcome {
    let mut cluster = LocalCluster::open(&args.cluster.dir)?;
    let id = cluster.resolve(&args.node)?;
    let node = cluster.node(id)?;
    if !node.is_running() {
        return Err(Failure::refused(format!("node {id} is not running")));
    }
    node.signal(signal)?;
    if !node.wait_for_exit(NODE_TIMEOUT) {
        return Err(Failure::timeout(format!(
            "node {id} has not ended yet; look with `{}`",
            cluster.command("status")
        )));
    }
    cluster.forget_process(id)?;
    let how = match signal {
        Signal::KILL => "killed",
        _ => "stopped",
    };
    show::print_stopped(how, &[id], false, out)
}

async fn start_one(args: &NodeArgs, settings: &Settings, out: &mut Out) -> Outcome {
    variables::check(&[], settings)?;
    let mut cluster = LocalCluster::open(&args.cluster.dir)?;
    let id = cluster.resolve(&args.node)?;
    if cluster.node(id)?.is_running() {
        return Err(Failure::refused(format!("node {id} is already running")));
    }
    // Check the ports first, or another program that listens there could be mistaken for the started node.
    let free = cluster.node(id)?.check_ports(OTHER_PORTS);
    free.map_err(|failure| Failure::failed(failure.message))?;
    cluster.start(id)?;
    show::print_started(&cluster, id, out).await
}
