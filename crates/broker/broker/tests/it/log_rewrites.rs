//! The rule that decides when a coordinator rewrites its log.

use broker_coordinator::LogGrowth;
use model::Instant;
use model::limits::GROUPS_LOG_BYTES_MAX;

const MAX: u64 = GROUPS_LOG_BYTES_MAX;

fn at(seconds: u64) -> Instant {
    Instant::from_nanos(seconds * 1_000_000_000)
}

#[test]
fn a_log_is_rewritten_when_most_of_it_is_obsolete() {
    let growth = LogGrowth::new(MAX);
    assert!(!growth.wants_rewrite(at(0)));
    growth.add(1);
    assert!(growth.wants_rewrite(at(0)));
    growth.begin_rewrite();
    growth.add(MAX);
    growth.end_rewrite();
    growth.add(3 * MAX);
    assert!(!growth.wants_rewrite(at(0)), "a quarter of the log is live");
    growth.add(1);
    assert!(growth.wants_rewrite(at(0)));
}

#[test]
fn a_failed_rewrite_is_retried_after_a_delay() {
    let growth = LogGrowth::new(MAX + 1);
    growth.begin_rewrite();
    growth.add(10);
    growth.fail_rewrite(at(100));
    assert!(!growth.wants_rewrite(at(109)));
    assert!(growth.wants_rewrite(at(110)));
    growth.begin_rewrite();
    growth.add(10);
    growth.end_rewrite();
    assert!(!growth.wants_rewrite(at(110)), "the log is small now");
}
