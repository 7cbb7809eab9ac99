//! Reads Cargo's descriptions of packages and builds.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cargo_command;

/// Returns `cargo metadata` for the members of the workspace.
pub(crate) fn workspace(root: &Path) -> Result<Value> {
    let output = cargo_output(root, &["metadata", "--no-deps", "--format-version=1"])?;
    serde_json::from_str(&output).context("read cargo metadata")
}

/// Runs cargo in `root`, and returns its standard output.
pub(crate) fn cargo_output(root: &Path, args: &[&str]) -> Result<String> {
    let mut cargo = cargo_command();
    cargo.args(args).current_dir(root).stderr(Stdio::inherit());
    let output = cargo.output().context("start cargo")?;
    ensure!(output.status.success(), "cargo {} failed", args.join(" "));
    Ok(String::from_utf8(output.stdout)?)
}

/// Parses a package id: `URL#NAME@VERSION`, or `URL#VERSION` if the URL ends with the name.
pub(crate) fn name_and_version(id: &str) -> Option<(&str, &str)> {
    let (url, fragment) = id.rsplit_once('#')?;
    fragment
        .split_once('@')
        .or_else(|| Some((url.rsplit('/').next()?, fragment)))
}

pub(crate) fn list<'a>(value: &'a Value, key: &str) -> impl Iterator<Item = &'a Value> {
    value[key].as_array().into_iter().flatten()
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
