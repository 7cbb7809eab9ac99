//! Simulates brokers with a gossip topic.

use sim::cluster::replicas::{Report, gossip};

use crate::cluster::{replay, survive_fresh_seeds};
use crate::prints_the_same_twice;

fn run(seed: u64) -> Report {
    gossip::run(seed).unwrap_or_else(|violation| panic!("{}", replay("gossip", seed, &violation)))
}

#[test]
fn gossip_topics_survive_fixed_seeds() {
    let reports: Vec<_> = (100..110).map(run).collect();
    let acknowledged: u64 = reports.iter().map(|report| report.acknowledged).sum();
    let starts: u64 = reports.iter().map(|report| report.starts).sum();
    let emptied: u64 = reports.iter().map(|report| report.replaced).sum();
    assert!(acknowledged > 5_000, "{acknowledged} acknowledged");
    assert!(starts > 50 && emptied == 10, "{starts} {emptied}");
}

#[test]
fn gossip_topics_survive_fresh_seeds() {
    survive_fresh_seeds(4, run);
}

#[test]
fn the_same_seed_gives_the_same_trace_of_gossip_in_two_processes() {
    assert!(prints_the_same_twice("gossip").unwrap());
}
