//! Skips tests that need a program or a privilege that the machine lacks.

use std::env;
use std::io::{self, Write as _};

/// Reports that the current test is skipped because the machine lacks `requirement`.
///
/// # Panics
/// If `CI` is `true` or `HARK_TEST_ALL` is set, so that a missing tool cannot hide a failure there.
#[track_caller]
pub fn skip(requirement: &str) {
    let is_ci = env::var_os("CI").is_some_and(|value| value == "true");
    assert!(
        !is_ci && env::var_os("HARK_TEST_ALL").is_none(),
        "this test needs {requirement}"
    );
    report(requirement);
}

/// Reports that the current test is skipped for lack of a Docker engine, which is the only skip that CI allows.
///
/// # Panics
/// If `HARK_TEST_ALL` is set.
#[track_caller]
pub fn skip_without_docker() {
    assert!(
        env::var_os("HARK_TEST_ALL").is_none(),
        "this test needs a Docker engine"
    );
    report("a Docker engine");
}

fn report(requirement: &str) {
    // Unlike `eprintln!`, this bypasses the test harness's output capture.
    let line = format!("skipped: this test needs {requirement}\n");
    let _ = io::stderr().write_all(line.as_bytes());
}
