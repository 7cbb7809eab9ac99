//! Helpers for formatting messages.

pub use redact::escape::{escaped, escaped_json, harmless};

pub const ID_DIGITS_MIN: usize = 3;

/// Formats a count with its noun, as in `1 line` and `2 lines`.
pub fn counted(count: u64, name: &str) -> String {
    let ending = if count == 1 { "" } else { "s" };
    format!("{count} {name}{ending}")
}

/// Formats a table cell whose value may be absent.
pub fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats a table cell whose value may be unknown.
pub fn or_unknown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "?".to_owned(), |value| value.to_string())
}

pub const fn yes_or_no(is_so: bool) -> &'static str {
    if is_so { "yes" } else { "no" }
}

/// Formats items and joins them with a separator.
pub fn joined(items: impl IntoIterator<Item: ToString>, separator: &str) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(separator)
}

/// Truncates `text` to `chars` characters, and marks a truncation with an ellipsis.
pub fn excerpt(text: &str, chars: usize) -> String {
    let mut rest = text.chars();
    let start: String = rest.by_ref().take(chars).collect();
    format!("{start}{}", rest.next().map_or("", |_| "…"))
}

/// Quotes a word for a POSIX shell, if necessary.
pub fn quoted(word: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.,:/".contains(&byte);
    if !word.is_empty() && word.bytes().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', "'\\''"))
}
