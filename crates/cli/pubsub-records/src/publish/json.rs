//! Splits multi-line JSON into messages: each element of a top-level array, and each other top-level value.
//!
//! Whitespace between tokens is removed, so every message is one line. The splitter is incremental and does no I/O.

use serde::de::IgnoredAny;
use thiserror::Error;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(super) enum JsonError {
    #[error("{0}")]
    Syntax(String),
    /// The input is probably in a legacy code page.
    #[error("it is not UTF-8: convert the input first, as with `iconv -f WINDOWS-1252 -t UTF-8`")]
    Encoding,
    #[error("a value of it has more than {0} bytes (the limit is fixed)")]
    TooLong(usize),
}

#[derive(Debug, Default)]
pub(super) struct Splitter {
    max: usize,
    line: u64,
    is_after_return: bool,
    /// The first line of each value that `take_first_lines` has not returned yet.
    first_lines: Vec<u64>,
    first_line: u64,
    is_in_array: bool,
    needs_comma: bool,
    /// The current value so far, without whitespace between tokens.
    value: Vec<u8>,
    /// The number of open brackets and braces in `value`.
    depth: usize,
    string: StringState,
    /// Whether whitespace followed the last token.
    has_gap: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum StringState {
    #[default]
    No,
    Yes,
    /// Directly after a backslash.
    Escaped,
}

impl Splitter {
    pub(super) fn new(max: usize) -> Self {
        Self {
            max,
            line: 1,
            ..Self::default()
        }
    }

    pub(super) const fn line(&self) -> u64 {
        self.line
    }

    /// Returns the line in which each value starts, for the values completed since the last call.
    pub(super) fn take_first_lines(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.first_lines)
    }

    /// Returns whether no value and no array is open.
    pub(super) const fn is_between(&self) -> bool {
        self.value.is_empty() && !self.is_in_array
    }

    /// Consumes more input, and appends the completed values to `values`. `is_end` says that no input follows.
    pub(super) fn read(
        &mut self,
        text: &[u8],
        is_end: bool,
        values: &mut Vec<Vec<u8>>,
    ) -> Result<(), JsonError> {
        for byte in text {
            self.read_byte(*byte, values)?;
        }
        if is_end { self.end(values) } else { Ok(()) }
    }

    fn end(&mut self, values: &mut Vec<Vec<u8>>) -> Result<(), JsonError> {
        if self.depth == 0 && self.string == StringState::No {
            self.finish(values)?;
        }
        if self.is_between() {
            Ok(())
        } else {
            Err(syntax("the input ends here, and the JSON does not"))
        }
    }

    fn read_byte(&mut self, byte: u8, values: &mut Vec<Vec<u8>>) -> Result<(), JsonError> {
        let ends_line = byte == b'\r' || (byte == b'\n' && !self.is_after_return);
        self.is_after_return = byte == b'\r';

        if self.string != StringState::No {
            self.string = match (self.string, byte) {
                (StringState::Yes, b'\\') => StringState::Escaped,
                (StringState::Yes, b'"') => StringState::No,
                _ => StringState::Yes,
            };
            self.push(byte)?;
            self.line += u64::from(ends_line);
            return if self.string == StringState::No && self.depth == 0 {
                self.finish(values)
            } else {
                Ok(())
            };
        }

        match byte {
            b' ' | b'\t' | b'\r' | b'\n' => {
                if self.depth == 0 {
                    self.finish(values)?;
                }
                self.line += u64::from(ends_line);
                self.has_gap = true;
                return Ok(());
            }
            b'[' if self.is_between() => self.is_in_array = true,
            b']' if self.depth == 0 => {
                self.finish(values)?;
                if !self.is_in_array {
                    return Err(syntax("a ']' closes nothing"));
                }
                self.is_in_array = false;
                self.needs_comma = false;
            }
            b',' if self.depth == 0 => {
                self.finish(values)?;
                if !std::mem::take(&mut self.needs_comma) {
                    return Err(syntax("a ',' follows no value"));
                }
            }
            b'[' | b'{' => {
                self.begin_token()?;
                self.depth += 1;
                self.push(byte)?;
            }
            b']' | b'}' => {
                let Some(depth) = self.depth.checked_sub(1) else {
                    return Err(syntax("a '}' closes nothing"));
                };
                self.depth = depth;
                self.push(byte)?;
                if depth == 0 {
                    self.finish(values)?;
                }
            }
            b'"' => {
                self.begin_token()?;
                self.string = StringState::Yes;
                self.push(byte)?;
            }
            _ => {
                // Removing the whitespace must not join two tokens, as in `1 2`.
                if self.has_gap && self.value.last().is_some_and(is_of_word) {
                    return Err(syntax("a ',' is missing"));
                }
                if self.value.is_empty() {
                    self.begin_token()?;
                }
                self.push(byte)?;
            }
        }

        self.has_gap = false;
        Ok(())
    }

