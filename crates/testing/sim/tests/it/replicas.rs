//! Simulates brokers with replicated partitions.

use sim::cluster::replicas;

use crate::cluster::{replay, survive_fresh_seeds};
use crate::prints_the_same_twice;

/// Seeds that once broke an invariant.
const KNOWN: [u64; 5] = [2, 12, 2_220, 6_059, 12_970_341_498_901];

fn run(seed: u64) -> replicas::Report {
    replicas::run(seed)
        .unwrap_or_else(|violation| panic!("{}", replay("replicas", seed, &violation)))
}

#[test]
fn replicated_partitions_survive_fixed_seeds() {
    let reports: Vec<_> = (100..115).chain(KNOWN).map(run).collect();
    let acknowledged: u64 = reports.iter().map(|report| report.acknowledged).sum();
    let starts: u64 = reports.iter().map(|report| report.starts).sum();
    let leaders: u64 = reports.iter().map(|report| report.leaders).sum();
    assert!(acknowledged > 2_000, "{acknowledged} acknowledged");
    assert!(starts > 100 && leaders > 10, "{starts} {leaders}");
}

#[test]
fn replicated_partitions_survive_fresh_seeds() {
    survive_fresh_seeds(6, run);
}

#[test]
fn the_same_seed_gives_the_same_trace_of_replicas_in_two_processes() {
    assert!(prints_the_same_twice("replicas").unwrap());
}
