//! Copies of one partition on a few nodes that fail, lag and hear late, from seeds.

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

use cluster::Cluster;

/// Seeds that are run each time.
const SEEDS: u64 = 3_000;
const STEPS: usize = 400;

#[test]
fn what_was_acknowledged_is_in_every_later_leader() {
    let (mut acknowledged, mut terms, mut cuts, mut deletions) = (0, 0, 0, 0);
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
        cuts += cluster.cuts();
        deletions += cluster.deletions();
    }
    // The seeds meet what they are for.
    assert!(
        acknowledged > 50_000 && terms > 4_000 && cuts > 500 && deletions > 500,
        "{acknowledged} {terms} {cuts} {deletions}"
    );
}
