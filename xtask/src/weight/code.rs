//! Measures the machine code in the libraries of a build, including their C code.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::Sizes;
use crate::metadata::{cargo_output, list, name_and_version, text};

/// Lists the packages in the program, without macros and build scripts.
const TREE: [&str; 4] = [
    "tree",
    "--package=hark",
    "--edges=normal,no-proc-macro",
    "--prefix=none",
];

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Package {
    name: String,
    version: String,
    is_member: bool,
}

/// Runs Cargo with `build`, and measures the program's libraries that the release profile optimises.
pub(super) fn measure(root: &Path, build: &[&str]) -> Result<Sizes> {
    let manifest: toml::Table = fs::read_to_string(root.join("Cargo.toml"))?.parse()?;
    let profile = manifest.get("profile").and_then(|it| it.get("release"));
    let profile = profile.context("Cargo.toml has no release profile")?;
    let tree = cargo_output(root, &TREE)?;
    let build = [build, &["--message-format=json-render-diagnostics"]].concat();
    let mut packages = BTreeMap::new();
    for message in cargo_output(root, &build)?.lines() {
        let message: Value = serde_json::from_str(message)?;
        let mut files = list(&message, "filenames").map(text);
        if let Some(library) = files.find(|it| it.ends_with(".rlib"))
            && let Some(package) = Package::parse(root, &message)
            && package.is_in(&tree)
            && package.is_optimised(profile)
        {
            // A library that macros use too is built twice, and Cargo's messages do not say which copy is theirs.
            let largest = packages.entry(package).or_default();
            *largest = code_bytes(&sections(library)?).max(*largest);
        }
    }
    let mut sizes = Sizes::new();
    for (package, bytes) in packages {
        *sizes.entry(package.name).or_default() += bytes / 1024;
    }
    sizes.retain(|_, size| *size > 0);
    ensure!(!sizes.is_empty(), "found no code in ELF format");
    Ok(sizes)
}

impl Package {
    fn parse(root: &Path, message: &Value) -> Option<Self> {
        let (name, version) = name_and_version(text(&message["package_id"]))?;
        let manifest = Path::new(text(&message["manifest_path"]));
        Some(Self {
            name: name.to_owned(),
            version: version.to_owned(),
            is_member: manifest.starts_with(root.join("crates")),
        })
    }

    fn is_in(&self, tree: &str) -> bool {
        let words = [&self.name, &format!("v{}", self.version)];
        tree.lines().any(|line| line.split(' ').take(2).eq(words))
    }

    /// Follows Cargo's precedence: the package's own override, then `*` outside the workspace, then the profile.
    fn is_optimised(&self, profile: &toml::Value) -> bool {
        let overrides = profile.get("package").and_then(toml::Value::as_table);
        let own = overrides
            .into_iter()
            .flatten()
            .find(|(it, _)| self.matches(it));
        let wildcard = overrides
            .and_then(|it| it.get("*"))
            .filter(|_| !self.is_member);
        let tables = [own.map(|(_, table)| table), wildcard, Some(profile)];
        let level = tables.into_iter().find_map(|it| it?.get("opt-level"));
        level.and_then(toml::Value::as_integer) != Some(0)
    }

    /// Compares with `NAME` or `NAME@VERSION`, where the version may be partial.
    fn matches(&self, spec: &str) -> bool {
        let (name, version) = spec.split_once('@').unwrap_or((spec, &self.version));
        let mut numbers = version.split('.').zip(self.version.split('.'));
        name == self.name && numbers.all(|(a, b)| a == b)
    }
}

/// Returns a line with the name and size of each section of each object in the library.
fn sections(library: &str) -> Result<String> {
    let output = Command::new("size").args(["-A", "-d", library]).output();
    let output = output.context("start `size`, which is a part of binutils")?;
    let cause = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "size {library} failed: {cause}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Sums the text sections. A function that several codegen units contain counts once.
fn code_bytes(sections: &str) -> i64 {
    let mut functions = BTreeMap::new();
    let mut unnamed = 0;
    for line in sections.lines() {
        let mut words = line.split_whitespace();
        let name = words.next().unwrap_or_default();
        let bytes: i64 = words.next().and_then(|it| it.parse().ok()).unwrap_or(0);
        if name == ".text" {
            unnamed += bytes;
        } else if name.starts_with(".text.") {
            let largest = functions.entry(name).or_default();
            *largest = bytes.max(*largest);
        }
    }
    unnamed + functions.values().sum::<i64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn package(id: &str, folder: &str) -> Package {
        let message = serde_json::json!({ "package_id": id, "manifest_path": format!("/{folder}/Cargo.toml") });
        Package::parse(Path::new("/"), &message).unwrap()
    }

    #[test]
    fn levels_follow_the_precedence_of_cargo() {
        let profile = r#"
            opt-level = "s"
            [package]
            "*".opt-level = 0
            "base64@0.2".opt-level = 2
            cold.opt-level = 0
            wire.debug = true"#;
        let profile = toml::Value::Table(profile.parse().unwrap());
        for (id, folder, expected) in [
            ("a/wire#0.3.0", "crates", true),
            ("a/cold#0.3.0", "crates", false),
            ("a#base64@0.2.1", "registry", true),
            ("a#base64@0.23.1", "registry", false),
        ] {
            assert_eq!(package(id, folder).is_optimised(&profile), expected, "{id}");
        }
    }

    #[test]
    fn only_the_programs_version_of_a_package_counts() {
        let package = package("a#rand@0.9.1", "registry");
        assert!(package.is_in("hark v0.3.0 (/a)\nrand v0.9.1 (*)"));
        assert!(!package.is_in("rand v0.9.10\nfastrand v0.9.1"));
    }

    #[test]
    fn only_code_counts_and_each_function_once() {
        let object = "a.o (ex a.rlib):\nsection size addr\n.text 1 0\n.text.f 10 0\n.rodata 100 0\nTotal 111\n\n";
        assert_eq!(code_bytes(&object.repeat(2)), 12);
    }
}
