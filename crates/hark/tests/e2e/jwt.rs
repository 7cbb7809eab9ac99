//! Tests logins with JSON Web Tokens from outside. The scenarios are in `tests/jwt`.

use std::path::Path;

use test_support::{has_programs, passes_probe, program, skip};

#[test]
fn tokens_of_real_issuers_work_through_every_door() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let installed = [
        "tests/jwt/node/node_modules/oidc-provider",
        "target/kafka/go-driver",
    ];
    if !installed.iter().all(|it| root.join(it).exists()) {
        return skip("the issuer and the clients of tests/jwt/install and tests/kafka/install");
    }
    let mut python = program(root.join("target/python/bin/python").to_str().unwrap());
    if !has_programs(&["java", "node"]) || !passes_probe("PyJWT", python.args(["-c", "import jwt"]))
    {
        return;
    }
    let checker = program(root.join("tests/jwt/checker").to_str().unwrap())
        .arg(env!("CARGO_BIN_EXE_hark"))
        .output()
        .unwrap();
    let report = [checker.stderr, checker.stdout].concat();
    let report = String::from_utf8_lossy(&report);
    assert!(checker.status.success(), "{report}");
}
