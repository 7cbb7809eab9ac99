//! The simulator's command line.

#![expect(clippy::print_stdout, reason = "the report is for a person or a log")]

use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use sim::cluster::replicas::{self, access, gossip, new_topics, queues, scheduled};
use sim::cluster::{pure, whole};
use sim::crash::CrashRun;
use sim::{Violation, chaos, crash, epochs, flip, rare_faults};

const USAGE: &str =
    "usage: sim [crash|flip|chaos|all|quick|pure|cluster|scripts|quick-cluster|replicas|quick-replicas|gossip|new-topics|access|queues|scheduled|epochs|rare-faults] [--seed N] [--seeds COUNT] [--steps N] [--op N] [--per-page N] [--trace]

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
new-topics
        brokers that create topics without a majority, COUNT seeds from N on
access  brokers whose users lose their rights, COUNT seeds from N on
queues  brokers with a work queue, COUNT seeds from N on
scheduled
        brokers with delayed messages and one wrong clock, COUNT seeds from N on
epochs  origin log offsets after crashes and lost disks, COUNT schedules from N on
rare-faults
        scripted faults of disks and gossip topics, on COUNT seeds from N on
--op N  cuts the power at that operation only, and shows what led to a violation
--per-page N  flips that many random bits in each 4 KiB
--trace prints the trace of the seed and does nothing else";

const CHAOS_SEEDS: u64 = 200;
const QUICK_REPLICA_SEEDS: u64 = 20;

struct Args {
    what: String,
    seed: u64,
    seeds: u64,
    steps: usize,
    op: Option<u64>,
    /// Random bit flips per 4 KiB.
    per_page: u64,
    trace: bool,
}

