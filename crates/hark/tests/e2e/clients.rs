//! Tests the Python and JavaScript clients. The scenarios are in `tests/clients`.

use std::path::Path;

use test_support::{has_programs, passes_probe, program, resolves_localhost, skip};

#[test]
fn the_python_and_javascript_clients_survive_faults() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let playwright = root.join("crates/doors/console/node_modules/playwright-core");
    if !playwright.exists() {
        return skip("npm ci in crates/doors/console");
    }
    let mut python = program(root.join("target/python/bin/python").to_str().unwrap());
    let probe = python.args(["-c", "import cryptography, flit_core, httpx, jwt"]);
    if !has_programs(&["node", "chromium"])
        || !passes_probe("the packages of tests/clients/install", probe)
        || !resolves_localhost()
    {
        return;
    }
    let checker = program(root.join("tests/clients/checker").to_str().unwrap())
        .arg(env!("CARGO_BIN_EXE_hark"))
        .output()
        .unwrap();
    let report = [checker.stderr, checker.stdout].concat();
    let report = String::from_utf8_lossy(&report);
    assert!(checker.status.success(), "{report}");
}
