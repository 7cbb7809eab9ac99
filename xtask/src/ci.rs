//! Static checks: formatting, tidy and clippy.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::{cargo, say, tidy};

// These two crates are outside the workspace, but depend on it.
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
    lint(root, &["--workspace", "--locked"])?;
    say("ci: bench and fuzz");
    let target = std::env::var("CARGO_TARGET_DIR");
    let shared = format!("--target-dir={}", target.as_deref().unwrap_or("target"));
    // Not `--locked`: their lock files contain the workspace's version, which may just have changed.
    lint(root, &[COMPARISON, &shared, &without_librdkafka()?])?;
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

/// Returns the option that overrides the build script of `rdkafka-sys`. Lints do not need the C library, which takes
/// minutes to compile.
fn without_librdkafka() -> Result<String> {
    let output = Command::new("rustc").arg("--print=host-tuple").output();
    let host = String::from_utf8(output.context("run rustc")?.stdout)?;
    let host = host.trim();
    Ok(format!("--config=target.{host}.rdkafka.rustc-link-lib=[]"))
}
