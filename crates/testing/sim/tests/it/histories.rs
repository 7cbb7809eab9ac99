//! Simulates the histories of a topic. `.ci/thorough histories` runs all short ones.

use sim::cluster::replicas::Scenario;
use sim::cluster::replicas::histories::History;
use test_support::scaled;

use crate::{explore, seeds};

fn run(history: &History, seed: u64) {
    if let Err(violation) = history.run(seed) {
        panic!("{violation}\nreplay: cargo xtask sim history '{history}' --seed {seed}");
    }
}

/// Each line of the file is a seed and a history.
#[test]
fn histories_that_once_failed_pass() {
    for line in include_str!("histories.txt").lines() {
        let (seed, history) = line.split_once(' ').unwrap();
        run(&history.parse().unwrap(), seed.parse().unwrap());
    }
}

#[test]
fn a_sample_of_the_short_histories_passes() {
    let all = History::all(4);
    assert!(all.len() > 10_000, "{}", all.len());
    for history in all.iter().step_by(scaled(499, 37)) {
        run(history, 1);
    }
}

#[test]
fn long_histories_survive_seeded_faults() {
    let scenario = Scenario::Histories;
    explore(scenario.name(), seeds(2, 1..20), 10, |it| scenario.run(it));
}

#[test]
fn the_text_of_a_history_replays_it() {
    for history in (0..20).map(History::draw) {
        assert_eq!(history.to_string().parse(), Ok(history));
    }
    assert!("leader; publish 3".parse::<History>().is_err());
}
