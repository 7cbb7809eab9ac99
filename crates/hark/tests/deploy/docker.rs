//! The Docker engine.

use crate::shell::Shell;

/// A shell with the image `hark-test-base`. `$NAME` is for what the test creates in the engine.
pub(crate) fn shell(test: &str) -> Option<Shell> {
    Shell::with("a Docker engine", "docker info")?;
    let make = "\"$ROOT\"/crates/hark/tests/deploy/make-base-image";
    let mut shell = Shell::with("root and debootstrap for its base image", make)?;
    shell.set("NAME", format!("hark-test-{test}-{}", std::process::id()));
    Some(shell)
}
