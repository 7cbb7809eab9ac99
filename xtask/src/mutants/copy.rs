//! Builds the copy of the workspace that contains the mutants.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::{Mutant, plant};
use crate::cargo_command;

/// The copy's simulator. It shares the target directory with the real one, so it needs another name.
const BINARY: &str = "sim-mutant";
/// The folder of the copied crates. Cargo identifies a crate by its path in the workspace, so under `crates` it would
/// mistake the copy's artifacts for those of the real crates.
const FOLDER: &str = "planted";
/// An empty test target. Building a test makes cargo resolve features as for `cargo test --workspace`, so that it
/// reuses the dependencies built for that.
const TEST: &str = "none";
/// The copy's name for the tests of `mqtt`, because most crates have a test target `it`.
const MQTT_TESTS: &str = "mqtt_mutant";

pub(super) struct Binaries {
    pub(super) simulator: PathBuf,
    pub(super) mqtt_tests: PathBuf,
}

/// Copies the code, plants all mutants, and builds the simulator and the tests of `mqtt`.
pub(super) fn build(
    root: &Path,
    mutants: impl Iterator<Item = (u32, &'static Mutant)>,
) -> Result<Binaries> {
    // target/PROFILE/xtask
    let here = std::env::current_exe()?;
    let target = here.ancestors().nth(2).context("where cargo builds")?;
    let copy = target.join("mutants");
    let crates = copy.join(FOLDER);
    if copy.exists() {
        fs::remove_dir_all(&copy)?;
    }
    copy_tree(&root.join("crates"), &crates).context("copy the crates")?;
    change(&crates.join("testing/sim/Cargo.toml"), |text| {
        Ok(renamed(text))
    })?;
    fs::write(crates.join(format!("testing/sim/tests/{TEST}.rs")), "")?;
    let tests = crates.join("machines/mqtt/tests");
    fs::rename(tests.join("it"), tests.join(MQTT_TESTS))?;
    change(&crates.join("base/model/src/lib.rs"), |text| {
        Ok(text.to_owned() + &plant::switch())
    })?;
    plant_all(&crates, &mutants.collect::<Vec<_>>())?;
    let manifest = fs::read_to_string(root.join("Cargo.toml"))?;
    fs::write(copy.join("Cargo.toml"), moved(&manifest))?;
    symlink(root.join("patches"), copy.join("patches"))?;
    // `test-support` includes a page of the manual.
    symlink(root.join("docs"), copy.join("docs"))?;
    fs::copy(root.join("Cargo.lock"), copy.join("Cargo.lock"))?;
    Ok(Binaries {
        mqtt_tests: compile(&copy, target)?,
        simulator: target.join("debug").join(BINARY),
    })
}

fn plant_all(crates: &Path, mutants: &[(u32, &Mutant)]) -> Result<()> {
    let mut files: Vec<&str> = mutants.iter().map(|(_, mutant)| mutant.file).collect();
    files.sort_unstable();
    files.dedup();
    for file in files {
        let of_file = mutants.iter().filter(|(_, mutant)| mutant.file == file);
        let of_file: Vec<_> = of_file.copied().collect();
        change(&crates.join(file), |text| plant::plant(text, &of_file))?;
    }
    Ok(())
}

/// Returns the path of the tests of `mqtt`, which ends with a hash.
fn compile(copy: &Path, target: &Path) -> Result<PathBuf> {
    let output = cargo_command()
        .args([
            "build",
            "--quiet",
            "--offline",
            "--keep-going",
            "--workspace",
            "--bin",
            BINARY,
            "--test",
            TEST,
            "--test",
            MQTT_TESTS,
            "--message-format=json-render-diagnostics",
        ])
        .env("CARGO_TARGET_DIR", target)
        .env("CARGO_INCREMENTAL", "0")
        .current_dir(copy)
        .output()
        .context("start cargo")?;
    ensure!(
        output.status.success(),
        "the copy with the mutants does not build:\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let messages = String::from_utf8_lossy(&output.stdout);
    let fields = messages.split(r#""executable":""#).skip(1);
    let mut paths = fields.filter_map(|rest| rest.split('"').next());
    let path = paths.find(|path| path.contains(MQTT_TESTS));
    Ok(path
        .context("cargo has not built the tests of mqtt")?
        .into())
}

fn change(path: &Path, how: impl FnOnce(&str) -> Result<String>) -> Result<()> {
    let pristine = fs::read_to_string(path)
        .with_context(|| format!("the table is stale: {}", path.display()))?;
    Ok(fs::write(path, how(&pristine)?)?)
}

/// Returns the simulator's manifest with its binary renamed to [`BINARY`].
fn renamed(manifest: &str) -> String {
    let text = manifest.replacen("[package]", "[package]\nautobins = false", 1);
    text + &format!("\n[[bin]]\nname = \"{BINARY}\"\npath = \"src/main.rs\"\n")
}

/// Returns the workspace's manifest with its members in [`FOLDER`].
fn moved(manifest: &str) -> String {
    manifest
        .replacen("\"bench\",", "", 1)
        .replacen("\"fuzz\",", "", 1)
        .replacen("\"xtask\",", "", 1)
        .replace("\"crates/", &format!("\"{FOLDER}/"))
}

fn copy_tree(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_name() == "node_modules" {
            continue;
        }
        if entry.file_type()?.is_dir() {
            copy_tree(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_has_only_members_that_were_copied() {
        let manifest = fs::read_to_string(crate::root().join("Cargo.toml")).unwrap();
        let manifest: toml::Table = moved(&manifest).parse().unwrap();
        for member in manifest["workspace"]["members"].as_array().unwrap() {
            assert!(member.as_str().unwrap().starts_with(FOLDER), "{member:?}");
        }
    }
}
