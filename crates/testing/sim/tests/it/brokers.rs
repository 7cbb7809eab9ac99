//! Simulates brokers: replicated partitions, gossip topics, edge nodes, access rights, queues, delayed messages,
//! transactions and MQTT.

use sim::cluster::replicas::{Report, Scenario};
use test_support::scaled;

use crate::{assert_same_trace_in_two_processes, explore, seeds, sum};

/// Seeds that once broke an invariant of replicated partitions.
const KNOWN_REPLICAS: [u64; 5] = [2, 12, 2_220, 6_059, 12_970_341_498_901];
/// Seeds in which a deposed coordinator once made a queue lose a job.
const KNOWN_RETRIES: [u64; 2] = [910_016, 930_064];
/// Seeds in which a publish once failed because its provisional topic was being merged. In the last one, a link fails while
/// a node forwards a message.
const KNOWN_NEW_TOPICS: [u64; 3] = [910_003, 920_001, 1_811_233_374_209];

fn run(scenario: Scenario, seeds: impl Iterator<Item = u64>, further: u64) -> Vec<Report> {
    explore(scenario.name(), seeds, further, |seed| scenario.run(seed))
}

#[test]
fn replicated_partitions_survive_seeded_faults() {
    let reports = run(
        Scenario::Replicas,
        seeds(1, (100..115).chain(KNOWN_REPLICAS)),
        6,
    );
    let acknowledged = sum(&reports, |it| it.acknowledged);
    let starts = sum(&reports, |it| it.starts);
    let leaders = sum(&reports, |it| it.leaders);
    assert!(
        acknowledged > scaled(0, 2_000),
        "{acknowledged} acknowledged"
    );
    assert!(
        starts > scaled(0, 100) && leaders >= scaled(0, 11),
        "{starts} {leaders}"
    );
}

#[test]
fn gossip_topics_survive_seeded_faults() {
    let reports = run(Scenario::Gossip, seeds(1, 100..110), 4);
    let acknowledged = sum(&reports, |it| it.acknowledged);
    let starts = sum(&reports, |it| it.starts);
    let emptied = sum(&reports, |it| it.replaced);
    assert!(
        acknowledged > scaled(0, 5_000),
        "{acknowledged} acknowledged"
    );
    // Each seed replaces one random disk, and then those of the three assigned replicas.
    assert!(
        starts > scaled(0, 50) && emptied >= 4 * reports.len() as u64,
        "{starts} {emptied}"
    );
    let full_disks = sum(&reports, |it| it.full_disks);
    let compacted = sum(&reports, |it| it.compacted);
    assert!(
        full_disks >= scaled(0, 1) && compacted >= scaled(0, 1),
        "{full_disks} {compacted}"
    );
}

#[test]
fn edge_nodes_survive_seeded_faults() {
    // Seed 102 once left a hole in the log of an edge node with a new disk.
    let reports = run(Scenario::Edge, seeds(1, 100..104), 2);
    let accepted = sum(&reports, |it| it.acknowledged_away);
    let served = sum(&reports, |it| it.served_away);
    assert!(
        accepted > scaled(0, 100) && served > scaled(0, 1_000),
        "{accepted} {served}"
    );
}

#[test]
fn retries_on_other_nodes_survive_seeded_faults() {
    let reports = run(
        Scenario::Retries,
        seeds(1, (100..106).chain(KNOWN_RETRIES)),
        2,
    );
    let batches = sum(&reports, |it| it.acknowledged);
    assert!(batches > scaled(0, 1_000), "{batches}");
}

#[test]
fn topics_created_without_a_majority_survive_seeded_faults() {
    let reports = run(
        Scenario::NewTopics,
        seeds(1, (100..114).chain(KNOWN_NEW_TOPICS)),
        6,
    );
    let messages = sum(&reports, |it| it.acknowledged);
    let merged = sum(&reports, |it| it.merged);
    assert!(
        messages > scaled(0, 1_000) && merged >= scaled(0, 4),
        "{messages} {merged}"
    );
}

#[test]
fn changes_are_authorized_under_seeded_faults() {
    let reports = run(Scenario::Access, seeds(1, 100..106), 6);
    let changes = sum(&reports, |it| it.acknowledged);
    let stale = sum(&reports, |it| it.stale_guards);
    assert!(
        changes > scaled(0, 50) && stale >= scaled(0, 1),
        "{changes} {stale}"
    );
}

#[test]
fn queues_survive_seeded_faults() {
    let reports = run(Scenario::Queues, seeds(1, 100..106), 2);
    let jobs = sum(&reports, |it| it.acknowledged);
    let deliveries = sum(&reports, |it| it.deliveries);
    let redriven = sum(&reports, |it| it.redriven);
    assert!(
        jobs > scaled(0, 500) && deliveries > jobs,
        "{jobs} {deliveries}"
    );
    assert!(redriven >= scaled(0, 11), "{redriven} redriven");
}

#[test]
fn delayed_messages_survive_seeded_faults() {
    let reports = run(Scenario::Scheduled, seeds(1, 100..104), 1);
    let messages = sum(&reports, |it| it.acknowledged);
    let cancelled = sum(&reports, |it| it.cancelled);
    assert!(
        messages > scaled(0, 300) && cancelled > scaled(0, 20),
        "{messages} {cancelled}"
    );
}

#[test]
fn lookups_and_conditions_survive_seeded_faults() {
    let reports = run(Scenario::Keys, seeds(1, 100..108), 2);
    let increments = sum(&reports, |it| it.acknowledged);
    let conflicts = sum(&reports, |it| it.conflicts);
    let outdated = sum(&reports, |it| it.outdated);
    assert!(
        increments > scaled(0, 300) && conflicts > scaled(0, 50) && outdated >= scaled(0, 1),
        "{increments} {conflicts} {outdated}"
    );
}

#[test]
fn transactions_survive_seeded_faults() {
    let reports = run(Scenario::Transactions, seeds(1, 100..103), 1);
    let committed = sum(&reports, |it| it.acknowledged);
    let aborted = sum(&reports, |it| it.aborted);
    assert!(
        committed > scaled(0, 100) && aborted > scaled(0, 20),
        "{committed} {aborted}"
    );
}

#[test]
fn mqtt_sessions_survive_seeded_faults() {
    // The first seed has an edge node and changes of mode.
    let reports = run(
        Scenario::Mqtt,
        seeds(
            2,
            [116]
                .into_iter()
                .chain(104..110)
                .chain([133, 134, 136, 4148]),
        ),
        3,
    );
    let messages = sum(&reports, |it| it.acknowledged);
    let deliveries = sum(&reports, |it| it.deliveries);
    assert!(
        messages > scaled(50, 500) && deliveries > 2 * messages,
        "{messages} {deliveries}"
    );
    let exercised = [
        sum(&reports, |it| it.moves),
        sum(&reports, |it| it.resent),
        sum(&reports, |it| it.switches),
        sum(&reports, |it| it.acknowledged_away),
    ];
    assert!(!exercised.contains(&0), "{exercised:?}");
}

#[test]
fn the_same_seed_gives_the_same_trace_in_two_processes() {
    let all = Scenario::ALL.map(Scenario::name);
    assert_same_trace_in_two_processes(scaled(&[Scenario::NewTopics.name()][..], &all));
}
