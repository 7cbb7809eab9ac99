//! Decides which test starts next.

use std::cmp::Reverse;

use anyhow::Result;

use super::config::{Config, Settings};
use super::programs::Test;

/// The tests that have not started, by priority.
pub(super) struct Queue<'a> {
    threads: usize,
    waiting: Vec<(Test<'a>, Settings)>,
}

impl<'a> Queue<'a> {
    pub(super) fn new(config: &Config, tests: Vec<Test<'a>>) -> Result<Self> {
        let mut waiting = Vec::new();
        for test in tests {
            let settings = config.settings(&test)?;
            waiting.push((test, settings));
        }
        waiting.sort_by_key(|(_, settings)| Reverse(settings.priority));
        let threads = config.threads;
        Ok(Self { threads, waiting })
    }

    /// Removes the next test, if it may start beside the running ones. Only a test whose group is full is overtaken,
    /// so one that needs all threads does not starve.
    pub(super) fn pop(&mut self, running: &[&Settings]) -> Option<(Test<'a>, Settings)> {
        let mut waiting = self.waiting.iter().map(|(_, it)| it).enumerate();
        let (index, next) = waiting.find(|(_, it)| fits_its_group(it, running))?;
        let busy: usize = running.iter().map(|it| it.threads).sum();
        (busy + next.threads <= self.threads).then(|| self.waiting.remove(index))
    }
}

fn fits_its_group(test: &Settings, running: &[&Settings]) -> bool {
    test.group.as_ref().is_none_or(|(_, limit)| {
        let members = running.iter().filter(|it| it.group == test.group);
        let busy: usize = members.map(|it| it.threads).sum();
        busy == 0 || busy + test.threads <= *limit
    })
}

#[cfg(test)]
mod tests {
    use super::super::programs::Program;
    use super::*;

    const CONFIG: &str = r#"
        test-groups.heavy.max-threads = 1
        [profile.default]
        test-threads = 3
        overrides = [
            { filter = "test(heavy)", test-group = "heavy" },
            { filter = "test(alone)", threads-required = "num-test-threads" },
            { filter = "test(two)", threads-required = 2 },
            { filter = "test(nine)", threads-required = 9 },
            { filter = "test(early)", priority = 1 },
        ]"#;

    /// Returns the tests that run together, each time before the oldest of them ends.
    fn schedule(names: &str) -> String {
        let program = &Program::default();
        let tests = names.split(' ').map(String::from);
        let tests = tests.map(|name| Test { program, name }).collect();
        let mut queue = Queue::new(&Config::parse(CONFIG).unwrap(), tests).unwrap();
        let mut running = Vec::<(Test<'_>, Settings)>::new();
        let mut steps = Vec::new();
        loop {
            while let Some(next) = queue.pop(&Vec::from_iter(running.iter().map(|it| &it.1))) {
                running.push(next);
            }
            if running.is_empty() {
                return steps.join(", ");
            }
            steps.push(Vec::from_iter(running.iter().map(|it| it.0.name.as_str())).join(" "));
            running.remove(0);
        }
    }

    #[test]
    fn tests_start_by_priority_threads_and_group() {
        for (names, expected) in [
            ("a b c d", "a b c, b c d, c d, d"),
            ("a b early", "early a b, a b, b"),
            ("a alone b", "a, alone, b"),
            ("a nine b", "a, nine, b"),
            ("two a b", "two a, a b, b"),
            ("heavy1 heavy2 a", "heavy1 a, a heavy2, heavy2"),
            ("a heavy_alone b", "a, heavy_alone, b"),
            // The first override that has a setting decides.
            ("two_nine a", "two_nine a, a"),
        ] {
            assert_eq!(schedule(names), expected);
        }
    }
}
