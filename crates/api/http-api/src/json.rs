//! Lenient JSON parsing for requests, with error messages that say how to fix the input.

use std::borrow::Cow;
use std::fmt::{self, Write as _};
use std::ops::Range;

use serde::de::DeserializeOwned;

/// The limit (2⁵³) below which an `f64` represents every integer exactly.
const WHOLE_MAX: f64 = 9_007_199_254_740_992.0;

/// The maximum number of floats such as `1.0` that are rewritten as integers in one input. Each rewrite parses the
/// input again, and no request has this many numeric fields.
const REPAIRS_MAX: usize = 16;

const REPLACEMENTS: [(&str, &str); 16] = [
    (
        "invalid digit found in string",
        "write a whole number, 0 or more",
    ),
    (
        "cannot parse integer from empty string",
        "write a whole number, 0 or more",
    ),
    (
        "number too large to fit in target type",
        "the number is too large",
    ),
    (
        "provided string was not `true` or `false`",
        "write true or false",
    ),
    ("expected struct PublishLine", "expected {\"message\": …}"),
    ("type: map", "type: object"),
    ("type: sequence", "type: list"),
    ("type: floating point", "type: number"),
    ("type: integer", "type: number"),
    ("expected a map", "expected an object"),
    ("expected a sequence", "expected a list"),
    ("expected u16", "expected a whole number from 0 to 65535"),
    (
        "expected u32",
        "expected a whole number from 0 to 4294967295",
    ),
    ("expected u64", "expected a whole number, 0 or more"),
    ("expected usize", "expected a whole number, 0 or more"),
    ("expected i64", "expected a whole number"),
];

/// The maximum length of a rewritten number: a sign and the digits of [`WHOLE_MAX`].
const WHOLE_BYTES_MAX: usize = 17;

/// The maximum length of an error message. Parser errors quote the input, which can be arbitrarily large.
const MESSAGE_BYTES_MAX: usize = 1024;

/// Parses JSON, accepting integers written as floats, such as `60000.0`. Returns a user-friendly message on failure.
pub fn read_json<T: DeserializeOwned>(text: &[u8]) -> Result<T, String> {
    parse_repairing(text).map_err(|(text, error)| explained(&text, &error))
}

/// Returns a copy of `text` with the number at `error` rewritten as an integer, if it is an integral float such as
/// `60000.0` or `6e4`. Many languages have only floating-point numbers, and serialize integers this way.
pub fn with_whole_number(text: &[u8], error: &serde_json::Error) -> Option<Vec<u8>> {
    let (place, whole) = whole_number(text, error)?;
    let before = text.get(..place.start)?;
    let after = text.get(place.end..)?;
    Some([before, whole.as_bytes(), after].concat())
}

/// Returns the byte range of the integral float at `error`, and its integer replacement.
fn whole_number(text: &[u8], error: &serde_json::Error) -> Option<(Range<usize>, String)> {
    let end = position(text, error).filter(|_| error.is_data())?;
    let before = text.get(..end)?;
    let in_number = |byte: &u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
    let length = before
        .iter()
        .rev()
        .take_while(|byte| in_number(byte))
        .count();
    let place = end - length..end;
    let number = std::str::from_utf8(text.get(place.clone())?).ok()?;
    let value: f64 = number.parse().ok()?;
    let is_whole = value.fract() == 0.0 && value.abs() < WHOLE_MAX;
    if !is_whole || !number.contains(['.', 'e', 'E']) {
        return None;
    }
    // Pad with spaces so that later errors still report the original columns.
    let whole = value.to_string();
    let padding = " ".repeat(length.saturating_sub(whole.len()));
    Some((place, whole + &padding))
}

