//! `hark simulate`: runs the production gossip state machine on a simulated network, to show how messages spread over
//! many nodes.

mod picture;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use indicatif::ProgressBar;
use overlay::Peer;
use overlay::spread::Timings;
use overlay::swarm::{GossipSimulation, Options, SpreadMeasurements};
use serde::Serialize;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::{Out, Table, note};
use terminal::time::millis;
use terminal::units::Span;
use traffic::progress::styled;
use user_input::settings::Settings;

/// A million simulated nodes take about 7 GB of memory. A real cluster has at most 65,536 nodes.
const NODES_MAX: u32 = 1_000_000;
const MESSAGES_MAX: u32 = 10_000;
/// Simulated time allowed for a message to reach all nodes.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(60);

/// The legend appended to `--help`.
const COLUMNS: &str = "\
Each line is one message:
  REACHED        live nodes that got the message
  LAST AFTER     time until the last of them had it
  HOPS           longest way, in nodes
  REDUNDANCY     unnecessary copies for each node that got the message
  BUSIEST SENT   most copies sent by one node
  OTHER PACKETS  acknowledgements, signs of life and comparisons";

#[derive(Debug, Args)]
#[command(after_help = COLUMNS)]
pub struct SimulateArgs {
    /// Number of nodes, 2 to 1000000. A million take 7 GB of memory and up to two minutes for each
    /// message.
    #[arg(
        long,
        env = "HARK_SIMULATE_NODES",
        value_name = "N",
        default_value_t = 1_000
    )]
    nodes: u32,
    /// Number of messages, published sequentially from random nodes.
    #[arg(
        long,
        env = "HARK_SIMULATE_MESSAGES",
        value_name = "N",
        default_value_t = 10
    )]
    messages: u32,
    /// Share of lost packets: 0.05 is one in twenty.
    #[arg(
        long,
        env = "HARK_SIMULATE_LOSS",
        value_name = "SHARE",
        default_value_t = 0.0
    )]
    loss: f64,
    /// Share of nodes that fail before the first message.
    #[arg(
        long,
        env = "HARK_SIMULATE_KILL",
        value_name = "SHARE",
        default_value_t = 0.0
    )]
    kill: f64,
    /// Minimum packet latency.
    #[arg(
        long,
        env = "HARK_SIMULATE_LATENCY",
        value_name = "DURATION",
        default_value = "10ms"
    )]
    latency: Span,
    /// Maximum packet latency.
    #[arg(
        long,
        env = "HARK_SIMULATE_LATENCY_MAX",
        value_name = "DURATION",
        default_value = "50ms"
    )]
    latency_max: Span,
    /// Acknowledgement timeout, after which a node sends the message to another node.
    #[arg(
        long,
        env = "HARK_SIMULATE_PATIENCE",
        value_name = "DURATION",
        default_value = "300ms"
    )]
    patience: Span,
    /// Seed; the same number gives the same result [default: random].
    #[arg(long, env = "HARK_SIMULATE_SEED", value_name = "N")]
    seed: Option<u64>,
    /// Write a picture of how the first message spread to this file, as SVG.
    #[arg(long, env = "HARK_SIMULATE_PICTURE", value_name = "FILE")]
    picture: Option<PathBuf>,
}

#[derive(Debug, Serialize)]
struct Report {
    nodes: u32,
    alive: u64,
    seed: u64,
    messages: Vec<BroadcastReport>,
}

#[derive(Debug, Serialize)]
struct BroadcastReport {
    from: u32,
    /// Number of other live nodes that received the message.
    reached: u64,
    /// Time until the last node received it.
    last_ms: u64,
    /// The most hops that the message took to reach any node.
    hops: u32,
    /// Transmissions per node reached, minus one. It is 0 if no transmission was redundant.
    redundancy: f64,
    /// Highest number of transmissions by one node.
    busiest: u64,
    /// Acknowledgements, heartbeats and anti-entropy packets.
    other_packets: u64,
}

