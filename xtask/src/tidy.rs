//! Checks that the compiler cannot do: layers, optimisation levels, links between docs, forgotten files, file sizes,
//! tuple bindings, debug output in log lines, tests that never run, and the programs and clocks that tests use.

mod bindings;
mod clocks;
mod disabled_tests;
mod docs;
mod layers;
mod levels;
mod logs;
mod modules;
mod probes;
mod sources;

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::say;

/// Runs all checks, and prints every problem.
pub(crate) fn run(root: &Path) -> Result<()> {
    let mut found = Vec::new();
    let metadata = crate::metadata::workspace(root)?;
    found.extend(layers::check(root, &metadata)?);
    found.extend(disabled_tests::check(root, &metadata)?);
    found.extend(levels::check(root)?);
    found.extend(modules::check(root)?);
    found.extend(docs::check(root)?);
    found.extend(sources::check(root)?);
    found.extend(bindings::check(root)?);
    found.extend(logs::check(root)?);
    found.extend(probes::check(root)?);
    found.extend(clocks::check(root)?);
    found.iter().for_each(|line| say(line));
    ensure!(found.is_empty(), "{} problems found", found.len());
    Ok(())
}

/// Lists the files with this extension under `dir`, sorted. Skips `target`, `node_modules` and hidden directories.
fn files(dir: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let mut open = vec![dir.to_owned()];
    while let Some(dir) = open.pop() {
        for entry in fs::read_dir(&dir).with_context(|| format!("list {}", dir.display()))? {
            let path = entry?.path();
            let name = file_name(&path);
            if path.is_dir() {
                if !matches!(name, "target" | "node_modules") && !name.starts_with('.') {
                    open.push(path);
                }
            } else if path.extension().is_some_and(|found| found == extension) {
                found.push(path);
            }
        }
    }
    found.sort();
    Ok(found)
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("read {}", path.display()))
}

fn file_name(path: &Path) -> &str {
    path.file_name().and_then(OsStr::to_str).unwrap_or_default()
}

/// Formats a path relative to `root`.
fn shown(root: &Path, path: &Path) -> String {
    let relative = path.strip_prefix(root).unwrap_or(path);
    relative.display().to_string()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_workspace_is_tidy() {
        let _exclusive = crate::supervisor::exclusive();
        super::run(&crate::root()).unwrap();
    }
}