/// Parses JSON, rewriting integral floats where an integer is expected. On failure, also returns the text that the
/// error's position refers to. The input is copied at most once, and only for a rewrite.
pub fn parse_repairing<T: DeserializeOwned>(
    text: &[u8],
) -> Result<T, (Cow<'_, [u8]>, serde_json::Error)> {
    let mut text = Cow::Borrowed(text);
    let mut repairs_left = REPAIRS_MAX;
    loop {
        let error = match serde_json::from_slice(&text) {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        if repairs_left == 0 || !repair(&mut text, &error) {
            return Err((text, error));
        }
        repairs_left -= 1;
    }
}

/// Rewrites the integral float at `error` as an integer. Returns false if there is none.
fn repair(text: &mut Cow<'_, [u8]>, error: &serde_json::Error) -> bool {
    let Some((place, whole)) = whole_number(text, error) else {
        return false;
    };
    if let Cow::Borrowed(original) = *text {
        let mut copy = Vec::with_capacity(original.len() + REPAIRS_MAX * WHOLE_BYTES_MAX);
        copy.extend_from_slice(original);
        *text = Cow::Owned(copy);
    }
    text.to_mut().splice(place, whole.into_bytes());
    true
}

/// Returns a user-friendly message for a parse error in `text`.
pub fn explained(text: &[u8], error: &serde_json::Error) -> String {
    if let Err(fault) = std::str::from_utf8(text) {
        let place = fault.valid_up_to() + 1;
        return format!("byte {place} is not UTF-8: JSON is saved and sent as UTF-8");
    }
    if text.trim_ascii().is_empty() {
        return "it is empty: write a JSON object".to_owned();
    }
    if error.is_syntax() && is_form(text) {
        return r#"this is a form, not JSON: write an object, as in {"topic":"news","message":"hello"}"#.to_owned();
    }
    if error.is_syntax()
        && let Some(hint) = syntax_hint(text, error)
    {
        return format!("{hint} at line {} column {}", error.line(), error.column());
    }
    let mut message = TruncatedMessage::default();
    match write!(message, "{error}") {
        Ok(()) => plain_words(message.0),
        Err(fmt::Error) => {
            let line = error.line();
            let column = error.column();
            let message = plain_words(message.0);
            format!("{message}… at line {line} column {column}")
        }
    }
}

/// Returns true if a text begins like `name=value`.
fn is_form(text: &[u8]) -> bool {
    let name = text
        .iter()
        .take_while(|it| it.is_ascii_alphabetic() || **it == b'_')
        .count();
    name > 0 && text.get(name) == Some(&b'=')
}

/// A writer that keeps the first [`MESSAGE_BYTES_MAX`] bytes of a message and then fails.
#[derive(Default)]
struct TruncatedMessage(String);

impl fmt::Write for TruncatedMessage {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let spare = MESSAGE_BYTES_MAX - self.0.len();
        let part = text.get(..text.floor_char_boundary(spare));
        self.0.push_str(part.unwrap_or_default());
        if text.len() > spare {
            Err(fmt::Error)
        } else {
            Ok(())
        }
    }
}

/// Replaces Rust and serde terms in a parser's error message with JSON terms.
pub fn plain_words(mut message: String) -> String {
    for (original, plain) in REPLACEMENTS {
        message = message.replace(original, plain);
    }
    // Rust type names mean nothing to a client.
    match message.split_once("expected struct ") {
        Some((before, rest)) => {
            let after = rest.split_once(' ').map_or("", |(_, after)| after);
            format!("{before}expected an object {after}")
        }
        None => message,
    }
}

/// Returns a hint if the syntax error comes from a shell, or from JavaScript, Python or Markdown notation.
fn syntax_hint(text: &[u8], error: &serde_json::Error) -> Option<&'static str> {
    let rest = text.get(position(text, error)?.checked_sub(1)?..)?;
    let begins = |words: &[&str]| words.iter().any(|word| rest.starts_with(word.as_bytes()));
    let message = error.to_string();
    let is_about = |causes: &[&str]| causes.iter().any(|it| message.starts_with(it));
    let is_in_word = rest.first().is_some_and(u8::is_ascii_alphabetic);

    if is_about(&["control character"]) {
        Some("JSON writes a line break in a text as \\n, and a tab as \\t: replace the character")
    } else if begins(&["//", "/*", "#"]) {
        Some("JSON has no comments: remove the one")
    } else if begins(&[
        "'", "\u{2018}", "\u{2019}", "\u{201c}", "\u{201d}", "\u{201e}",
    ]) {
        Some("JSON puts texts in straight double quotes (\"): replace the quote")
    } else if begins(&["```"]) {
        Some("JSON stands alone: remove the Markdown around it,")
    } else if begins(&["None", "True", "False", "NaN", "undefined"]) {
        Some("JSON writes null, true and false: replace the word")
    } else if is_in_word && is_about(&["key must be", "expected value", "expected ident"]) {
        Some(
            "JSON puts names and texts in double quotes, which a shell keeps only inside single ones, as in \
             '{\"topic\":\"news\"}': quote the word",
        )
    } else {
        None
    }
}