pub fn run(args: &SimulateArgs, settings: &Settings) -> Outcome {
    args.check()?;

    let seed = args.seed.unwrap_or_else(super::verify::any_seed);
    let mut swarm = GossipSimulation::new(args.options(seed));
    let first = Peer(args.origin(seed, 0));
    swarm.kill(args.kill, first);
    let alive = (0..args.nodes).filter(|id| swarm.is_up(Peer(*id))).count() as u64;
    if alive < 2 {
        let why = format!(
            "--kill {}: only one node is left; lower it, or raise --nodes",
            args.kill
        );
        return Err(Failure::usage(why));
    }

    let mut report = Report {
        nodes: args.nodes,
        alive,
        seed,
        messages: Vec::new(),
    };
    let bar = ProgressBar::new(args.messages.into());
    let bar = styled(bar, "{pos}/{len} messages {bar:20} {msg}");
    for number in 0..args.messages {
        let from = args.next_alive(&swarm, args.origin(seed, number));
        let spreading = swarm.publish(from, SPREAD_TIMEOUT);
        if let Some(path) = args.picture.as_ref().filter(|_| number == 0) {
            let drawn = picture::draw(&swarm, from, &spreading);
            let what = format!("write {}", path.display());
            std::fs::write(path, drawn).while_doing(&what)?;
        }

        let message = BroadcastReport::new(from, &spreading);
        bar.set_message(format!("{} ms to all nodes", message.last_ms));
        bar.inc(1);
        report.messages.push(message);
    }
    bar.finish_and_clear();

    Out::new(settings.format)?.show(&report, || report.table())?;
    if args.seed.is_none() {
        note(&format!("hark: --seed {seed} gives the same result again"));
    }
    if let Some(path) = &args.picture {
        note(&format!("hark: a picture is in {}", path.display()));
    }

    let has_reached_all = report.messages.iter().all(|it| it.reached + 1 == alive);
    if !has_reached_all {
        return Err(Failure::failed(format!(
            "not all nodes were reached within {} s",
            SPREAD_TIMEOUT.as_secs()
        )));
    }
    Ok(())
}

impl SimulateArgs {
    fn check(&self) -> Outcome {
        let is_share = |share: f64| (0.0..1.0).contains(&share);
        let why = if !(2..=NODES_MAX).contains(&self.nodes) {
            format!("--nodes {}: must be 2 to {NODES_MAX}", self.nodes)
        } else if !(1..=MESSAGES_MAX).contains(&self.messages) {
            format!("--messages {}: must be 1 to {MESSAGES_MAX}", self.messages)
        } else if !is_share(self.loss) {
            format!("--loss {}: a share from 0 to below 1", self.loss)
        } else if !is_share(self.kill) {
            format!("--kill {}: a share from 0 to below 1", self.kill)
        } else if self.latency.0 > self.latency_max.0 {
            let least = self.latency;
            let most = self.latency_max;
            format!("--latency {least} is more than --latency-max {most}")
        } else if self.patience.0.is_zero() {
            "--patience: must be greater than zero".to_owned()
        } else {
            return Ok(());
        };
        Err(Failure::usage(why))
    }

    fn options(&self, seed: u64) -> Options {
        Options {
            nodes: self.nodes,
            seed,
            loss: self.loss,
            latency: (self.latency.0, self.latency_max.0),
            timings: Timings {
                ack_timeout: self.patience.0,
                suspicion: Duration::from_secs(5),
                announce_interval: Duration::from_millis(100),
                announce_interval_max: Duration::from_secs(10),
                pull_after: 4 * self.patience.0,
            },
        }
    }

    /// Picks a pseudo-random publisher for message `number`. The node may be dead.
    fn origin(&self, seed: u64, number: u32) -> u32 {
        let mixed = (seed ^ u64::from(number)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        ((mixed >> 32) % u64::from(self.nodes)) as u32
    }

    fn next_alive(&self, swarm: &GossipSimulation, from: u32) -> Peer {
        let mut all = (from..self.nodes).chain(0..from).map(Peer);
        all.find(|peer| swarm.is_up(*peer)).unwrap_or(Peer(from))
    }
}

impl BroadcastReport {
    fn new(from: Peer, spreading: &SpreadMeasurements) -> Self {
        Self {
            from: from.0,
            reached: spreading.deliveries(),
            last_ms: millis(spreading.last()),
            hops: spreading.hops_max(),
            redundancy: (spreading.redundancy() * 1000.0).round() / 1000.0,
            busiest: spreading.sends_max,
            other_packets: spreading.others,
        }
    }
}

impl Report {
    fn table(&self) -> Table {
        let header = [
            "FROM",
            "REACHED",
            "LAST AFTER",
            "HOPS",
            "REDUNDANCY",
            "BUSIEST SENT",
            "OTHER PACKETS",
        ];
        let mut table = Table::new(&header);
        for message in &self.messages {
            table.row([
                message.from.to_string(),
                format!("{} of {}", message.reached, self.alive - 1),
                format!("{} ms", message.last_ms),
                message.hops.to_string(),
                format!("{:.3}", message.redundancy),
                message.busiest.to_string(),
                message.other_packets.to_string(),
            ]);
        }
        table
    }
}
