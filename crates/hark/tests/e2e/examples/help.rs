//! Runs the examples that the help shows.

use std::process::{Command, Stdio};

use test_support::{has_programs, reset_signals_for_children};

use super::root;

#[test]
fn the_examples_of_the_help_work() {
    if !has_programs(&["bash", "curl", "timeout"]) {
        return;
    }
    reset_signals_for_children();
    let output = Command::new(root().join("tests/help/run"))
        .arg(env!("CARGO_BIN_EXE_hark"))
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{printed}{errors}");
    assert!(printed.ends_with("All examples work.\n"), "{printed}");
}
