//! Checks that each `let` binds one value: `let (a, b) = (x, y)` makes the reader pair them up, and can hide a side effect.

use std::path::Path;

use anyhow::Result;
use regex_lite::Regex;

use super::{files, read, shown};

/// A tuple pattern, an optional type, and the parenthesis that opens the value.
const START: &str = r"(?m)^ *let \([^=;]*,[^=;]*\)(?::[^=;]*)? =\s*\(";

pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let start = Regex::new(START)?;
    let mut found = Vec::new();
    for path in files(root, "rs")? {
        let name = shown(root, &path);
        for line in tuple_bindings(&start, &read(&path)?) {
            found.push(format!("{name}:{line}: bind each value with its own 'let'"));
        }
    }
    Ok(found)
}

/// Returns the numbers of the lines on which a tuple is built only to be taken apart.
fn tuple_bindings(start: &Regex, text: &str) -> Vec<usize> {
    start
        .find_iter(text)
        .filter(|it| ends_statement(text.split_at(it.end()).1))
        .map(|it| text.split_at(it.start()).0.lines().count() + 1)
        .collect()
}

/// Returns true if the value ends with the parenthesis that is open at the start of `rest`, unlike `(0..9).unzip()`.
fn ends_statement(rest: &str) -> bool {
    let mut depth = 1;
    for (at, character) in rest.char_indices() {
        match character {
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            let after = rest.split_at(at + 1).1.trim_start();
            return after.starts_with(';') || after.starts_with("else");
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use regex_lite::Regex;

    use super::{START, tuple_bindings};

    #[test]
    fn only_tuples_that_are_built_and_taken_apart_are_found() {
        let start = Regex::new(START).unwrap();
        for (text, expected) in [
            ("let (a, b) = (x, y);", vec![1]),
            ("f();\n    let (a, b): (A, B) =\n (f(x), y);", vec![2]),
            ("let (Some(a), None) = (x, y) else { return };", vec![1]),
            ("let (a, b) = pair();", vec![]),
            ("let (a, b) = (0..9).map(pair).unzip();", vec![]),
            ("let pair = (x, y);", vec![]),
        ] {
            assert_eq!(tuple_bindings(&start, text), expected, "{text}");
        }
    }
}
