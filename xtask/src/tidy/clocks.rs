//! The tests of the broker and of two doors run on paused time, so they must not read the real clock.

use std::path::Path;

use anyhow::Result;

use super::{files, read, shown};

const FOLDERS: [&str; 3] = [
    "crates/broker",
    "crates/doors/door-http/tests",
    "crates/doors/door-kafka/tests",
];

pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for folder in FOLDERS {
        for path in files(&root.join(folder), "rs")? {
            for (number, line) in (1..).zip(read(&path)?.lines()) {
                if uses_real_time(line) {
                    let name = shown(root, &path);
                    found.push(format!(
                        "{name}:{number}: use start_paused, tokio::time::Instant and test_broker::TestClock instead of the real clock"
                    ));
                }
            }
        }
    }
    Ok(found)
}

/// A test that needs several threads must say so in its attribute.
fn uses_real_time(line: &str) -> bool {
    let words = ["SystemTime", "SystemClock::", "#[tokio::test]"];
    let of_std = line.split_once("std::time::").map_or("", |(_, rest)| rest);
    words.iter().any(|word| line.contains(word)) || of_std.contains("Instant")
}

#[cfg(test)]
mod tests {
    #[test]
    fn both_real_clocks_and_unpaused_tests_are_found() {
        for (line, expected) in [
            ("use std::time::{Duration, Instant};", true),
            ("let now = SystemTime::now();", true),
            ("let clock = SystemClock::new();", true),
            ("#[tokio::test]", true),
            ("#[tokio::test(start_paused = true)]", false),
            ("use tokio::time::Instant;", false),
            ("use std::time::Duration;", false),
        ] {
            assert_eq!(super::uses_real_time(line), expected, "{line}");
        }
    }
}