    fn begin_token(&self) -> Result<(), JsonError> {
        if self.value.is_empty() && self.needs_comma {
            Err(syntax("a ',' is missing"))
        } else {
            Ok(())
        }
    }

    fn push(&mut self, byte: u8) -> Result<(), JsonError> {
        if self.value.len() >= self.max {
            return Err(JsonError::TooLong(self.max));
        }
        if self.value.is_empty() {
            self.first_line = self.line;
        }
        self.value.push(byte);
        Ok(())
    }

    fn finish(&mut self, values: &mut Vec<Vec<u8>>) -> Result<(), JsonError> {
        if self.value.is_empty() {
            return Ok(());
        }
        if std::str::from_utf8(&self.value).is_err() {
            return Err(JsonError::Encoding);
        }
        let checked = serde_json::from_slice::<IgnoredAny>(&self.value);
        checked.map_err(|error| {
            let output = error.to_string();
            let why = output.split(" at line ").next().unwrap_or_default();
            syntax(&format!("the value that ends here is not valid: {why}"))
        })?;
        values.push(std::mem::take(&mut self.value));
        self.first_lines.push(self.first_line);
        self.needs_comma = self.is_in_array;
        Ok(())
    }
}

/// Returns whether a byte can be part of a number or a literal such as `null`.
const fn is_of_word(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.')
}

fn syntax(why: &str) -> JsonError {
    JsonError::Syntax(why.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the values, and the error with its line number.
    fn split(text: &str, at_once: usize) -> (Vec<String>, Option<String>) {
        let mut splitter = Splitter::new(40);
        let mut values = Vec::new();
        let mut parts = text.as_bytes().chunks(at_once);
        let read = parts.try_for_each(|part| splitter.read(part, false, &mut values));
        let read = read.and_then(|()| splitter.end(&mut values));
        let values = values.into_iter().map(|it| String::from_utf8(it).unwrap());
        let line = splitter.line();
        let failure = read.err().map(|error| format!("{line}: {error}"));
        (values.collect(), failure)
    }

    #[test]
    fn array_elements_and_top_level_values_become_compact_messages() {
        let cases: [(&str, &[&str]); 10] = [
            ("", &[]),
            ("[\n]\n", &[]),
            (
                "[\n  {\n \"a\" : [ 1, 2 ]\n },\r\n {}\n]\n",
                &["{\"a\":[1,2]}", "{}"],
            ),
            (
                "{\n\"a\": \" [x\\\"] \"\n}\n{\n}\n",
                &["{\"a\":\" [x\\\"] \"}", "{}"],
            ),
            (
                "[1,\n \"b c\", null ,true]",
                &["1", "\"b c\"", "null", "true"],
            ),
            ("[[1,\n 2], [\n]]", &["[1,2]", "[]"]),
            ("[1\n][2\n]", &["1", "2"]),
            ("[\n1,\n]", &["1"]),
            ("12\n-3e5", &["12", "-3e5"]),
            ("{\"k\":\n1.50}", &["{\"k\":1.50}"]),
        ];
        for (text, expected) in cases {
            for at_once in [1, 7, 100] {
                let (values, failure) = split(text, at_once);
                assert!(
                    values == expected && failure.is_none(),
                    "{text}: {values:?} {failure:?}"
                );
            }
        }
    }

    #[test]
    fn invalid_json_is_reported_with_its_line() {
        let cases: [(&str, &[&str], &str); 12] = [
            ("[\n1,\n2", &["1", "2"], "3: the input ends"),
            ("[\n{\"a\":", &[], "2: the input ends"),
            ("[\n1\n2]", &["1"], "3: a ',' is missing"),
            ("[\n{}\n{}]", &["{}"], "3: a ',' is missing"),
            ("[{\"a\": 1 2}]", &[], "1: a ',' is missing"),
            ("[,1]", &[], "1: a ',' follows no value"),
            (
                "{\n  color: red;\n}",
                &[],
                "3: the value that ends here is not valid",
            ),
            ("[INFO] x", &[], "1: the value that ends here is not valid"),
            ("{}\n]", &["{}"], "2: a ']' closes nothing"),
            ("[1}", &[], "1: a '}' closes nothing"),
            ("[\n'a']", &[], "2: the value that ends here is not valid"),
            (
                &format!("[\"{}\"]", "x".repeat(50)),
                &[],
                "1: a value of it has more than 40",
            ),
        ];
        for (text, expected, why) in cases {
            let (values, failure) = split(text, 3);
            let failure = failure.unwrap();
            assert_eq!(values, expected, "{text}");
            assert!(failure.starts_with(why), "{text}: {failure}");
        }
        let latin = Splitter::new(40).read(b"[\"\xfc\"]", false, &mut Vec::new());
        assert_eq!(latin, Err(JsonError::Encoding));
    }
}
