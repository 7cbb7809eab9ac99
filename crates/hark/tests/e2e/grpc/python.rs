//! Runs `client.py`, which uses `grpcio`. CONTRIBUTING.md says how that is installed.

use std::path::Path;
use std::process::Command;

use crate::login::Secured;

#[tokio::test]
async fn grpcio_works_with_the_proto_files() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let python = root.join("target/python/bin/python");
    if !test_support::has_programs(&[python.to_str().unwrap()]) {
        return;
    }
    let it = Secured::start(&["--tls-only", "--max-message-bytes", "16MiB"]).await;
    it.add_user("alice", "all py.* --group py");
    let ran = Command::new(python)
        .arg(root.join("crates/hark/tests/e2e/grpc/client.py"))
        .env("PYTHONPATH", root.join("proto"))
        .env("ADDRESS", it.node.http.to_string())
        .env("AUTHORITY", it.path("pki/ca.crt"))
        .env(
            "NODE_PROCESS",
            it.node.process().unwrap().0.id().to_string(),
        )
        .output()
        .unwrap();
    assert!(
        ran.status.success(),
        "{}",
        String::from_utf8_lossy(&ran.stderr)
    );
}
