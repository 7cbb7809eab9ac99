//! Simulates brokers with a work queue.

use sim::cluster::replicas::{Report, queues};

use crate::cluster::{replay, survive_fresh_seeds};
use crate::prints_the_same_twice;

fn run(seed: u64) -> Report {
    queues::run(seed).unwrap_or_else(|violation| panic!("{}", replay("queues", seed, &violation)))
}

#[test]
fn queues_survive_fixed_seeds() {
    let reports: Vec<_> = (100..106).map(run).collect();
    let jobs: u64 = reports.iter().map(|report| report.acknowledged).sum();
    let deliveries: u64 = reports.iter().map(|report| report.deliveries).sum();
    let redriven: u64 = reports.iter().map(|report| report.redriven).sum();
    assert!(
        jobs > 500 && deliveries > jobs && redriven > 10,
        "{jobs} {deliveries} {redriven}"
    );
}

#[test]
fn queues_survive_fresh_seeds() {
    survive_fresh_seeds(2, run);
}

#[test]
fn the_same_seed_gives_the_same_trace_of_queues_in_two_processes() {
    assert!(prints_the_same_twice("queues").unwrap());
}
