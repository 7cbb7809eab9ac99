//! The Docker engine.

use crate::deploy::shell::Shell;

/// A shell with the image `hark-test-base`. `$NAME` is for what the test creates in the engine.
pub(crate) fn shell(test: &str) -> Option<Shell> {
    if Shell::new().run("docker info").code != 0 {
        test_support::skip_without_docker();
        return None;
    }
    let make = "\"$ROOT\"/crates/hark/tests/e2e/deploy/make-base-image";
    let mut shell = Shell::with("root and debootstrap for its base image", make)?;
    shell.set("NAME", format!("hark-test-{test}-{}", std::process::id()));
    Some(shell)
}
