//! Counts the results, and formats the final report.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Totals {
    /// Includes the tests that skipped themselves.
    pub(super) passed: usize,
    pub(super) failed: usize,
}

impl Totals {
    /// Sums the counts in summary lines of nextest or rustdoc. A run that has not succeeded has at least one failure.
    pub(super) fn parse(summary: &str, succeeded: bool) -> Self {
        let words = Vec::from_iter(summary.split([' ', ',', ';', '\n']));
        let count = |labels: &[&str]| -> usize {
            let pairs = words.iter().zip(words.iter().skip(1));
            let pairs = pairs.filter(|(_, label)| labels.contains(label));
            pairs.filter_map(|(it, _)| it.parse::<usize>().ok()).sum()
        };
        Self {
            passed: count(&["passed"]),
            // The other two are "timed out" and "exec failed".
            failed: count(&["failed", "timed", "exec"]).max(usize::from(!succeeded)),
        }
    }

    pub(super) fn add(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed += other.failed;
    }

    /// Counts the skipped tests by what is missing, and ends with the totals.
    /// Each line of `skip_log` has a test, a tab and a requirement.
    pub(super) fn report(&self, skip_log: &str, time: Duration, processor: Duration) -> String {
        let mut skipped = BTreeSet::new();
        let mut missing = BTreeMap::new();
        for (test, requirements) in skip_log.lines().filter_map(|it| it.split_once('\t')) {
            skipped.insert(test);
            for requirement in split_programs(requirements) {
                // A cause may follow, and differ between tests. The first one is shown.
                let name = requirement.split(['(', ':']).next().map(str::trim);
                let (_, tests) = missing
                    .entry(name)
                    .or_insert_with(|| (requirement, BTreeSet::new()));
                tests.insert(test);
            }
        }
        let mut report = String::from(if skipped.is_empty() {
            ""
        } else {
            "\nSkipped:\n"
        });
        for (requirement, tests) in missing.values() {
            let count = tests.len();
            let need = if count == 1 {
                "test needs"
            } else {
                "tests need"
            };
            report += &format!("{count:5} {need} {requirement}\n");
        }
        format!(
            "{report}\n{} passed, {} failed, {} skipped in {} s, with {} s of processor time",
            self.passed.saturating_sub(skipped.len()),
            self.failed,
            skipped.len(),
            time.as_secs(),
            processor.as_secs(),
        )
    }
}

/// Splits a list of programs, such as `ssh, sshd`. Any other requirement stays whole.
fn split_programs(requirement: &str) -> Vec<&str> {
    let programs = Vec::from_iter(requirement.split(", "));
    if programs.iter().any(|it| it.contains(' ')) {
        return vec![requirement];
    }
    programs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summaries_of_nextest_and_rustdoc_are_counted() {
        for (summary, succeeded, passed, failed) in [
            (
                "Summary [ 1.0s] 5 tests run: 5 passed, 9 skipped\n",
                true,
                5,
                0,
            ),
            (
                "9 tests run: 6 passed (1 slow), 2 failed, 1 timed out\n",
                false,
                6,
                3,
            ),
            (
                "ok. 1 passed; 0 failed; 3 ignored ok. 2 passed; 0 failed;",
                true,
                3,
                0,
            ),
            ("", false, 0, 1),
        ] {
            let totals = Totals::parse(summary, succeeded);
            assert_eq!(totals, Totals { passed, failed }, "{summary}");
        }
    }

    #[test]
    fn skipped_tests_are_counted_by_what_is_missing() {
        let log = "tls b\topenssl\nhark a\troot (no, sorry)\ntls b\tkeytool, openssl\ntls b\troot (denied)\n";
        let totals = Totals {
            passed: 7,
            failed: 1,
        };
        assert_eq!(
            totals.report(log, Duration::from_secs(3), Duration::from_secs(5)),
            "\nSkipped:\n    1 test needs keytool\n    1 test needs openssl\n    2 tests need root (no, sorry)\n\n\
             5 passed, 1 failed, 2 skipped in 3 s, with 5 s of processor time"
        );
    }
}
