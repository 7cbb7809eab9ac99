//! Searches records for a key, case-insensitively for a text, or by a test of the caller.

use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use model::Record;

use crate::KeyFilter;

/// The bytes that are case-folded at once, so that searching a large value needs little memory.
const CHUNK_BYTES: usize = 64 * 1024;

#[derive(Debug, Clone)]
pub enum SearchFilter {
    Text(TextSearch),
    Key(KeyFilter),
    Message(Arc<dyn MessageMatcher>),
}

/// A test of a message's contents. A door supplies it, because the broker knows no format of messages.
pub trait MessageMatcher: Debug + Send + Sync {
    fn matches(&self, message: &[u8]) -> bool;
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TextSearch {
    /// Case-folded.
    text: String,
    fields: SearchFields,
}

/// The parts of a record to search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SearchFields {
    pub key: bool,
    /// Both names and values.
    pub headers: bool,
    pub message: bool,
}

impl SearchFields {
    pub const ALL: Self = Self {
        key: true,
        headers: true,
        message: true,
    };
}

impl SearchFilter {
    pub fn new(text: &str, fields: SearchFields) -> Self {
        let text = fold(text);
        Self::Text(TextSearch { text, fields })
    }

    pub fn matches(&self, record: &Record) -> bool {
        match self {
            Self::Text(search) => search.matches(record),
            Self::Key(filter) => filter.matches(record),
            Self::Message(matcher) => record.value.as_ref().is_some_and(|it| matcher.matches(it)),
        }
    }
}

impl TextSearch {
    fn matches(&self, record: &Record) -> bool {
        let is_in = |bytes: Option<&Bytes>| bytes.is_some_and(|bytes| self.is_in(bytes));
        let mut headers = record.headers.iter();
        self.fields.key && is_in(record.key.as_ref())
            || self.fields.message && is_in(record.value.as_ref())
            || self.fields.headers
                && headers.any(|it| self.is_in(&it.name) || is_in(it.value.as_ref()))
    }

    /// Also searches binary values. The search text is valid UTF-8, so any match lies within one run of valid UTF-8.
    fn is_in(&self, bytes: &[u8]) -> bool {
        let mut folded = String::new();
        match str::from_utf8(bytes) {
            Ok(text) => self.is_in_text(text, &mut folded),
            Err(_) => bytes
                .utf8_chunks()
                .any(|run| self.is_in_text(run.valid(), &mut folded)),
        }
    }

    fn is_in_text(&self, mut text: &str, folded: &mut String) -> bool {
        folded.clear();
        while !text.is_empty() {
            let (chunk, rest) = text.split_at(text.floor_char_boundary(CHUNK_BYTES));
            // Keep the end of the previous chunk, because a match may begin there.
            let passed = folded.len().saturating_sub(self.text.len());
            folded.drain(..folded.floor_char_boundary(passed));
            folded.push_str(&fold(chunk));
            if folded.contains(&self.text) {
                return true;
            }
            text = rest;
        }
        false
    }
}

/// Maps texts that differ only in case to the same text.
pub(super) fn fold(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    // Upper case first, so that letters with two lower-case forms, such as σ and ς, become equal.
    let upper = text.chars().flat_map(char::to_uppercase);
    upper.flat_map(char::to_lowercase).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_ignores_case() {
        let across_chunks = format!("{}Näh", "x".repeat(CHUNK_BYTES - 2));
        let cases: [(&str, &[u8], bool); 7] = [
            ("OrDer", b"an oRDER", true),
            ("ÄRGER", "kein ärger".as_bytes(), true),
            ("ΟΔΟΣ", "οδος".as_bytes(), true),
            ("a.c", b"abc", false),
            ("abc", b"\xff\x00ABC\xfe", true),
            ("abc", b"a\xffbc", false),
            ("xnÄh", across_chunks.as_bytes(), true),
        ];
        for (text, bytes, expected) in cases {
            let search = TextSearch {
                text: fold(text),
                fields: SearchFields::ALL,
            };
            assert_eq!(search.is_in(bytes), expected, "{text}");
        }
    }
}
