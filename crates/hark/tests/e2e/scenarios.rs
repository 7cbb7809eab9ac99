//! Runs the quick scenarios in `tests/` with pytest. Each suite skips itself if its tools are missing.

use std::path::{Path, PathBuf};
use std::process::Command;

use test_support::{has_programs, passes_probe, program, resolves_localhost, scaled, skip};

/// The last file that `tests/kafka/install` creates.
const KAFKA_DRIVERS: &str = "target/kafka/go-driver";

#[test]
fn pytest_reports_each_scenario() {
    if has_packages(&[]) {
        check(&mut pytest("tests/harktest"));
    }
}

#[test]
fn kafka_clients_work() {
    if is_installed(KAFKA_DRIVERS) && has_programs(&["kcat", "java", "node"]) && has_packages(&[]) {
        let marks = scaled("not slow and not thorough", "not slow");
        check(pytest("tests/kafka").args(["-m", marks]));
    }
}

#[test]
fn mqtt_conforms_to_the_standards() {
    check_mqtt("conformance", &[]);
}

#[test]
fn mqtt_clients_and_a_bridge_work() {
    let programs = ["mosquitto", "mosquitto_pub", "mosquitto_sub", "node"];
    check_mqtt("ecosystem", &programs);
}

#[test]
fn mqtt_has_the_topics_and_rights_of_the_other_doors() {
    check_mqtt("model", &["kcat"]);
}

#[test]
fn all_doors_know_the_clients_behind_haproxy() {
    check_mqtt("proxies", &["haproxy"]);
}

#[test]
fn mqtt_shows_connections_and_refusals_to_operators() {
    check_mqtt("monitoring", &["mosquitto"]);
}

#[test]
fn mqtt_imports_work_as_on_mosquitto() {
    let programs = ["mosquitto", "mosquitto_passwd", "kcat", "openssl"];
    check_mqtt("imports", &programs);
}

#[test]
fn mqtt_loses_no_acknowledged_message_in_failures() {
    check_mqtt("failures", &[]);
}

#[test]
fn tokens_of_real_issuers_work_through_every_door() {
    if is_installed("tests/jwt/node/node_modules/oidc-provider")
        && is_installed(KAFKA_DRIVERS)
        && has_programs(&["java", "node"])
        && has_packages(&["jwt"])
    {
        check(&mut pytest("tests/jwt"));
    }
}

#[test]
fn the_python_and_javascript_clients_survive_faults() {
    if is_installed("crates/doors/console/node_modules/playwright-core")
        && is_installed("tests/clients/hosts/node_modules/jest")
        && has_programs(&["node", "chromium"])
        && has_packages(&["cryptography", "fastapi", "flit_core", "gunicorn", "jwt"])
        && resolves_localhost()
    {
        check(&mut pytest("tests/clients"));
    }
}

#[test]
fn the_wheel_and_the_npm_package_install_and_start_nodes() {
    if has_programs(&["node", "npm", "objcopy"]) && has_packages(&["confluent_kafka", "paho"]) {
        check(&mut pytest("tests/packages"));
    }
}

#[test]
fn random_histories_agree_with_the_model() {
    if has_packages(&["confluent_kafka", "grpc", "grpc_tools"]) {
        check(&mut in_root("tests/combinations/run"));
    }
}

#[test]
fn random_rules_have_the_same_effect_in_all_doors() {
    if has_packages(&["grpc", "grpc_tools"]) {
        check(&mut pytest("tests/rights"));
    }
}

#[test]
fn signed_webhooks_reach_their_receivers() {
    if has_packages(&["standardwebhooks"]) {
        check(&mut pytest("tests/webhooks"));
    }
}

fn check_mqtt(mark: &str, programs: &[&str]) {
    if is_installed("tests/mqtt/node/node_modules/mqtt")
        && has_programs(programs)
        && has_packages(&["paho"])
    {
        check(pytest("tests/mqtt").args(["-m", mark]));
    }
}

/// Runs pytest against the program under test.
fn check(pytest: &mut Command) {
    let hark = concat!("--hark=", env!("CARGO_BIN_EXE_hark"));
    let output = pytest.arg(hark).output().unwrap();

    let report = [output.stderr, output.stdout].concat();
    let report = String::from_utf8_lossy(&report);
    eprintln!("{report}");
    assert!(output.status.success(), "a scenario failed");
}

fn pytest(directory: &str) -> Command {
    let mut command = in_root("target/python/bin/pytest");
    command.arg(directory);
    command
}

/// Returns whether pytest and these Python packages are installed. Otherwise skips the test.
fn has_packages(packages: &[&str]) -> bool {
    let packages = [&["pytest"], packages].concat().join(", ");
    let mut python = in_root("target/python/bin/python");
    let probe = python.args(["-c", &format!("import {packages}")]);
    passes_probe(&format!("{packages} in target/python"), probe)
}

/// Returns whether a file of the repository exists. Otherwise skips the test.
fn is_installed(path: &str) -> bool {
    let exists = root().join(path).exists();
    if !exists {
        skip(&format!("{path}; see tests/README.md"));
    }
    exists
}

/// Returns a command for a program in the repository, which runs in the repository's root.
fn in_root(path: &str) -> Command {
    let mut command = program(root().join(path).to_str().unwrap());
    command.current_dir(root());
    command
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}
