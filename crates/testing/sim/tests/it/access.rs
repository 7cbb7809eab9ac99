//! Simulates brokers whose users lose their rights while changing the cluster.

use sim::cluster::replicas::{Report, access};

use crate::cluster::{replay, survive_fresh_seeds};
use crate::prints_the_same_twice;

fn run(seed: u64) -> Report {
    access::run(seed).unwrap_or_else(|violation| panic!("{}", replay("access", seed, &violation)))
}

#[test]
fn changes_are_authorized_on_fixed_seeds() {
    let reports: Vec<_> = (100..106).map(run).collect();
    let acknowledged: u64 = reports.iter().map(|report| report.acknowledged).sum();
    let stale: u64 = reports.iter().map(|report| report.stale_guards).sum();
    assert!(acknowledged > 50 && stale > 0, "{acknowledged} {stale}");
}

#[test]
fn changes_are_authorized_on_fresh_seeds() {
    survive_fresh_seeds(6, run);
}

#[test]
fn the_same_seed_gives_the_same_trace_of_access_in_two_processes() {
    assert!(prints_the_same_twice("access").unwrap());
}
