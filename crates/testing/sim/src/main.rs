//! The simulator's command line.

#![expect(clippy::print_stdout, reason = "the report is for a person or a log")]

mod histories;

use std::process::ExitCode;

use sim::cluster::replicas::histories::History;
use sim::cluster::replicas::{Report, Scenario};
use sim::cluster::{pure, whole};
use sim::crash::CrashRun;
use sim::{Violation, chaos, crash, flip, offsets, rare_faults};

const USAGE: &str =
    "usage: sim [crash|flip|chaos|all|quick|pure|cluster|scripts|quick-cluster|replicas|quick-replicas|gossip|retries|new-topics|access|queues|scheduled|keys|transactions|edge|mqtt|histories|long-histories|history TEXT|offsets|rare-faults] [--seed N] [--seeds COUNT] [--steps N] [--skip N] [--every N] [--op N] [--per-page N] [--trace]

crash   cut the power at every disk operation of a trace, in four ways
flip    flip bits in every file
chaos   mixed faults, COUNT seeds from N on
all     crash, flip and chaos (default)
quick   a sample of the three, in about five seconds
pure    the control plane's state machines on a mock of Raft, COUNT seeds from N on
cluster the full control plane, including Raft, COUNT seeds from N on
scripts scripted leader failures, on COUNT seeds from N on
quick-cluster
        a sample of pure, cluster and scripts
replicas
        brokers with replicated partitions, COUNT seeds from N on
quick-replicas
        a sample of replicas
gossip  brokers with a gossip topic, COUNT seeds from N on
retries brokers whose publishers retry on other nodes of a gossip topic, COUNT seeds from N on
new-topics
        brokers that create topics without a majority, COUNT seeds from N on
access  brokers whose users lose their rights, COUNT seeds from N on
queues  brokers with a work queue, COUNT seeds from N on
scheduled
        brokers with delayed messages and one wrong clock, COUNT seeds from N on
keys    brokers with lookups and conditional publishes, COUNT seeds from N on
transactions
        brokers with transactions of both protocols and of single requests, COUNT seeds from N on
edge    brokers with a gossip topic and an edge node, COUNT seeds from N on
mqtt    brokers with MQTT clients that change nodes, COUNT seeds from N on
histories
        all histories of a topic with --steps steps (4), or a part of them with --skip and --every
long-histories
        random histories of a topic, COUNT seeds from N on
history TEXT
        one history, such as 'gossip; publish 0; stop 2; switch 1; restore'
offsets one partition through restored disks and changes of mode, COUNT schedules from N on
rare-faults
        scripted faults of disks and gossip topics, on COUNT seeds from N on
--op N  cuts the power at that operation only, and shows what led to a violation
--per-page N  flips that many random bits in each 4 KiB
--trace prints the trace of the seed and does nothing else";

const DISK_STEPS: usize = 1000;
const CHAOS_SEEDS: u64 = 200;
const QUICK_REPLICA_SEEDS: u64 = 20;

#[derive(Clone)]
struct Args {
    seed: u64,
    seeds: u64,
    steps: Option<usize>,
    skip: usize,
    every: usize,
    history: Option<History>,
    op: Option<u64>,
    /// Random bit flips per 4 KiB.
    per_page: u64,
    trace: bool,
}

impl Args {
    fn sample(&self, seeds: u64) -> Self {
        Self {
            seeds,
            ..self.clone()
        }
    }

    fn disk_steps(&self) -> usize {
        self.steps.unwrap_or(DISK_STEPS)
    }
}

fn main() -> ExitCode {
    let Some((what, args)) = parse(std::env::args().skip(1)) else {
        println!("{USAGE}");
        return ExitCode::from(2);
    };
    let scenario = Scenario::ALL.into_iter().find(|it| it.name() == what);
    let result = match (what.as_str(), scenario) {
        _ if let Some(history) = &args.history => histories::replay(history, &args),
        _ if args.trace => print_trace(&what, scenario, &args),
        ("histories", _) => histories::enumerate(&args),
        (_, Some(Scenario::Histories)) => histories::draw(&args),
        (_, Some(scenario)) => every_broker_seed(scenario, &args),
        ("crash", _) => every_crash(&args),
        ("flip", _) => every_flip(&args),
        ("chaos", _) => every_chaos(&args),
        ("quick", _) => quick(&args),
        ("pure", _) => every_pure(&args),
        ("cluster", _) => every_cluster(&args),
        ("scripts", _) => every_script(&args),
        ("quick-cluster", _) => quick_cluster(&args),
        ("quick-replicas", _) => {
            every_broker_seed(Scenario::Replicas, &args.sample(QUICK_REPLICA_SEEDS))
        }
        ("offsets", _) => every_offset_schedule(&args),
        ("rare-faults", _) => run_seeds(&args, "rare-faults", rare_faults::run).map(drop),
        _ => every_crash(&args)
            .and_then(|()| every_flip(&args))
            .and_then(|()| every_chaos(&args)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            println!("{failure}");
            ExitCode::FAILURE
        }
    }
}

