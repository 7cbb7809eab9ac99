//! Tests the MQTT door from outside. The scenarios are in `tests/mqtt`.

use std::path::Path;

use test_support::{has_programs, passes_probe, program, skip};

#[test]
fn the_door_conforms_to_the_standards() {
    check("conformance/*", &[]);
}

#[test]
fn real_clients_and_a_bridge_work() {
    let programs = ["mosquitto", "mosquitto_pub", "mosquitto_sub", "node"];
    check("clients/*", &programs);
}

#[test]
fn topics_and_rights_are_those_of_the_other_doors() {
    check("model/*", &["kcat"]);
}

#[test]
fn all_doors_know_the_clients_behind_haproxy() {
    check("proxies/*", &["haproxy"]);
}

#[test]
fn operators_see_connections_and_refusals() {
    check("monitoring/*", &["mosquitto"]);
}

#[test]
fn imported_logins_and_rules_work_as_on_mosquitto() {
    let programs = ["mosquitto", "mosquitto_passwd", "kcat", "openssl"];
    check("imports/*", &programs);
}

#[test]
fn failures_lose_no_acknowledged_message() {
    check("failures/*", &[]);
}

fn check(pattern: &str, programs: &[&str]) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    if !root.join("tests/mqtt/node/node_modules/mqtt").exists() {
        return skip("the MQTT clients of tests/mqtt/install");
    }
    let mut python = program(root.join("target/python/bin/python").to_str().unwrap());
    if !has_programs(programs) || !passes_probe("paho-mqtt", python.args(["-c", "import paho"])) {
        return;
    }
    let checker = program(root.join("tests/mqtt/checker").to_str().unwrap())
        .args([env!("CARGO_BIN_EXE_hark"), pattern])
        .output()
        .unwrap();
    let report = [checker.stderr, checker.stdout].concat();
    let report = String::from_utf8_lossy(&report);
    assert!(checker.status.success(), "{report}");
}
