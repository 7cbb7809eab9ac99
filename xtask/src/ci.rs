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
    let (rdkafka, mimalloc) = (skip_library("rdkafka")?, skip_library("mimalloc")?);
    // Not `--locked`: their lock files contain the workspace's version, which may just have changed.
    lint(root, &[COMPARISON, &shared, &rdkafka, &mimalloc])?;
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

/// Returns the option that overrides the build script with this `links` name. Lints do not need its C library.
fn skip_library(links: &str) -> Result<String> {
    let output = Command::new("rustc").arg("--print=host-tuple").output();
    let host = String::from_utf8(output.context("run rustc")?.stdout)?;
    let host = host.trim();
    Ok(format!("--config=target.{host}.{links}.rustc-link-lib=[]"))
}
