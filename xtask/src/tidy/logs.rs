//! Log lines are for operators, so none may use Rust's `Debug` formatting.

use std::path::Path;

use anyhow::Result;

use super::{files, read, shown};

const LEVELS: [&str; 6] = ["trace", "debug", "info", "warn", "error", "event"];

pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for path in files(&root.join("crates"), "rs")? {
        let name = shown(root, &path);
        for line in debug_output(&read(&path)?) {
            found.push(format!(
                "{name}:{line}: a log line has debug output; use %field or words"
            ));
        }
    }
    Ok(found)
}

/// Returns the lines on which a log macro with debug output starts.
fn debug_output(source: &str) -> Vec<usize> {
    let calls = source.match_indices("!(");
    let calls = calls.filter_map(|(at, _)| source.split_at_checked(at));
    let is_log = |before: &str| {
        let mut words = before.rsplit(|it: char| !it.is_alphanumeric() && it != '_');
        words.next().is_some_and(|name| LEVELS.contains(&name))
    };
    calls
        .filter(|(before, call)| is_log(before) && uses_debug(call))
        .map(|(before, _)| before.lines().count())
        .collect()
}

/// Scans the macro call at the start of `source` for `?field`, `name = ?value`, `{:?}` and `debug(value)`.
fn uses_debug(source: &str) -> bool {
    let mut depth = 0_usize;
    let mut in_string = false;
    let mut code = String::new();
    let mut chars = source.chars().peekable();
    while let Some(next) = chars.next() {
        match (in_string, next) {
            (true, '\\') => _ = chars.next(),
            (true, '?') if chars.peek() == Some(&'}') => return true,
            (_, '"') => in_string = !in_string,
            (false, '?') if code.ends_with(['(', ',', '=']) => return true,
            (false, '(') if code.ends_with("debug") => return true,
            (false, '(') => depth += 1,
            (false, ')') if depth == 1 => break,
            (false, ')') => depth -= 1,
            _ => {}
        }
        if !in_string && !next.is_whitespace() {
            code.push(next);
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::debug_output;

    #[test]
    fn every_form_of_debug_output_is_found() {
        let cases: [(&str, &[usize]); 9] = [
            (r#"tracing::info!(?told, "elected");"#, &[1]),
            ("f();\nwarn!(\n  %a,\n  ?b,\n  \"c\"\n);", &[2]),
            (r#"debug!(node = ?id, "connected");"#, &[1]),
            (r#"error!("took {:#?}", time);"#, &[1]),
            (r#"info!(a = format!("{b:?}"), "c");"#, &[1]),
            (r#"info!(a = field::debug(b), "c");"#, &[1]),
            (r#"info!(a = b()?, "is it (up), ? \" )"); f("{a:?}");"#, &[]),
            (r#"warn!(%error, "failed"); assert!(a, "{b:?}");"#, &[]),
            (r#"my_error!("{a:?}");"#, &[]),
        ];
        for (source, lines) in cases {
            assert_eq!(debug_output(source), lines, "{source}");
        }
    }
}
