//! Runs real Kafka clients against a cluster. The scenarios are in `tests/kafka`.

use std::path::Path;
use std::process::Command;

#[test]
fn real_clients_pass_all_scenarios() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    if !root.join("target/kafka/go-driver").exists() {
        return test_support::skip("the Kafka clients of tests/kafka/install");
    }
    let python = root.join("target/python/bin/python");
    if !test_support::has_programs(&["kcat", "java", "node", python.to_str().unwrap()]) {
        return;
    }
    let checker = Command::new(python)
        .arg(root.join("tests/kafka/checker"))
        .arg(env!("CARGO_BIN_EXE_hark"))
        .args(test_support::scaled(Some("--sample"), None))
        .output()
        .unwrap();
    let report = [checker.stderr, checker.stdout].concat();
    let report = String::from_utf8_lossy(&report);
    assert!(checker.status.success(), "{report}");
}
