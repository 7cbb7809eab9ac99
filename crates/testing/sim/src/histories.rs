//! The commands that run the histories of a topic.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use parking_lot::Mutex;
use sim::Violation;
use sim::cluster::replicas::histories::History;
use sorted::SortedSet;

use crate::{Args, failed};

/// The number of histories between two progress reports.
const PROGRESS_INTERVAL: usize = 500;

/// Runs the histories of `args.steps` steps: every `args.every`-th, after the first `args.skip`.
pub(crate) fn enumerate(args: &Args) -> Result<(), String> {
    let all = History::all(args.steps.unwrap_or(4)).into_iter();
    let chosen = all.skip(args.skip).step_by(args.every);
    run_all(&Vec::from_iter(chosen.map(|it| (it, args.seed))))
}

pub(crate) fn draw(args: &Args) -> Result<(), String> {
    let seeds = args.seed..args.seed.saturating_add(args.seeds);
    run_all(&Vec::from_iter(seeds.map(|it| (History::draw(it), it))))
}

pub(crate) fn replay(history: &History, args: &Args) -> Result<(), String> {
    if args.trace {
        print!("{}", history.trace(args.seed));
        return Ok(());
    }
    run_all(&[(history.clone(), args.seed)])
}

/// Runs each history with its seed, on all processors. Prints each failure at once, and continues.
fn run_all(histories: &[(History, u64)]) -> Result<(), String> {
    let count = histories.len();
    let next = AtomicUsize::new(0);
    let finished = AtomicUsize::new(0);
    let failures = AtomicUsize::new(0);
    let reports = Mutex::new(SortedSet::new());
    let work = || {
        while let Some((history, seed)) = histories.get(next.fetch_add(1, Ordering::Relaxed)) {
            if let Err(violation) = history.run(*seed) {
                failures.fetch_add(1, Ordering::Relaxed);
                let report = report(history, *seed, violation);
                // Print each report only once, because many failing histories shrink to the same one.
                if reports.lock().insert(report.clone()) {
                    println!("{report}");
                }
            }

            let finished = finished.fetch_add(1, Ordering::Relaxed) + 1;
            if finished.is_multiple_of(PROGRESS_INTERVAL) {
                println!("histories: {finished} of {count} have run");
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            let worker = thread::Builder::new().stack_size(16 << 20);
            drop(worker.spawn_scoped(scope, work));
        }
    });

    if finished.into_inner() < count {
        return Err("no thread could be started".to_owned());
    }
    match failures.into_inner() {
        0 => println!("histories: all {count} have passed"),
        failures => return Err(format!("histories: {failures} of {count} have failed")),
    }
    Ok(())
}

/// Removes steps from a failing history while it still breaks the same invariant, and describes the result.
fn report(history: &History, seed: u64, violation: Violation) -> String {
    let fails = |it: &History| {
        it.run(seed)
            .is_err_and(|it| it.invariant == violation.invariant)
    };
    let shortest = history.clone().shrunk(fails);
    let violation = shortest.run(seed).err().unwrap_or(violation);
    failed(&violation, &format!("history '{shortest}' --seed {seed}"))
}
