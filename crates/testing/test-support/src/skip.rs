//! Skips tests that need a program or a privilege that the machine lacks.

use std::env;
use std::fs::File;
use std::io::{self, Write as _};

/// Names the file in which `cargo xtask test` collects the skipped tests.
pub(crate) const SKIP_LOG: &str = "TEST_SKIP_LOG";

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
    if let Some(path) = env::var_os(SKIP_LOG) {
        let package = env::var("CARGO_PKG_NAME").unwrap_or_default();
        // The test harness names each thread after its test.
        let thread = std::thread::current();
        let test = thread.name().unwrap_or_default();
        let line = format!("{package} {test}\t{}\n", requirement.replace('\n', " "));
        let log = File::options().create(true).append(true).open(path);
        let written = log.and_then(|mut log| log.write_all(line.as_bytes()));
        assert!(written.is_ok(), "cannot record the skip: {written:?}");
    }
}
