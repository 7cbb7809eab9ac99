//! Setup for tests that need Docker.

use crate::deploy::shell::Shell;

/// Returns a shell after building the image `hark-test-base`, or skips the test. `$NAME` is a unique prefix for the
/// test's Docker objects.
pub(crate) fn shell(test: &str) -> Option<Shell> {
    let shell = Shell::with(&[])?;
    if shell.run("docker info").code != 0 {
        test_support::skip_without_docker();
        return None;
    }
    let make = "\"$ROOT\"/crates/hark/tests/e2e/deploy/make-base-image";
    let mut shell = shell.probed("root and debootstrap for its base image", make)?;
    shell.set("NAME", format!("hark-test-{test}-{}", std::process::id()));
    Some(shell)
}
