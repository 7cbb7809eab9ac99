//! Reads files that users edit: settings files, fleet files and peers files.
//!
//! Such a file may contain secrets, or the user may have passed the path of a secret file by mistake. So errors give a
//! position, and never quote the line.

use std::fmt;
use std::path::Path;

use redact::SecretRegistry;
use serde::de::DeserializeOwned;
use toml::{Table, Value};

/// The maximum file size. A larger file was probably passed by mistake: even a peers file of a thousand nodes has only
/// 50 KB.
const BYTES_MAX: usize = 1 << 20;

/// Reads a file in any common encoding, and parses its text. The caller adds the name of the file to an error.
pub fn read<T, E: fmt::Display>(
    path: &Path,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Result<T, String> {
    let text = files::text::read(path, BYTES_MAX).map_err(described)?;
    parse(&text).map_err(described)
}

pub fn read_json<T: DeserializeOwned>(path: &Path) -> Result<T, String> {
    read(path, parse_json)
}

/// Parses JSON that may have comments and trailing commas.
pub fn parse_json<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    http_api::read_json(plain_json(text)?.as_bytes())
}

/// Replaces comments and trailing commas with spaces. Everything else keeps its line and column.
pub fn plain_json(text: &str) -> Result<String, String> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut plain = text.clone().into_bytes();
    let stripped = json_strip_comments::strip_slice(&mut plain);
    let mut line = 1;
    let mut last_changed_line = 1;
    for (byte, written) in plain.iter_mut().zip(text.bytes()) {
        if written == b'\n' {
            // Restore the line break. The library replaces the line breaks within a block comment with spaces, which
            // would change the line numbers.
            *byte = written;
            line += 1;
        } else if *byte != written {
            last_changed_line = line;
        }
    }
    match stripped {
        Ok(()) => String::from_utf8(plain).map_err(described),
        Err(_) => Err(format!(
            "a comment begins with // or /*, not with a single / as at line {last_changed_line}"
        )),
    }
}

/// Parses TOML into `T` and into a table, and registers the passwords in it for redaction.
pub fn parse_toml<T: DeserializeOwned>(text: &str) -> Result<(T, Table), String> {
    let table: Table = toml::from_str(text).map_err(|error| located(&error, text, false))?;
    let mut registry = SecretRegistry::default();
    for (key, value) in strings(&table) {
        registry.add(key, value);
    }
    redact::register(registry);
    let parsed = toml::from_str(text).map_err(|error| located(&error, text, true))?;
    Ok((parsed, table))
}

/// Returns all strings in a table and in its nested tables and arrays, each with its innermost key.
pub fn strings(table: &Table) -> Vec<(&str, &str)> {
    let mut found = Vec::new();
    let mut pending = Vec::from_iter(table);
    while let Some((key, value)) = pending.pop() {
        match value {
            Value::String(text) => found.push((key.as_str(), text.as_str())),
            Value::Array(items) => pending.extend(items.iter().map(|item| (key, item))),
            Value::Table(table) => pending.extend(table),
            _ => {}
        }
    }
    found
}

/// Formats an error with its line and column. If the text is valid TOML (`is_toml`), the message also names the key,
/// which is taken from the text before `=` in that line.
fn located(error: &toml::de::Error, text: &str, is_toml: bool) -> String {
    let Some(before) = error.span().and_then(|span| text.get(..span.start)) else {
        return error.message().to_owned();
    };
    let line = before.rsplit('\n').next().unwrap_or_default();
    let number = before.split('\n').count();
    let column = line.chars().count() + 1;
    let key = line.split_once('=').filter(|_| is_toml);
    let key = key
        .map(|(key, _)| format!(" ({})", key.trim()))
        .unwrap_or_default();
    let whole_line = text.split('\n').nth(number - 1).unwrap_or_default();
    let why = syntax_hint(whole_line).filter(|_| !is_toml);
    format!(
        "line {number}, column {column}{key}: {}",
        why.unwrap_or_else(|| error.message())
    )
}

/// Returns the likely cause of a syntax error, for mistakes that are common in lines typed from memory or copied from a
/// web page.
fn syntax_hint(line: &str) -> Option<&'static str> {
    let value = line.split_once('=').map_or("", |(_, it)| it.trim());
    if line.trim_start().starts_with("```") {
        Some("this is a Markdown fence; remove the line")
    } else if line.contains(|it: char| it.is_whitespace() && !it.is_ascii()) {
        Some("it has a no-break space; replace that with an ordinary one")
    } else if value.starts_with(['\u{2018}', '\u{201c}', '\u{201e}']) {
        Some("it has typographic quotes; replace them with straight ones (\")")
    } else if value.contains([':', '/', '.']) && !value.contains(['"', '\'']) {
        Some("an address or a path needs quotes, as in http = \"127.0.0.1:7070\"")
    } else {
        None
    }
}

fn described(error: impl fmt::Display) -> String {
    without_value(http_api::plain_words(
        error.to_string().trim_end().to_owned(),
    ))
}

/// Removes the value from serde's `invalid type: string "VALUE", expected …`.
fn without_value(message: String) -> String {
    let shortened = message
        .split_once("invalid type: ")
        .and_then(|(before, rest)| {
            let (found, expected) = rest.rsplit_once(", expected ")?;
            let kind = found.split(['"', '`']).next()?.trim_end();
            Some(format!("{before}invalid type: {kind}, expected {expected}"))
        });
    shortened.unwrap_or(message)
}
