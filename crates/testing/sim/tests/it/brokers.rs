//! Simulates brokers: replicated partitions, gossip topics, access rights, queues, delayed messages and transactions.

use sim::cluster::replicas::{Report, Scenario};

use crate::{assert_same_trace_in_two_processes, further_seeds, run_seeds, sum};

/// Seeds that once broke an invariant of replicated partitions.
const KNOWN_REPLICAS: [u64; 5] = [2, 12, 2_220, 6_059, 12_970_341_498_901];

fn run(scenario: Scenario, seeds: impl Iterator<Item = u64>) -> Vec<Report> {
    run_seeds(scenario.name(), seeds, |seed| scenario.run(seed))
}

#[test]
fn replicated_partitions_survive_fixed_seeds() {
    let reports = run(Scenario::Replicas, (100..115).chain(KNOWN_REPLICAS));
    let acknowledged = sum(&reports, |it| it.acknowledged);
    let starts = sum(&reports, |it| it.starts);
    let leaders = sum(&reports, |it| it.leaders);
    assert!(acknowledged > 2_000, "{acknowledged} acknowledged");
    assert!(starts > 100 && leaders > 10, "{starts} {leaders}");
}

#[test]
fn gossip_topics_survive_fixed_seeds() {
    let reports = run(Scenario::Gossip, 100..110);
    let acknowledged = sum(&reports, |it| it.acknowledged);
    let starts = sum(&reports, |it| it.starts);
    let emptied = sum(&reports, |it| it.replaced);
    assert!(acknowledged > 5_000, "{acknowledged} acknowledged");
    assert!(starts > 50 && emptied == 10, "{starts} {emptied}");
}

#[test]
fn topics_created_without_a_majority_survive_fixed_seeds() {
    let reports = run(Scenario::NewTopics, 100..114);
    let messages = sum(&reports, |it| it.acknowledged);
    let merged = sum(&reports, |it| it.merged);
    assert!(messages > 1_000 && merged > 3, "{messages} {merged}");
}

#[test]
fn changes_are_authorized_on_fixed_seeds() {
    let reports = run(Scenario::Access, 100..106);
    let changes = sum(&reports, |it| it.acknowledged);
    let stale = sum(&reports, |it| it.stale_guards);
    assert!(changes > 50 && stale > 0, "{changes} {stale}");
}

#[test]
fn queues_survive_fixed_seeds() {
    let reports = run(Scenario::Queues, 100..106);
    let jobs = sum(&reports, |it| it.acknowledged);
    let deliveries = sum(&reports, |it| it.deliveries);
    let redriven = sum(&reports, |it| it.redriven);
    assert!(jobs > 500 && deliveries > jobs, "{jobs} {deliveries}");
    assert!(redriven > 10, "{redriven} redriven");
}

#[test]
fn delayed_messages_survive_fixed_seeds() {
    let reports = run(Scenario::Scheduled, 100..104);
    let messages = sum(&reports, |it| it.acknowledged);
    let cancelled = sum(&reports, |it| it.cancelled);
    assert!(messages > 300 && cancelled > 20, "{messages} {cancelled}");
}

#[test]
fn transactions_survive_fixed_seeds() {
    let reports = run(Scenario::Transactions, 100..103);
    let (committed, aborted) = (
        sum(&reports, |it| it.acknowledged),
        sum(&reports, |it| it.aborted),
    );
    assert!(committed > 100 && aborted > 20, "{committed} {aborted}");
}

#[test]
fn transactions_survive_further_seeds() {
    run(Scenario::Transactions, further_seeds(1));
}

#[test]
fn replicated_partitions_survive_further_seeds() {
    run(Scenario::Replicas, further_seeds(6));
}

#[test]
fn gossip_topics_survive_further_seeds() {
    run(Scenario::Gossip, further_seeds(4));
}

#[test]
fn topics_created_without_a_majority_survive_further_seeds() {
    run(Scenario::NewTopics, further_seeds(6));
}

#[test]
fn changes_are_authorized_on_further_seeds() {
    run(Scenario::Access, further_seeds(6));
}

#[test]
fn queues_survive_further_seeds() {
    run(Scenario::Queues, further_seeds(2));
}

#[test]
fn delayed_messages_survive_further_seeds() {
    run(Scenario::Scheduled, further_seeds(1));
}

#[test]
fn the_same_seed_gives_the_same_trace_in_two_processes() {
    assert_same_trace_in_two_processes(&Scenario::ALL.map(Scenario::name));
}
