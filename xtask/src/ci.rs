//! Static checks: formatting, tidy and clippy.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::{cargo, say, tidy};

pub(crate) fn run(root: &Path) -> Result<()> {
    say("ci: formatting");
    cargo(root, &["fmt", "--all", "--check"], &[])?;
    say("ci: tidy");
    tidy::run(root)?;
    say("ci: lints");
    let clippy = [
        "clippy",
        "--workspace",
        "--locked",
        "--keep-going",
        // Cargo locks its directory, so a build of the tests would otherwise wait for the lints.
        "--target-dir=target/clippy",
        "--features=hark-beside/clients,hark-fuzz/targets,peer/measurements",
        // `--all-targets` would check each target with `test = false` a second time, as a benchmark.
        "--lib",
        "--bins",
        "--tests",
        "--examples",
        &skip_library("rdkafka")?,
        &skip_library("mimalloc")?,
        "--",
        "--deny=warnings",
    ];
    cargo(root, &clippy, &[])
}

/// Returns the option that overrides the build script with this `links` name. Lints do not need its C library.
fn skip_library(links: &str) -> Result<String> {
    let output = Command::new("rustc").arg("--print=host-tuple").output();
    let host = String::from_utf8(output.context("run rustc")?.stdout)?;
    let host = host.trim();
    Ok(format!("--config=target.{host}.{links}.rustc-link-lib=[]"))
}
