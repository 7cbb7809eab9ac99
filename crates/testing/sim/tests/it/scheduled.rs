//! Simulates brokers with delayed messages.

use sim::cluster::replicas::{Report, scheduled};

use crate::cluster::{replay, survive_fresh_seeds};
use crate::prints_the_same_twice;

fn run(seed: u64) -> Report {
    scheduled::run(seed)
        .unwrap_or_else(|violation| panic!("{}", replay("scheduled", seed, &violation)))
}

#[test]
fn delayed_messages_survive_fixed_seeds() {
    let reports: Vec<_> = (100..104).map(run).collect();
    let messages: u64 = reports.iter().map(|report| report.acknowledged).sum();
    let cancelled: u64 = reports.iter().map(|report| report.cancelled).sum();
    assert!(messages > 300 && cancelled > 20, "{messages} {cancelled}");
}

#[test]
fn delayed_messages_survive_fresh_seeds() {
    survive_fresh_seeds(1, run);
}

#[test]
fn the_same_seed_gives_the_same_trace_of_delayed_messages_in_two_processes() {
    assert!(prints_the_same_twice("scheduled").unwrap());
}