fn parse(mut words: impl Iterator<Item = String>) -> Option<(String, Args)> {
    let mut what = "all".to_owned();
    let mut args = Args {
        seed: 1,
        seeds: CHAOS_SEEDS,
        steps: None,
        skip: 0,
        every: 1,
        history: None,
        op: None,
        per_page: 40,
        trace: false,
    };
    while let Some(word) = words.next() {
        match word.as_str() {
            "crash" | "flip" | "chaos" | "all" | "quick" | "pure" | "cluster" | "scripts"
            | "quick-cluster" | "replicas" | "quick-replicas" | "gossip" | "retries"
            | "new-topics" | "access" | "queues" | "scheduled" | "keys" | "transactions"
            | "edge" | "mqtt" | "histories" | "long-histories" | "offsets" | "rare-faults" => {
                what = word;
            }
            "--seed" => args.seed = words.next()?.parse().ok()?,
            "--seeds" => args.seeds = words.next()?.parse().ok()?,
            "history" => {
                let history = words.next()?.parse();
                args.history = Some(history.inspect_err(|why| println!("{why}\n")).ok()?);
            }
            "--steps" => args.steps = Some(words.next()?.parse().ok()?),
            "--skip" => args.skip = words.next()?.parse().ok()?,
            "--every" => args.every = words.next()?.parse().ok().filter(|it| *it > 0)?,
            "--op" => args.op = Some(words.next()?.parse().ok()?),
            "--per-page" => args.per_page = words.next()?.parse().ok()?,
            "--trace" => args.trace = true,
            _ => return None,
        }
    }
    Some((what, args))
}

/// Formats a violation with the command that replays it.
fn failed(violation: &Violation, command: &str) -> String {
    format!("{violation}\nreplay: cargo run -p sim -- {command}")
}

fn run_seeds<R>(
    args: &Args,
    command: &str,
    run: impl Fn(u64) -> Result<R, Violation>,
) -> Result<Vec<R>, String> {
    let replay = |seed| format!("{command} --seed {seed} --seeds 1");
    (args.seed..args.seed.saturating_add(args.seeds))
        .map(|seed| {
            let result = sim::panics::catch(|| run(seed));
            result.map_err(|violation| failed(&violation, &replay(seed)))
        })
        .collect()
}

fn print_trace(what: &str, scenario: Option<Scenario>, args: &Args) -> Result<(), String> {
    let trace = match (what, scenario) {
        (_, Some(scenario)) => Ok(scenario.trace(args.seed)),
        ("chaos", _) => chaos::trace(args.seed),
        ("pure", _) => Ok(pure::trace(args.seed)),
        ("cluster", _) => Ok(whole::trace(args.seed)),
        _ => sim::trace(args.seed, args.disk_steps()),
    };
    print!("{}", trace.map_err(|violation| violation.to_string())?);
    Ok(())
}

fn every_crash(args: &Args) -> Result<(), String> {
    let command = format!("crash --seed {} --steps {}", args.seed, args.disk_steps());
    let report = crash::explore_all(args.seed, args.disk_steps(), args.op);
    let report = report.map_err(|violation| failed(&violation, &command))?;
    let points = report.crash_points;
    let recoveries = report.recoveries;
    println!("crash: {points} crash points, {recoveries} recoveries, all invariants hold");
    Ok(())
}

fn every_flip(args: &Args) -> Result<(), String> {
    let Args { seed, per_page, .. } = *args;
    let steps = args.disk_steps();
    let command = format!("flip --seed {seed} --steps {steps} --per-page {per_page}");
    let report = flip::explore(seed, steps, per_page);
    let report = report.map_err(|violation| failed(&violation, &command))?;
    println!(
        "flip: {} bits, {} refused, {} reported, {} harmless",
        report.flips, report.refused, report.reported, report.harmless
    );
    Ok(())
}

fn every_chaos(args: &Args) -> Result<(), String> {
    let mut lives = 0;
    let mut acks = 0;
    for report in run_seeds(args, "chaos", chaos::run)? {
        lives += report.lives;
        acks += report.acks;
    }
    println!(
        "chaos: {} seeds, {lives} crashes and restarts, {acks} acks at the end",
        args.seeds
    );
    Ok(())
}

fn every_pure(args: &Args) -> Result<(), String> {
    let mut commands = 0;
    let mut starts = 0;
    let mut terms = 0;
    let mut refused = 0;
    for report in run_seeds(args, "pure", pure::run)? {
        commands += report.commands;
        starts += report.starts;
        terms += report.terms;
        refused += report.refused;
    }
    println!(
        "pure: {} seeds, {commands} commands, {starts} starts, {refused} of them refused, {terms} terms",
        args.seeds
    );
    Ok(())
}

