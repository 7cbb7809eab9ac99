//! Keeps the times of the last run's tests for `cargo xtask weight`.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;

/// The result lines of either runner, each with its test's duration in seconds.
#[derive(Debug, Default)]
pub(crate) struct Timings(Vec<(f64, String)>);

impl Timings {
    /// Returns the timings of the last run, or none before the first.
    pub(crate) fn load() -> Result<Self> {
        let mut timings = Self::default();
        for line in fs::read_to_string(path()?).unwrap_or_default().lines() {
            timings.record(line);
        }
        Ok(timings)
    }

    pub(crate) fn slowest_first(mut self) -> Vec<String> {
        self.0
            .sort_by(|a, b| b.0.total_cmp(&a.0).then_with(|| a.1.cmp(&b.1)));
        // Nextest repeats the lines of failed tests at its end.
        self.0.dedup();
        self.0.into_iter().map(|(_, line)| line).collect()
    }

    /// Keeps a line of a runner's output if it is a test's result.
    pub(super) fn record(&mut self, line: &str) {
        self.0
            .extend(seconds(line).map(|it| (it, line.trim_end().to_owned())));
    }

    pub(super) fn save(self) -> Result<()> {
        Ok(fs::write(path()?, self.slowest_first().join("\n") + "\n")?)
    }
}

fn path() -> Result<PathBuf> {
    Ok(std::env::current_exe()?.with_file_name("test-times.txt"))
}

fn seconds(line: &str) -> Option<f64> {
    let (verdict, rest) = line.trim_start().split_once(" [")?;
    matches!(verdict, "PASS" | "LEAK" | "FAIL" | "TIMEOUT").then_some(())?;
    rest.split_once('s')?.0.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_results_of_both_runners_are_ranked() {
        let lines = [
            "  PASS [   9.000s] (1/3) wire a",
            "  SLOW [>120.000s] (───) wire b",
            "  FAIL [ 130.000s] (2/3) wire b",
            "  PASS [  10.000s,   0.50s CPU] (3/3) wire c",
            "  Summary [ 140.000s] 3 tests run",
            "  FAIL [ 130.000s] (2/3) wire b",
        ];
        let mut timings = Timings::default();
        lines.iter().for_each(|line| timings.record(line));
        assert_eq!(timings.slowest_first(), [lines[2], lines[3], lines[0]]);
    }
}
