//! Checks that the crates which the release profile does not optimise slow down nothing else.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use super::read;
use crate::metadata::cargo_output;

/// Lists the packages in the program, each after its depth in the tree.
const TREE: [&str; 4] = [
    "tree",
    "--package=hark",
    "--edges=normal,no-proc-macro",
    "--prefix=depth",
];

pub(super) fn check(root: &Path) -> Result<BTreeSet<String>> {
    let manifest = read(&root.join("Cargo.toml"))?.parse()?;
    Ok(violations(&manifest, &cargo_output(root, &TREE)?))
}

fn violations(manifest: &toml::Table, tree: &str) -> BTreeSet<String> {
    let level = |profile: &str, name: &str| {
        let package = manifest
            .get("profile")?
            .get(profile)?
            .get("package")?
            .get(name)?;
        package.get("opt-level")?.as_integer()
    };
    let mut problems = BTreeSet::new();
    let mut path: Vec<&str> = Vec::new();
    for word in tree.lines().filter_map(|line| line.split(' ').next()) {
        let (depth, name) = word.split_at(word.bytes().take_while(u8::is_ascii_digit).count());
        path.truncate(depth.parse().unwrap_or(0));
        if level("release", name) == Some(0) {
            // At level 2, a crate has its own copies of generic code.
            let shares = |user: &&&str| !matches!(level("release", user), Some(0 | 2));
            if let Some(user) = path.iter().rfind(shares) {
                problems.insert(format!(
                    "{user}: would call the unoptimised generic code of {name}"
                ));
            }
            if level("dist", name).unwrap_or(0) == 0 {
                problems.insert(format!("{name}: needs a level in the dist profile"));
            }
        }
        path.push(name);
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn level_0_reaches_no_optimised_crate_and_no_package() {
        let manifest = "
            profile.release.package = { hark.opt-level = 0, cold.opt-level = 0, own.opt-level = 2 }
            profile.dist.package.hark.opt-level = 3";
        let tree =
            "0hark v1\n1h2 v1\n1cold v1\n1hot v1\n2own v1\n3cold v1 (*)\n1own v1\n2cold v1 (*)";
        assert_eq!(
            Vec::from_iter(violations(&manifest.parse().unwrap(), tree)),
            [
                "cold: needs a level in the dist profile",
                "hot: would call the unoptimised generic code of cold"
            ]
        );
    }
}
