//! Runs the slow scenarios of `tests/kafka`, which need Apache Kafka's tools and broker, and other large programs.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cargo;

pub(crate) fn run(root: &Path, args: &[String]) -> Result<()> {
    // Reuses the test build. `cargo build` selects other features, and would compile most crates again.
    cargo(
        root,
        &["test", "--workspace", "--test=e2e", "--no-run"],
        &[],
    )?;
    run_to_end(Command::new(root.join("tests/kafka/install")).arg("programs"))?;
    let target = root.join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()));
    run_to_end(
        Command::new(root.join("target/python/bin/pytest"))
            .current_dir(root)
            .args(["tests/kafka", "-m", "slow"])
            .arg(format!("--hark={}", target.join("debug/hark").display()))
            .args(args),
    )
}

fn run_to_end(command: &mut Command) -> Result<()> {
    let program = command.get_program().display().to_string();
    let status = command
        .status()
        .with_context(|| format!("start {program}"))?;
    ensure!(status.success(), "{program} failed");
    Ok(())
}
