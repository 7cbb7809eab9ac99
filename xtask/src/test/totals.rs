//! Counts the results, and formats the final report.

use std::collections::BTreeMap;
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

    /// Lists the skipped tests, and ends with the totals. Each line of `skip_log` has a test, a tab and a requirement.
    pub(super) fn report(&self, skip_log: &str, time: Duration, processor: Duration) -> String {
        let mut skipped = BTreeMap::<_, Vec<_>>::new();
        for (test, requirement) in skip_log.lines().filter_map(|it| it.split_once('\t')) {
            let requirements = skipped.entry(test).or_default();
            if !requirements.contains(&requirement) {
                requirements.push(requirement);
            }
        }
        let mut report = String::from(if skipped.is_empty() {
            ""
        } else {
            "\nSkipped:\n"
        });
        for (test, requirements) in &skipped {
            report += &format!("    {test} needs {}\n", requirements.join("; "));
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
    fn a_skipped_test_is_listed_once_and_has_not_passed() {
        let log = "tls b\topenssl\nhark a\troot\ntls b\tkeytool\ntls b\topenssl\n";
        let totals = Totals {
            passed: 7,
            failed: 1,
        };
        assert_eq!(
            totals.report(log, Duration::from_secs(3), Duration::from_secs(5)),
            "\nSkipped:\n    hark a needs root\n    tls b needs openssl; keytool\n\n\
             5 passed, 1 failed, 2 skipped in 3 s, with 5 s of processor time"
        );
    }
}