/// Converts the error's line and column into the offset just past the offending byte.
fn position(text: &[u8], error: &serde_json::Error) -> Option<usize> {
    let lines = text.split_inclusive(|byte| *byte == b'\n');
    let before: usize = lines
        .take(error.line().checked_sub(1)?)
        .map(<[u8]>::len)
        .sum();
    Some(before + error.column())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::{BrokerEntry, BrokerMap, CreateTopicRequest};

    #[test]
    fn whole_floats_are_accepted_as_integers() {
        let text = r#"{"name":"t","partitions":3.0,
            "rf":2.00, "config":{"retention_ms":6e4,"segment_bytes":1.048576E+06}}"#;
        let request: CreateTopicRequest = read_json(text.as_bytes()).unwrap();
        assert_eq!(
            (request.partitions, request.replication_factor),
            (Some(3), Some(2))
        );
        assert_eq!(request.config.retention_ms, Some(60_000));
        assert_eq!(request.config.segment_bytes, Some(1 << 20));
    }

    #[test]
    fn a_whole_float_may_have_any_number_of_zeros() {
        let text = format!(r#"{{"name":"t","partitions":3.{}}}"#, "0".repeat(70_000));
        let request: CreateTopicRequest = read_json(text.as_bytes()).unwrap();
        assert_eq!(request.partitions, Some(3));
    }

    /// Each repair parses the whole input again, so without a limit a long list of floats would take hours.
    #[test]
    fn the_number_of_floats_rewritten_as_integers_is_limited() {
        let brokers = |count| {
            let broker = r#"{"id":1.0,"peer":"a:1","http":"http://a:2"}"#;
            format!(
                r#"{{"version":1.0,"brokers":[{}]}}"#,
                vec![broker; count].join(",")
            )
        };
        let read = |count| read_json::<BrokerMap>(brokers(count).as_bytes());
        assert_eq!(
            read(REPAIRS_MAX - 1).unwrap().brokers.len(),
            REPAIRS_MAX - 1
        );
        let error = read(REPAIRS_MAX).unwrap_err();
        assert!(
            error.contains("number `1.0`, expected a whole number"),
            "{error}"
        );
    }

    #[test]
    fn long_error_messages_are_truncated() {
        for text in ["{\"é\":1}", "{\"name\":\"t\",\n\"rf\":\"é\"}"] {
            let text = text.replace('é', &"é".repeat(MESSAGE_BYTES_MAX));
            let error = read_json::<CreateTopicRequest>(text.as_bytes()).unwrap_err();
            assert!(error.len() < MESSAGE_BYTES_MAX + 50, "{}", error.len());
            let (message, place) = error.split_once('…').unwrap();
            assert!(message.ends_with('é'), "{message}");
            assert!(place.starts_with(" at line "), "{place}");
        }
    }

    #[test]
    fn the_input_is_copied_only_to_rewrite_a_float() {
        let parsed = parse_repairing::<CreateTopicRequest>(br#"{"name":1}"#);
        assert!(matches!(parsed, Err((Cow::Borrowed(_), _))));
        // These numbers grow longer when they are rewritten.
        let text = br#"{"retention_ms":1e15,"retention_bytes":-9e15,"min_isr":1.0}"#;
        let (copy, error) = parse_repairing::<crate::TopicConfig>(text).unwrap_err();
        assert!(matches!(copy, Cow::Owned(_)));
        assert!(error.to_string().contains("`-9000000000000000`"), "{error}");
    }

    #[test]
    fn errors_say_what_to_write_instead() {
        let topics = [
            r#"{"name":"t","partitions":1.5}"#,
            r#"{"name":"t","partitions":-1.0}"#,
            r#"{"name":"t","partitions":"3"}"#,
            r#"{"name":"t","rf":70000}"#,
            r#"{"name":["t"]}"#,
            r#"[1]"#,
            "{\"name\":\"t\", // mine\n\"rf\":1}",
            "# mine\n{}",
            "{'name':'t'}",
            "{\"name\":\u{201c}t\u{201d}}",
            "{\"name\":None}",
            "{\"name\":\"t\",}",
            "{\"name\":\"t\"",
            "```json\n{}\n```",
            "{name:t}",
            "{\"name\":orders}",
            "name:t",
            "{\"name\":\"a\nb\"}",
            " \n",
        ];
        let errors =
            topics.map(|text| read_json::<CreateTopicRequest>(text.as_bytes()).unwrap_err());
        expect![[r#"
            invalid type: number `1.5`, expected a whole number from 0 to 4294967295 at line 1 column 28
            invalid value: integer `-1`, expected a whole number from 0 to 4294967295 at line 1 column 27
            invalid type: string "3", expected a whole number from 0 to 4294967295 at line 1 column 28
            invalid value: integer `70000`, expected a whole number from 0 to 65535 at line 1 column 22
            invalid type: list, expected a string at line 1 column 8
            invalid type: number `1`, expected a string at line 1 column 2
            JSON has no comments: remove the one at line 1 column 14
            JSON has no comments: remove the one at line 1 column 1
            JSON puts texts in straight double quotes ("): replace the quote at line 1 column 2
            JSON puts texts in straight double quotes ("): replace the quote at line 1 column 9
            JSON writes null, true and false: replace the word at line 1 column 9
            trailing comma at line 1 column 13
            EOF while parsing an object at line 1 column 11
            JSON stands alone: remove the Markdown around it, at line 1 column 1
            JSON puts names and texts in double quotes, which a shell keeps only inside single ones, as in '{"topic":"news"}': quote the word at line 1 column 2
            JSON puts names and texts in double quotes, which a shell keeps only inside single ones, as in '{"topic":"news"}': quote the word at line 1 column 9
            JSON puts names and texts in double quotes, which a shell keeps only inside single ones, as in '{"topic":"news"}': quote the word at line 1 column 2
            JSON writes a line break in a text as \n, and a tab as \t: replace the character at line 2 column 0
            it is empty: write a JSON object"#]].assert_eq(&errors.join("\n"));
        let latin = read_json::<CreateTopicRequest>(b"{\"name\":\"\xfc\"}").unwrap_err();
        assert!(latin.starts_with("byte 10 is not UTF-8"), "{latin}");
        let broker = read_json::<BrokerEntry>(br#"{"id":{}}"#).unwrap_err();
        expect!["invalid type: object, expected a whole number from 0 to 65535 at line 1 column 6"]
            .assert_eq(&broker);
    }
}
