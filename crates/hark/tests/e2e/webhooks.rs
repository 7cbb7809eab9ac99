//! Runs `webhooks/scenarios.py`, whose receivers verify `hark sub --post` with the library of Standard Webhooks.

use std::path::Path;

use test_support::{passes_probe, program};

use crate::fixtures::single;

#[tokio::test]
async fn signed_webhooks_reach_their_receivers() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let python = || program(root.join("target/python/bin/python").to_str().unwrap());
    if !passes_probe(
        "standardwebhooks",
        python().args(["-c", "import standardwebhooks"]),
    ) {
        return;
    }
    let (_dir, node) = single(&[]).await;
    let ran = python()
        .arg(root.join("crates/hark/tests/e2e/webhooks/scenarios.py"))
        .args([env!("CARGO_BIN_EXE_hark"), &node.http.to_string()])
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "{report}");
}