fn every_cluster(args: &Args) -> Result<(), String> {
    let mut agreed = 0;
    let mut acknowledged = 0;
    let mut starts = 0;
    let mut leaders = 0;
    let mut faults = whole::FaultCounts::default();
    for report in run_seeds(args, "cluster", whole::run)? {
        agreed += report.agreed;
        acknowledged += report.acknowledged;
        starts += report.starts;
        leaders += report.leaders;
        faults.add(&report.faults);
    }
    println!(
        "cluster: {} seeds, {agreed} entries, {acknowledged} acknowledged, {starts} starts, {leaders} leaders\n{faults}",
        args.seeds
    );
    Ok(())
}

fn every_broker_seed(scenario: Scenario, args: &Args) -> Result<(), String> {
    let reports = run_seeds(args, scenario.name(), |seed| scenario.run(seed))?;
    let sum = |count: fn(&Report) -> u64| reports.iter().map(count).sum::<u64>();
    let starts = sum(|it| it.starts);
    let acked = sum(|it| it.acknowledged);
    let slowest = reports.iter().map(|it| it.convergence).max();
    let summary = match scenario {
        Scenario::Replicas => format!(
            "{starts} starts, {acked} batches acknowledged, {} leaders",
            sum(|it| it.leaders)
        ),
        Scenario::Gossip => format!(
            "{starts} starts, {acked} batches acknowledged, {} gaps for lost ones, converged within {:?}",
            sum(|it| it.gaps),
            slowest.unwrap_or_default()
        ),
        Scenario::Histories => format!("{starts} starts"),
        Scenario::Retries => format!("{acked} batches, {} deliveries", sum(|it| it.deliveries)),
        Scenario::NewTopics => format!(
            "{acked} messages acknowledged, {} topics merged",
            sum(|it| it.merged)
        ),
        Scenario::Access => format!(
            "{acked} changes acknowledged, {} stale guards refused",
            sum(|it| it.stale_guards)
        ),
        Scenario::Queues => format!(
            "{acked} jobs, {} deliveries, {} jobs redriven",
            sum(|it| it.deliveries),
            sum(|it| it.redriven)
        ),
        Scenario::Scheduled => format!(
            "{acked} delayed messages, {} cancelled",
            sum(|it| it.cancelled)
        ),
        Scenario::Keys => format!(
            "{acked} increments, {} conflicts, {} lookups marked as outdated, {} changes of the topic",
            sum(|it| it.conflicts),
            sum(|it| it.outdated),
            sum(|it| it.switches)
        ),
        Scenario::Transactions => format!("{acked} committed, {} aborted", sum(|it| it.aborted)),
        Scenario::Edge => format!(
            "{acked} batches acknowledged, {} of them while away, {} records served while away",
            sum(|it| it.acknowledged_away),
            sum(|it| it.served_away)
        ),
        Scenario::Mqtt => format!(
            "{acked} publishes, {} of them while away, {} deliveries, {} resent, {} sessions moved, {} changes of mode",
            sum(|it| it.acknowledged_away),
            sum(|it| it.deliveries),
            sum(|it| it.resent),
            sum(|it| it.moves),
            sum(|it| it.switches)
        ),
    };
    println!("{}: {} seeds, {summary}", scenario.name(), args.seeds);
    Ok(())
}

fn every_offset_schedule(args: &Args) -> Result<(), String> {
    let appends = run_seeds(args, "offsets", offsets::run)?;
    let appends: u64 = appends.into_iter().map(u64::from).sum();
    println!(
        "offsets: {} schedules, {appends} appends, no offset was used twice",
        args.seeds
    );
    Ok(())
}

fn every_script(args: &Args) -> Result<(), String> {
    run_seeds(args, "scripts", |seed| {
        let mut scripts = whole::SCRIPTS.iter();
        scripts.try_for_each(|script| whole::play(script, seed).map(drop))
    })?;
    println!(
        "scripts: {} scenarios on {} seeds",
        whole::SCRIPTS.len(),
        args.seeds
    );
    Ok(())
}

fn quick_cluster(args: &Args) -> Result<(), String> {
    every_pure(&args.sample(120))?;
    every_script(&args.sample(1))?;
    every_cluster(&args.sample(12))
}

fn quick(args: &Args) -> Result<(), String> {
    let run = CrashRun {
        seed: args.seed,
        steps: 500,
        parts: 3,
        part: args.seed % 3,
        only: None,
    };
    let crashes = crash::explore(run);
    crashes.map_err(|violation| failed(&violation, &format!("quick --seed {}", args.seed)))?;
    every_chaos(&args.sample(60))?;
    for seed in chaos::KNOWN_SEEDS {
        every_chaos(&Args {
            seed,
            ..args.sample(1)
        })?;
    }
    every_flip(&Args {
        steps: Some(150),
        per_page: 4,
        ..args.clone()
    })
}
