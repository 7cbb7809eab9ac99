//! Checks the size of the broker's crates, and that those with several services have no import cycle between them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;

use super::sources::own_lines;
use super::{files, read, shown};

/// The modules that each top-level module imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// The crates in `crates/broker` whose top-level modules are ordered.
const LAYERED: [&str; 3] = ["broker", "broker-partitions", "broker-nodes"];
/// The most lines of code in one crate.
const SOURCE_LINES_MAX: usize = 15_000;

pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    for folder in std::fs::read_dir(root.join("crates/broker"))? {
        let folder = folder?;
        let name = folder.file_name();
        let src = folder.path().join("src");
        let mut imports = Imports::new();
        let mut lines = 0;
        for path in files(&src, "rs")? {
            let text = read(&path)?;
            lines += own_lines(&text);
            add(&mut imports, &shown(&src, &path), &text);
        }
        if lines > SOURCE_LINES_MAX {
            let name = name.display();
            problems.push(format!(
                "{name}: has {lines} lines of code; split the crate"
            ));
        }
        if LAYERED.iter().any(|it| name == *it) {
            problems.extend(faults(&imports));
        }
    }
    Ok(problems)
}

/// Adds the imports of a file, ignoring its comments and tests.
fn add(imports: &mut Imports, file: &str, text: &str) {
    let path: Vec<&str> = file.trim_end_matches(".rs").split('/').collect();
    let Some(module) = path.first().filter(|_| !path.contains(&"tests")) else {
        return;
    };
    let to_root = "super::".repeat(path.len());
    let code = text.lines().take_while(|line| *line != "mod tests {");
    let named = imports.entry((*module).to_owned()).or_default();
    for line in code.filter(|line| !line.trim_start().starts_with("//")) {
        for rest in line.replace(&to_root, "crate::").split("crate::").skip(1) {
            let mut words = rest.split(|it: char| !it.is_alphanumeric() && it != '_');
            named.extend(words.next().filter(|it| it != module).map(str::to_owned));
        }
    }
}

fn faults(imports: &Imports) -> Vec<String> {
    let mut found = Vec::new();
    for (module, named) in imports {
        for name in named {
            if !imports.contains_key(name) {
                // A braced list or an item re-exported by the root would hide the imported module.
                found.push(format!(
                    "broker: {module} must name the module of 'crate::{name}'"
                ));
            } else if reaches(imports, name, module, &mut BTreeSet::new()) {
                found.push(format!("broker: {module} imports {name} in a cycle"));
            }
        }
    }
    found
}

fn reaches<'a>(
    imports: &'a Imports,
    from: &'a str,
    to: &str,
    seen: &mut BTreeSet<&'a str>,
) -> bool {
    let mut next = imports.get(from).into_iter().flatten();
    from == to || seen.insert(from) && next.any(|it| reaches(imports, it, to, seen))
}

#[cfg(test)]
mod tests {
    use super::{Imports, add, faults};

    #[test]
    fn import_cycles_are_found_in_every_form_of_path() {
        let cases = [
            ("node.rs", "", 0),
            ("node.rs", "use crate::read::Reading;", 3),
            ("node.rs", "let it = super::topics::find();", 2),
            ("node/budget.rs", "use super::super::read::Reading;", 3),
            ("node/budget.rs", "use super::Node;", 0),
            ("node.rs", "use crate::{read, topics};", 1),
            ("node.rs", "use crate::Reading;", 1),
            ("node.rs", "/// See [`crate::read`].", 0),
            ("node.rs", "mod tests {\nuse crate::read::Reading;", 0),
        ];
        for (file, text, expected) in cases {
            let mut imports = Imports::new();
            add(&mut imports, "read.rs", "use crate::topics::Topics;");
            add(&mut imports, "topics/change.rs", "use crate::node::Node;");
            add(&mut imports, file, text);
            assert_eq!(faults(&imports).len(), expected, "{file}: {text}");
        }
    }
}
