//! Checks the log's invariants under crashes, bit rot and mixed faults. The submodules simulate clusters.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod brokers;
mod cluster;
mod histories;

use std::process::Command;
use std::time::{Duration, Instant, UNIX_EPOCH};

use sim::{Violation, chaos, crash, flip, rare_faults};
use test_support::scaled;

const STEPS: usize = 1000;

/// Cuts the power at every disk operation of a workload, in four crash modes.
#[test]
fn every_invariant_holds_after_a_crash_at_every_operation() {
    let report = crash::explore_all(2, scaled(150, STEPS), None).unwrap();
    assert!(
        report.crash_points > scaled(150, 1_000) && report.acks > scaled(20, 200),
        "{report:?}"
    );
    assert_eq!(report.recoveries, report.crash_points * 4);
}

#[test]
fn a_flipped_bit_is_found_and_never_served() {
    let report = flip::explore(1, 150, scaled(1, 8)).unwrap();
    assert!(report.flips > scaled(250, 2_000), "{report:?}");
    assert!(
        report.refused > scaled(1, 10)
            && report.reported > scaled(12, 100)
            && report.harmless > scaled(12, 100),
        "{report:?}"
    );
}

#[test]
fn the_log_survives_seeded_faults() {
    explore(
        "chaos",
        seeds(10, 0..100).chain(chaos::KNOWN_SEEDS),
        40,
        chaos::run,
    );
}

#[test]
fn scripted_rare_faults_break_no_invariant() {
    run_seeds("rare-faults", 1..=scaled(1, 5), rare_faults::run);
}

#[test]
fn the_same_seed_gives_the_same_trace_in_one_process() {
    assert_eq!(sim::trace(7, STEPS).unwrap(), sim::trace(7, STEPS).unwrap());
    assert_ne!(sim::trace(7, STEPS).unwrap(), sim::trace(8, STEPS).unwrap());
    assert_eq!(chaos::trace(7).unwrap(), chaos::trace(7).unwrap());
}

#[test]
fn the_same_seed_gives_the_same_trace_in_two_processes() {
    assert_same_trace_in_two_processes(&["crash", "chaos"]);
}

/// Runs the seeds of the simulator's `command`. A violation panics, with the command line that replays it.
fn run_seeds<R>(
    command: &str,
    seeds: impl IntoIterator<Item = u64>,
    run: impl Fn(u64) -> Result<R, Violation>,
) -> Vec<R> {
    let run = |seed| {
        run(seed).unwrap_or_else(|violation| {
            panic!("{violation}\nreplay: cargo xtask sim {command} --seed {seed} --seeds 1")
        })
    };
    seeds.into_iter().map(run).collect()
}

/// Returns the first `few` of the fixed seeds, or all of them in a thorough run.
fn seeds(few: usize, fixed: impl Iterator<Item = u64>) -> impl Iterator<Item = u64> {
    fixed.take(scaled(few, usize::MAX))
}

/// Runs the fixed seeds, and `further` others in a thorough run. Returns only the reports of the fixed ones.
fn explore<R>(
    command: &str,
    fixed: impl Iterator<Item = u64>,
    further: u64,
    run: impl Fn(u64) -> Result<R, Violation>,
) -> Vec<R> {
    let reports = run_seeds(command, fixed, &run);
    run_seeds(command, further_seeds(scaled(0, further)), run);
    reports
}

/// Returns `count` constant seeds. If `HARK_SIM_SECONDS` is set, they are random and continue for that long.
fn further_seeds(count: u64) -> impl Iterator<Item = u64> {
    let (first, seconds) = std::env::var("HARK_SIM_SECONDS").map_or((7 << 32, 0), |text| {
        let random = UNIX_EPOCH.elapsed().unwrap().subsec_nanos();
        let seconds = text.parse().expect("HARK_SIM_SECONDS is a number");
        (u64::from(random) << 16, seconds)
    });
    let until = Instant::now() + Duration::from_secs(seconds);
    (first..).take_while(move |seed| seed - first < count || Instant::now() < until)
}

fn sum<R>(reports: &[R], count: impl Fn(&R) -> u64) -> u64 {
    reports.iter().map(count).sum()
}

fn assert_same_trace_in_two_processes(commands: &[&str]) {
    for command in commands {
        let trace = || {
            let mut sim = Command::new(env!("CARGO_BIN_EXE_sim"));
            sim.args([command, "--seed", "11", "--trace"]);
            sim.output().unwrap().stdout
        };
        let first = trace();
        assert!(first.len() > 10_000 && first == trace(), "{command}");
    }
}
