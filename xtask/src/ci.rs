//! What must hold of the text of the code before a change lands.

use std::path::Path;

use anyhow::Result;

use crate::{cargo, say, tidy};

// These two stand outside the workspace, and use its crates.
const COMPARISON: &str = "--manifest-path=bench/Cargo.toml";
const FUZZ: &str = "--manifest-path=fuzz/Cargo.toml";

pub(crate) fn run(root: &Path) -> Result<()> {
    say("ci: formatting");
    cargo(root, &["fmt", "--all", "--check"], &[])?;
    cargo(root, &["fmt", COMPARISON, "--check"], &[])?;
    cargo(root, &["fmt", FUZZ, "--check"], &[])?;
    say("ci: tidy");
    tidy::run(root)?;
    say("ci: lints");
    // All targets include the examples.
    lint(root, &["--workspace", "--locked"])?;
    say("ci: bench and fuzz");
    let target = std::env::var("CARGO_TARGET_DIR");
    let shared = format!("--target-dir={}", target.as_deref().unwrap_or("target"));
    // Not `--locked`: their lock files name the release of the workspace, which may be a new one.
    lint(root, &[COMPARISON, &shared])?;
    cargo(
        root,
        &["check", FUZZ, &shared, "--no-default-features"],
        &[],
    )
}

fn lint(root: &Path, what: &[&str]) -> Result<()> {
    let lints = ["--all-targets", "--", "-D", "warnings"];
    cargo(root, &[&["clippy"], what, &lints].concat(), &[])
}
