//! Simulates brokers that create topics without a majority.

use sim::cluster::replicas::{Report, new_topics};

use crate::cluster::{replay, survive_fresh_seeds};
use crate::prints_the_same_twice;

fn run(seed: u64) -> Report {
    new_topics::run(seed)
        .unwrap_or_else(|violation| panic!("{}", replay("new-topics", seed, &violation)))
}

#[test]
fn new_topics_survive_fixed_seeds() {
    let reports: Vec<_> = (100..110).map(run).collect();
    let acknowledged: u64 = reports.iter().map(|report| report.acknowledged).sum();
    let merged: u64 = reports.iter().map(|report| report.merged).sum();
    assert!(
        acknowledged > 1_000 && merged > 3,
        "{acknowledged} {merged}"
    );
}

#[test]
fn new_topics_survive_fresh_seeds() {
    survive_fresh_seeds(6, run);
}

#[test]
fn the_same_seed_gives_the_same_trace_of_new_topics_in_two_processes() {
    assert!(prints_the_same_twice("new-topics").unwrap());
}
