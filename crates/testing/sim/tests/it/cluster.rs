//! Simulates the control plane: the pure state machines with many seeds, and full nodes with a few.

use std::env;
use std::time::{Duration, Instant};

use sim::Violation;
use sim::cluster::{pure, whole};

use crate::{fresh_seed, prints_the_same_twice};

/// Seeds that once broke an invariant.
const KNOWN_PURE: [u64; 17] = [
    903_911, 904_649, 910_515, 913_249, 913_713, 919_259, 923_712, 925_363, 927_063, 931_755,
    933_805, 942_493, 943_140, 5_000_022, 5_001_411, 5_002_753, 6_057_930,
];
const KNOWN_WHOLE: [u64; 4] = [114, 900_222, 902_081, 902_678];

pub(crate) fn replay(what: &str, seed: u64, violation: &Violation) -> String {
    format!("{violation}\nreplay: cargo xtask sim {what} --seed {seed} --seeds 1")
}

fn run_pure(seed: u64) -> pure::PureReport {
    pure::run(seed).unwrap_or_else(|violation| panic!("{}", replay("pure", seed, &violation)))
}

fn run_whole(seed: u64) -> whole::WholeReport {
    whole::run(seed).unwrap_or_else(|violation| panic!("{}", replay("cluster", seed, &violation)))
}

/// Runs `count` seeds, and then further ones until `HARK_SIM_SECONDS` have passed.
pub(crate) fn survive_fresh_seeds<R>(count: u64, run: impl Fn(u64) -> R) {
    let seconds = env::var("HARK_SIM_SECONDS").map_or(0, |text| {
        let seconds = text.parse();
        seconds.unwrap_or_else(|_| panic!("HARK_SIM_SECONDS is no number of seconds: {text}"))
    });
    let until = Instant::now() + Duration::from_secs(seconds);
    for (seed, done) in (fresh_seed()..).zip(1..) {
        run(seed);
        if done >= count && Instant::now() >= until {
            return;
        }
    }
}

#[test]
fn pure_machines_survive_fixed_seeds() {
    let seeds = (0..150).chain(KNOWN_PURE);
    let reports: Vec<_> = seeds.map(run_pure).collect();
    let commands: u64 = reports.iter().map(|report| report.commands).sum();
    let refused: u64 = reports.iter().map(|report| report.refused).sum();
    let terms: u64 = reports.iter().map(|report| report.terms).sum();
    assert!(
        commands > 10_000 && refused > 100 && terms > 400,
        "{commands} {refused} {terms}"
    );
}

#[test]
fn pure_machines_survive_fresh_seeds() {
    survive_fresh_seeds(100, run_pure);
}

#[test]
fn whole_nodes_survive_fixed_seeds() {
    let seeds = (0..16).chain(KNOWN_WHOLE);
    let reports: Vec<_> = seeds.map(run_whole).collect();
    let acknowledged: u64 = reports.iter().map(|report| report.acknowledged).sum();
    let leaders: u64 = reports.iter().map(|report| report.leaders).sum();
    let transfers: u64 = reports.iter().map(|report| report.transfers).sum();
    let refused: u64 = reports.iter().map(|report| report.refused).sum();
    assert!(acknowledged > 1_000, "{acknowledged} acknowledged");
    assert!(
        leaders > 30 && transfers > 5 && refused > 3,
        "{leaders} {transfers} {refused}"
    );
    let mut faults = whole::Faults::default();
    reports.iter().for_each(|report| faults.add(&report.faults));
    for fault in whole::Fault::ALL {
        assert!(faults.count(fault) > 0, "no {fault:?}: {faults}");
    }
}

#[test]
fn whole_nodes_survive_fresh_seeds() {
    survive_fresh_seeds(8, run_whole);
}

#[test]
fn a_leader_that_cannot_lead_is_replaced() {
    for (script, seed) in whole::SCRIPTS.iter().zip(1..) {
        let played = whole::play(script, seed);
        played.unwrap_or_else(|violation| panic!("{}", replay("scripts", seed, &violation)));
    }
}

#[test]
fn the_same_seed_gives_the_same_trace_in_two_processes() {
    for what in ["pure", "cluster"] {
        assert!(prints_the_same_twice(what).unwrap(), "{what}");
    }
}
