//! Runs a few seeds of the models in `tests/combinations` and `tests/rights`.

use std::path::Path;
use std::process::Command;

#[test]
fn random_histories_agree_with_the_model() {
    check("tests/combinations/run");
}

#[test]
fn random_rules_have_the_same_effect_in_all_doors() {
    check("tests/rights/run");
}

fn check(script: &str) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let python = Command::new(root.join("target/python/bin/python"))
        .args(["-c", "import confluent_kafka, grpc, grpc_tools"])
        .output();
    if !python.is_ok_and(|it| it.status.success()) {
        return test_support::skip("the Python packages of tests/combinations");
    }
    let run = Command::new(root.join(script))
        .arg(env!("CARGO_BIN_EXE_hark"))
        .output()
        .unwrap();
    let report = [run.stderr, run.stdout].concat();
    assert!(run.status.success(), "{}", String::from_utf8_lossy(&report));
}
