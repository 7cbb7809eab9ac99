//! Seeded simulations of one partition's replicas, with crashes, lag and stale metadata.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod cluster;
mod joining;
mod late;
mod log;
mod required;
mod silent;

use cluster::Cluster;

const SEEDS: u64 = 3_000;
const STEPS: usize = 400;

#[test]
fn every_later_leader_has_all_acknowledged_records() {
    let mut acknowledged = 0;
    let mut terms = 0;
    let mut truncations = 0;
    let mut deletions = 0;
    for seed in 0..SEEDS {
        let mut cluster = Cluster::new(seed);
        for step in 0..STEPS {
            cluster.step();
            cluster
                .check()
                .unwrap_or_else(|why| panic!("seed {seed}, step {step}: {why}\n{cluster:#?}"));
        }
        cluster.converge();
        cluster
            .check_end()
            .unwrap_or_else(|why| panic!("seed {seed}, at the end: {why}\n{cluster:#?}"));
        acknowledged += cluster.acknowledged();
        terms += cluster.terms();
        truncations += cluster.truncations();
        deletions += cluster.deletions();
    }
    // Check that the seeds exercise commits, failovers, truncations and deletions.
    assert!(
        acknowledged > 50_000 && terms > 4_000 && truncations > 500 && deletions > 500,
        "{acknowledged} {terms} {truncations} {deletions}"
    );
}
