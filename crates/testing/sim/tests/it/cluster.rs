//! Simulates the control plane: the pure state machines with many seeds, and full nodes with a few.

use sim::cluster::{pure, whole};
use test_support::{is_thorough, scaled};

use crate::{assert_same_trace_in_two_processes, explore, run_seeds, seeds, sum};

/// Seeds that once broke an invariant.
const KNOWN_PURE: [u64; 17] = [
    903_911, 904_649, 910_515, 913_249, 913_713, 919_259, 923_712, 925_363, 927_063, 931_755,
    933_805, 942_493, 943_140, 5_000_022, 5_001_411, 5_002_753, 6_057_930,
];
const KNOWN_WHOLE: [u64; 4] = [114, 900_222, 902_081, 902_678];
const WHOLE_SEEDS: u64 = 16;
/// Every kind of fault must occur within this many seeds.
const COVERAGE_SEEDS_MAX: u64 = 100;

#[test]
fn pure_machines_survive_seeded_faults() {
    let reports = explore("pure", seeds(5, 0..150).chain(KNOWN_PURE), 100, pure::run);
    let commands = sum(&reports, |it| it.commands);
    let refused = sum(&reports, |it| it.refused);
    let terms = sum(&reports, |it| it.terms);
    assert!(
        commands > scaled(1_000, 10_000) && refused > scaled(10, 100) && terms > scaled(40, 400),
        "{commands} {refused} {terms}"
    );
}

#[test]
fn whole_nodes_survive_seeded_faults() {
    let reports = explore(
        "cluster",
        seeds(2, (0..WHOLE_SEEDS).chain(KNOWN_WHOLE)),
        8,
        whole::run,
    );
    let acknowledged = sum(&reports, |it| it.acknowledged);
    let leaders = sum(&reports, |it| it.leaders);
    let transfers = sum(&reports, |it| it.transfers);
    let refused = sum(&reports, |it| it.refused);
    assert!(
        acknowledged > scaled(50, 1_000),
        "{acknowledged} acknowledged"
    );
    // Two seeds do not reach every kind of fault.
    if !is_thorough() {
        return;
    }
    assert!(
        leaders > 30 && transfers > 5 && refused > 3,
        "{leaders} {transfers} {refused}"
    );
    let mut faults = whole::FaultCounts::default();
    reports.iter().for_each(|report| faults.add(&report.faults));
    // Any change of the code shifts the traces, so the rarest faults may need further seeds.
    let mut further = WHOLE_SEEDS..COVERAGE_SEEDS_MAX;
    for fault in whole::Fault::ALL {
        while faults.count(fault) == 0 {
            let seed = further.next();
            assert!(seed.is_some(), "no {fault:?}: {faults}");
            for report in run_seeds("cluster", seed, whole::run) {
                faults.add(&report.faults);
            }
        }
    }
}

#[test]
fn an_impaired_leader_is_replaced() {
    for (script, seed) in whole::SCRIPTS.iter().zip(1..).step_by(scaled(4, 1)) {
        run_seeds("scripts", [seed], |seed| whole::play(script, seed));
    }
}

#[test]
fn the_same_seed_gives_the_same_trace_in_two_processes() {
    assert_same_trace_in_two_processes(&["pure", "cluster"]);
}
