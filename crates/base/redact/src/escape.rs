//! Escapes untrusted text for printing to a terminal.

use std::borrow::Cow;
use std::fmt::{self, Write as _};

use crate::without_passwords;

/// Escapes control characters other than tab, and bidirectional formatting characters.
pub fn escaped(text: &str) -> Cow<'_, str> {
    escaped_with(text, |safe, code| match code {
        0x0a => write!(safe, "\\n"),
        0x0d => write!(safe, "\\r"),
        ..0x100 => write!(safe, "\\x{code:02x}"),
        _ => write!(safe, "\\u{{{code:x}}}"),
    })
}

/// Escapes a message and masks the passwords in its URLs. Keeps line breaks.
pub fn harmless(text: &str) -> String {
    let text = without_passwords(text);
    text.split('\n').map(escaped).collect::<Vec<_>>().join("\n")
}

/// Escapes a line of JSON with `\u` sequences. The result is equivalent JSON, because such characters occur only in
/// strings.
pub fn escaped_json(json: &str) -> Cow<'_, str> {
    escaped_with(json, |safe, code| write!(safe, "\\u{code:04x}"))
}

/// Replaces each dangerous character by what `escape` writes for its code point.
fn escaped_with(text: &str, escape: fn(&mut String, u32) -> fmt::Result) -> Cow<'_, str> {
    if !text.chars().any(is_dangerous) {
        return Cow::Borrowed(text);
    }
    let mut safe = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        if is_dangerous(character) {
            let written = escape(&mut safe, character.into());
            debug_assert!(written.is_ok(), "writing to a String cannot fail");
        } else {
            safe.push(character);
        }
    }
    Cow::Owned(safe)
}

fn is_dangerous(character: char) -> bool {
    let turns = matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    turns || (character.is_control() && character != '\t')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let cases = [
            (
                "plain, \u{fc}\u{f1}\u{ed} and \u{1f980}",
                "plain, \u{fc}\u{f1}\u{ed} and \u{1f980}",
            ),
            ("a\tb", "a\tb"),
            ("a\nb\r", "a\\nb\\r"),
            ("\u{1b}[31mred\u{7}", "\\x1b[31mred\\x07"),
            ("\u{9b}31m\u{7f}", "\\x9b31m\\x7f"),
            ("abc\u{202e}cba", "abc\\u{202e}cba"),
        ];
        for (text, expected) in cases {
            assert_eq!(escaped(text), expected);
        }
    }

    #[test]
    fn escaped_json_parses_to_the_same_value() {
        let value = serde_json::json!({"\u{9b}k": "\u{1b}[2J \u{9b}2J \u{7f} \u{202e} \u{fc}"});
        let json = escaped_json(&value.to_string()).into_owned();
        assert_eq!(
            json,
            "{\"\\u009bk\":\"\\u001b[2J \\u009b2J \\u007f \\u202e \u{fc}\"}"
        );
        assert_eq!(
            serde_json::from_str::<serde_json::Value>(&json).unwrap(),
            value
        );
        assert!(matches!(escaped_json("{}"), Cow::Borrowed("{}")));
    }
}