fn main() -> ExitCode {
    let Some(args) = parse(std::env::args().skip(1)) else {
        println!("{USAGE}");
        return ExitCode::from(2);
    };
    let result = match args.what.as_str() {
        _ if args.trace => print_trace(&args),
        "crash" => every_crash(&args),
        "flip" => every_flip(&args),
        "chaos" => every_chaos(&args),
        "quick" => quick(&args),
        "pure" => every_pure(&args),
        "cluster" => every_cluster(&args),
        "scripts" => every_script(&args),
        "quick-cluster" => quick_cluster(&args),
        "replicas" => every_replica(&args),
        "quick-replicas" => every_replica(&Args {
            seeds: QUICK_REPLICA_SEEDS,
            ..args
        }),
        "gossip" => every_gossip(&args),
        "new-topics" => every_new_topic(&args),
        "access" => every_access(&args),
        "queues" => every_queue(&args),
        "scheduled" => every_schedule(&args),
        "epochs" => every_epoch(&args),
        "rare-faults" => run_seeds(&args, "rare-faults", rare_faults::run).map(drop),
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

fn parse(mut words: impl Iterator<Item = String>) -> Option<Args> {
    let mut args = Args {
        what: "all".to_owned(),
        seed: 1,
        seeds: CHAOS_SEEDS,
        steps: 1000,
        op: None,
        per_page: 40,
        trace: false,
    };
    while let Some(word) = words.next() {
        match word.as_str() {
            "crash" | "flip" | "chaos" | "all" | "quick" | "pure" | "cluster" | "scripts"
            | "quick-cluster" | "replicas" | "quick-replicas" | "gossip" | "new-topics"
            | "access" | "queues" | "scheduled" | "epochs" | "rare-faults" => {
                args.what = word;
            }
            "--seed" => args.seed = words.next()?.parse().ok()?,
            "--seeds" => args.seeds = words.next()?.parse().ok()?,
            "--steps" => args.steps = words.next()?.parse().ok()?,
            "--op" => args.op = Some(words.next()?.parse().ok()?),
            "--per-page" => args.per_page = words.next()?.parse().ok()?,
            "--trace" => args.trace = true,
            _ => return None,
        }
    }
    Some(args)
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
        .map(|seed| run(seed).map_err(|violation| failed(&violation, &replay(seed))))
        .collect()
}

fn print_trace(args: &Args) -> Result<(), String> {
    let trace = match args.what.as_str() {
        "chaos" => chaos::trace(args.seed),
        "pure" => Ok(pure::trace(args.seed)),
        "cluster" => Ok(whole::trace(args.seed)),
        "replicas" => Ok(replicas::trace(args.seed)),
        "gossip" => Ok(gossip::trace(args.seed)),
        "new-topics" => Ok(new_topics::trace(args.seed)),
        "access" => Ok(access::trace(args.seed)),
        "queues" => Ok(queues::trace(args.seed)),
        "scheduled" => Ok(scheduled::trace(args.seed)),
        _ => sim::trace(args.seed, args.steps),
    };
    print!("{}", trace.map_err(|violation| violation.to_string())?);
    Ok(())
}

fn every_crash(args: &Args) -> Result<(), String> {
    let parts = thread::available_parallelism().map_or(1, |count| count.get() as u64);
    let run = |part| CrashRun {
        seed: args.seed,
        steps: args.steps,
        parts,
        part,
        only: args.op,
    };
    let reports: Vec<_> = thread::scope(|scope| {
        let spawn = |part| scope.spawn(move || crash::explore(run(part)));
        let threads: Vec<_> = (0..parts).map(spawn).collect();
        threads.into_iter().map(|thread| thread.join()).collect()
    });
    let (mut points, mut recoveries) = (0, 0);
    for report in reports {
        let report = report.map_err(|_| "a simulation thread panicked".to_owned())?;
        let command = format!("crash --seed {} --steps {}", args.seed, args.steps);
        let report = report.map_err(|violation| failed(&violation, &command))?;
        points += report.crash_points;
        recoveries += report.recoveries;
    }
    println!("crash: {points} crash points, {recoveries} recoveries, all invariants hold");
    Ok(())
}

fn every_flip(args: &Args) -> Result<(), String> {
    let Args {
        seed,
        steps,
        per_page,
        ..
    } = *args;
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
    let (mut lives, mut acks) = (0, 0);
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
    let (mut commands, mut starts, mut terms, mut refused) = (0, 0, 0, 0);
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
    let (mut agreed, mut acknowledged, mut starts, mut leaders) = (0, 0, 0, 0);
    let mut faults = whole::Faults::default();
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

fn every_replica(args: &Args) -> Result<(), String> {
    let (mut starts, mut acknowledged, mut leaders) = (0, 0, 0);
    for report in run_seeds(args, "replicas", replicas::run)? {
        starts += report.starts;
        acknowledged += report.acknowledged;
        leaders += report.leaders;
    }
    println!(
        "replicas: {} seeds, {starts} starts, {acknowledged} batches acknowledged, {leaders} leaders",
        args.seeds
    );
    Ok(())
}

fn every_gossip(args: &Args) -> Result<(), String> {
    let (mut starts, mut acknowledged, mut slowest) = (0, 0, Duration::ZERO);
    for report in run_seeds(args, "gossip", gossip::run)? {
        starts += report.starts;
        acknowledged += report.acknowledged;
        slowest = slowest.max(report.convergence);
    }
    println!(
        "gossip: {} seeds, {starts} starts, {acknowledged} batches acknowledged, converged within {slowest:?}",
        args.seeds
    );
    Ok(())
}

fn every_new_topic(args: &Args) -> Result<(), String> {
    let (mut acknowledged, mut merged) = (0, 0);
    for report in run_seeds(args, "new-topics", new_topics::run)? {
        acknowledged += report.acknowledged;
        merged += report.merged;
    }
    println!(
        "new-topics: {} seeds, {acknowledged} messages acknowledged, {merged} topics merged",
        args.seeds
    );
    Ok(())
}

fn every_access(args: &Args) -> Result<(), String> {
    let (mut acknowledged, mut stale) = (0, 0);
    for report in run_seeds(args, "access", access::run)? {
        acknowledged += report.acknowledged;
        stale += report.stale_guards;
    }
    println!(
        "access: {} seeds, {acknowledged} changes acknowledged, {stale} stale guards refused",
        args.seeds
    );
    Ok(())
}

fn every_queue(args: &Args) -> Result<(), String> {
    let (mut jobs, mut deliveries, mut redriven) = (0, 0, 0);
    for report in run_seeds(args, "queues", queues::run)? {
        jobs += report.acknowledged;
        deliveries += report.deliveries;
        redriven += report.redriven;
    }
    println!(
        "queues: {} seeds, {jobs} jobs, {deliveries} deliveries, {redriven} jobs redriven",
        args.seeds
    );
    Ok(())
}

fn every_schedule(args: &Args) -> Result<(), String> {
    let reports = run_seeds(args, "scheduled", scheduled::run)?;
    let messages: u64 = reports.iter().map(|report| report.acknowledged).sum();
    let cancelled: u64 = reports.iter().map(|report| report.cancelled).sum();
    println!(
        "scheduled: {} seeds, {messages} delayed messages, {cancelled} cancelled",
        args.seeds
    );
    Ok(())
}

fn every_epoch(args: &Args) -> Result<(), String> {
    let starts = run_seeds(args, "epochs", epochs::run)?;
    let starts: u64 = starts.into_iter().map(u64::from).sum();
    println!(
        "epochs: {} schedules, {starts} starts, no position was used twice",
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
    let sample = |seeds| Args {
        what: String::new(),
        seeds,
        ..*args
    };
    every_pure(&sample(120))?;
    every_script(&sample(1))?;
    every_cluster(&sample(12))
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
    let some = |seed, seeds| {
        every_chaos(&Args {
            what: String::new(),
            seed,
            seeds,
            ..*args
        })
    };
    some(args.seed, 60)?;
    for seed in chaos::KNOWN_SEEDS {
        some(seed, 1)?;
    }
    every_flip(&Args {
        what: String::new(),
        steps: 150,
        per_page: 4,
        ..*args
    })
}
