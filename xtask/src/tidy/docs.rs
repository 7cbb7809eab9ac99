//! Checks that links between docs resolve, including their anchors, that the manual's index has every page, and that
//! decisions are named by date.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use super::{file_name, files, read, shown};

const INDEX_PAGE: &str = "docs/README.md";
const INDEX_HEADING: &str = "\n## All pages\n";

pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let index_page = root.join(INDEX_PAGE);
    let text = read(&index_page)?;
    let index = text.split_once(INDEX_HEADING).unwrap_or_default().1;
    let indexed =
        BTreeSet::from_iter(links(index).map(|(file, _)| index_page.with_file_name(file)));

    let mut found = Vec::new();
    for path in files(root, "md")? {
        let mut problems = dead_links(&path)?;
        let dir = path.parent().unwrap_or(root);
        if dir == root.join("docs") && path != index_page && !indexed.contains(&path) {
            problems.push(format!("add it to the index in {INDEX_PAGE}"));
        }
        if dir.ends_with("docs/decisions") && !dated(file_name(&path)) {
            problems.push("name it YYYY-MM-DD-slug.md".to_owned());
        }
        let page = shown(root, &path);
        found.extend(problems.iter().map(|problem| format!("{page}: {problem}")));
    }
    Ok(found)
}

fn dead_links(page: &Path) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for (file, anchor) in links(&read(page)?) {
        let target = match file {
            "" => page.to_owned(),
            file => page.with_file_name(file),
        };
        let is_page = target.extension().is_some_and(|it| it == "md");
        if !target.exists() {
            found.push(format!("dead link to {file}"));
        } else if is_page && !anchor.is_empty() && !anchors(&read(&target)?).contains(anchor) {
            found.push(format!("no heading for the link to {file}#{anchor}"));
        }
    }
    Ok(found)
}

/// Returns the file and the anchor of each `[text](file#anchor)` link within the repository. Either may be empty.
fn links(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split("](")
        .skip(1)
        .filter_map(|rest| rest.split_once(')'))
        .map(|(target, _)| target)
        .filter(|target| !target.contains("://") && !target.contains(char::is_whitespace))
        .map(|target| target.split_once('#').unwrap_or((target, "")))
}

/// Returns the anchors that GitHub derives from the headings. A repeated heading gets the suffix `-1`, `-2` and so on.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut is_code = false;
    for line in text.lines() {
        is_code ^= line.trim_start().starts_with("```");
        let title = line.trim_start_matches('#');
        if is_code || title == line || !title.starts_with(' ') {
            continue;
        }
        let mut slug = title.trim().to_lowercase().replace(' ', "-");
        slug.retain(|it| it.is_alphanumeric() || matches!(it, '-' | '_'));
        let mut anchor = slug.clone();
        let mut repeats = 0;
        while !found.insert(anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
    }
    found
}

fn dated(name: &str) -> bool {
    let shape = name.replace(|it: char| it.is_ascii_digit(), "0");
    let slug = shape.strip_prefix("0000-00-00-");
    slug.is_some_and(|it| !it.is_empty())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{anchors, check, dated, links};

    #[test]
    fn only_links_within_the_repository_are_listed() {
        let text = "see [a](a.md#b), [d](#e) and [c](https://example.org) or `x](y z)`";
        assert_eq!(Vec::from_iter(links(text)), [("a.md", "b"), ("", "e")]);
    }

    #[test]
    fn anchors_come_from_headings_outside_code() {
        let text = "# HTTP/2\n## The client's `--id`\n```\n# comment\n```\n### HTTP/2\n#hash\n";
        let expected = ["http2", "http2-1", "the-clients---id"];
        assert_eq!(Vec::from_iter(anchors(text)), expected);
    }

    #[test]
    fn dead_links_and_pages_outside_the_index_are_reported() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        fs::create_dir_all(root.join("docs")).unwrap();
        for (name, text) in [
            ("docs/README.md", "[b](b.md)\n## All pages\n[a](a.md#one)"),
            ("docs/a.md", "# One\n[x](#one) [y](#two) [z](c.md)"),
            ("docs/b.md", "[x](a.md#two)"),
        ] {
            fs::write(root.join(name), text).unwrap();
        }
        let expected = [
            "docs/a.md: no heading for the link to #two",
            "docs/a.md: dead link to c.md",
            "docs/b.md: no heading for the link to a.md#two",
            "docs/b.md: add it to the index in docs/README.md",
        ];
        assert_eq!(check(root).unwrap(), expected);
    }

    #[test]
    fn decisions_are_named_by_date() {
        assert!(dated("2026-11-20-shared-journal.md"));
        assert!(!dated("shared-journal.md"));
        assert!(!dated("2026-11-20-"));
    }
}
