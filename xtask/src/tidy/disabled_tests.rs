//! Finds tests that never run, because their target has `test = false` or `doctest = false`.

use std::path::{Path, PathBuf};

use anyhow::Result;
use serde_json::Value;

use super::{files, read, shown};
use crate::metadata::{list, text};

/// The starts of the words after a code fence that leave the block a doc test.
const RUST_TAGS: [&str; 5] = ["rust", "no_run", "should_panic", "compile_fail", "edition"];

pub(super) fn check(root: &Path, metadata: &Value) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for package in list(metadata, "packages") {
        for target in list(package, "targets") {
            let lacks_unit_tests = target["test"] == false;
            let lacks_doc_tests = is_library(target) && target["doctest"] == false;
            for path in sources(package, target)? {
                let source = read(&path)?;
                let name = shown(root, &path);
                if lacks_unit_tests && has_unit_test(&source) {
                    found.push(format!(
                        "{name}: its tests never run; move them to tests/, or remove `test = false`"
                    ));
                }
                if lacks_doc_tests && has_doc_test(&source) {
                    found.push(format!("{name}: its example never runs; mark it as `text`, or remove `doctest = false`"));
                }
            }
        }
    }
    Ok(found)
}

/// Lists the files of a target. The modules in `src/` count as the library's, or without one as the program's.
fn sources(package: &Value, target: &Value) -> Result<Vec<PathBuf>> {
    let root_file = |target: &Value| PathBuf::from(text(&target["src_path"]));
    let own = root_file(target);
    let has_modules = is_library(target) || !list(package, "targets").any(is_library);
    let mut paths = match own.parent() {
        Some(src) if has_modules && src.ends_with("src") => files(src, "rs")?,
        _ => Vec::new(),
    };
    paths.retain(|path| list(package, "targets").all(|it| root_file(it) != *path));
    paths.push(own);
    Ok(paths)
}

fn is_library(target: &Value) -> bool {
    list(target, "kind").any(|kind| kind == "lib")
}

fn has_unit_test(source: &str) -> bool {
    let attributes = source.lines().filter_map(|it| it.trim().strip_prefix("#["));
    let mut paths = attributes.filter_map(|it| it.split(['(', ']']).next());
    paths.any(|path| path == "test" || path.ends_with("::test"))
}

fn has_doc_test(source: &str) -> bool {
    let lines = source.lines().map(str::trim);
    let docs = lines.filter_map(|it| it.strip_prefix("///").or_else(|| it.strip_prefix("//!")));
    let fences = docs.filter_map(|it| it.trim().strip_prefix("```"));
    let is_rust = |tag: &str| tag.is_empty() || RUST_TAGS.iter().any(|it| tag.starts_with(it));
    // Every second fence closes a block.
    fences
        .step_by(2)
        .any(|tags| tags.split([',', ' ']).all(is_rust))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use serde_json::json;

    use super::*;

    #[test]
    fn tests_are_reported_only_if_their_target_disables_them() {
        for (file, source, expected) in [
            ("lib.rs", "#[test]", 1),
            ("part.rs", "  #[tokio::test(start_paused = true)]", 1),
            ("main.rs", "#[test]", 0),
            ("lib.rs", "#[cfg(test)]\n// #[test]", 0),
            ("lib.rs", "//! ```\n//! ```", 1),
            ("part.rs", "/// ```text\n/// ```\n/// ```no_run", 1),
            ("part.rs", "/// ```text\n/// ```", 0),
            ("part.rs", "/// ```rust,ignore\n/// ```", 0),
        ] {
            let root = tempfile::tempdir().unwrap();
            let src = root.path().join("src");
            fs::create_dir(&src).unwrap();
            for (file, source) in [("lib.rs", ""), ("main.rs", ""), (file, source)] {
                fs::write(src.join(file), source).unwrap();
            }
            let count = |enabled: bool| {
                let metadata = json!({ "packages": [{ "targets": [
                    { "kind": ["lib"], "src_path": src.join("lib.rs"), "test": enabled, "doctest": enabled },
                    { "kind": ["bin"], "src_path": src.join("main.rs"), "test": true, "doctest": false },
                ]}]});
                check(root.path(), &metadata).unwrap().len()
            };
            assert_eq!([count(false), count(true)], [expected, 0], "{source}");
        }
    }
}
