//! Checks that source files are compiled, are not too long, and have no markers of unfinished work.

use std::path::Path;

use anyhow::Result;

use super::{file_name, files, read, shown};

/// The most lines of code in a source file. Blank lines, comments and test modules are free.
const FILE_LINES_MAX: usize = 500;
/// Every crate depends on `model`, so it must stay small.
const MODEL_LINES_MAX: usize = 1_500;

/// Files that no `mod` line needs to name, and folders of such files.
const ROOT_FILES: [&str; 4] = ["main", "lib", "build", "mod"];
const TARGET_FOLDERS: [&str; 5] = ["doc", "examples", "benches", "fuzz_targets", "bin"];

/// Markers of unfinished work, split so that this file does not match them.
const UNFINISHED: &[&str] = &[
    concat!("TO", "DO"),
    concat!("FIX", "ME"),
    concat!("todo", "!("),
    concat!("#[ig", "nore"),
];

pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let mut found = Vec::new();
    let mut model_lines = 0;
    for path in files(root, "rs")? {
        let text = read(&path)?;
        let name = shown(root, &path);
        // A test in their crate checks generated files against their source.
        if name.contains("/src/generated/") {
            continue;
        }
        let lines = own_lines(&text);
        if name.starts_with("crates/base/model/src") {
            model_lines += lines;
        }
        if lines > FILE_LINES_MAX && !name.contains("/tests/") {
            found.push(format!("{name}: {lines} lines of code; split it by idea"));
        }
        for word in UNFINISHED.iter().filter(|word| text.contains(**word)) {
            found.push(format!("{name}: holds '{word}'"));
        }
        found.extend(forgotten(root, &path)?);
    }
    if model_lines > MODEL_LINES_MAX {
        found.push(format!(
            "crates/base/model: {model_lines} lines; it defines shared types, so move behaviour to another crate"
        ));
    }
    found.extend(unnamed_targets(root)?);
    Ok(found)
}

/// Reports fuzz targets that the manifest does not list, and that are therefore never built.
fn unnamed_targets(root: &Path) -> Result<Vec<String>> {
    let fuzz = root.join("fuzz");
    let manifest = read(&fuzz.join("Cargo.toml"))?;
    let targets = files(&fuzz.join("fuzz_targets"), "rs")?.into_iter();
    let targets = targets.map(|path| shown(&fuzz, &path));
    let unnamed = targets.filter(|target| !manifest.contains(&format!("path = \"{target}\"")));
    let tell = |target| format!("fuzz/{target}: fuzz/Cargo.toml does not name it");
    Ok(unnamed.map(tell).collect())
}

/// Counts the lines of code outside test modules.
pub(super) fn own_lines(text: &str) -> usize {
    let mut count = 0;
    let mut lines = text.lines().peekable();
    while let Some(line) = lines.next() {
        let opens_module = |next: &&str| next.contains("mod ") && next.ends_with('{');
        if line == "#[cfg(test)]" && lines.peek().is_some_and(opens_module) {
            // Only the module's own brace is not indented.
            lines.find(|it| *it == "}");
            continue;
        }

        let line = line.trim_start();
        if !line.is_empty() && !line.starts_with("//") {
            count += 1;
        }
    }
    count
}

/// Reports a source file that no `mod` line declares, and that is therefore never compiled.
fn forgotten(root: &Path, path: &Path) -> Result<Option<String>> {
    let stem = file_name(path).trim_end_matches(".rs");
    let dir = path.parent().unwrap_or(root);
    if ROOT_FILES.contains(&stem) || TARGET_FOLDERS.contains(&file_name(dir)) {
        return Ok(None);
    }
    let parents = ["lib.rs", "main.rs", "mod.rs"].map(|name| dir.join(name));
    for parent in parents.into_iter().chain([dir.with_extension("rs")]) {
        if parent.exists() && declares(&read(&parent)?, stem) {
            return Ok(None);
        }
    }
    let name = shown(root, path);
    Ok(Some(format!("{name}: no 'mod {stem};' names it")))
}

fn declares(text: &str, stem: &str) -> bool {
    text.lines().map(str::trim).any(|line| {
        line.strip_suffix(';')
            .and_then(|line| line.rsplit_once("mod "))
            .is_some_and(|(before, name)| name == stem && !before.contains("//"))
    })
}

#[cfg(test)]
mod tests {
    use super::{declares, own_lines};

    #[test]
    fn a_mod_line_is_recognised() {
        assert!(declares("pub(crate) mod group;\n", "group"));
        assert!(declares("mod group;", "group"));
        assert!(!declares("// mod group;", "group"));
        assert!(!declares("mod groups;", "group"));
    }

    #[test]
    fn only_code_outside_test_modules_counts_towards_the_file_length() {
        for (text, expected) in [
            ("a\n#[cfg(test)]\nmod tests {\n    b {\n    }\n}\n", 1),
            ("#[cfg(test)]\nmod tests {\n    a\n}\nb\nc\n", 2),
            ("#[cfg(test)]\nmod tests;\na\nb\n", 4),
            ("/// Docs.\na\n\n    // Why.\nb\n", 2),
        ] {
            assert_eq!(own_lines(text), expected, "{text}");
        }
    }
}
