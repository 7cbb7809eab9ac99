//! JSON as people and their languages write it, and errors that say what to write instead.

use std::borrow::Cow;
use std::fmt::{self, Write as _};
use std::ops::Range;

use serde::de::DeserializeOwned;

/// Largest number up to which every whole number has its own double (2⁵³).
const WHOLE_MAX: f64 = 9_007_199_254_740_992.0;

/// Most numbers such as `1.0` that are repaired in one text. The text is parsed again for each of them, and no request
/// has this many numeric fields.
const REPAIRS_MAX: usize = 16;

/// The words of the parsers, and plain ones.
const PLAIN: [(&str, &str); 15] = [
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
    ("expected i64", "expected a whole number"),
];

/// The longest number that stands in the place of another one: a sign, and the digits of [`WHOLE_MAX`].
const WHOLE_BYTES_MAX: usize = 17;

/// Longest message about a text: it may name a part of that, as large as it is.
const MESSAGE_BYTES_MAX: usize = 1024;

/// Parses JSON that somebody wrote, by hand or by a program. Whole numbers may have a fraction or an exponent, as in
/// `60000.0`. An error is for a person.
pub fn read_json<T: DeserializeOwned>(text: &[u8]) -> Result<T, String> {
    parse_repairing(text).map_err(|(text, error)| explained(&text, &error))
}

/// The text again with digits alone where it has a whole number like `60000.0` or `6e4` that the parser did not take
/// for one. Many languages know only numbers with a fraction, and write them so.
pub fn with_whole_number(text: &[u8], error: &serde_json::Error) -> Option<Vec<u8>> {
    let (place, whole) = whole_number(text, error)?;
    let (before, after) = (text.get(..place.start)?, text.get(place.end..)?);
    Some([before, whole.as_bytes(), after].concat())
}

/// Where such a number stands, and how the parser takes it.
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
    // Spaces keep the places of what follows, for errors.
    Some((place, format!("{value:<length$}")))
}

/// Parses JSON, and repairs whole numbers.
/// On failure it gives the text that the error is about. A text is copied only to repair its numbers, and only once.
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
        let number = whole_number(&text, &error).filter(|_| repairs_left > 0);
        let Some((place, whole)) = number else {
            return Err((text, error));
        };
        repairs_left -= 1;
        let mut repaired = match text {
            Cow::Owned(text) => text,
            Cow::Borrowed(text) => {
                let spare = REPAIRS_MAX * WHOLE_BYTES_MAX;
                let mut copy = Vec::with_capacity(text.len() + spare);
                copy.extend_from_slice(text);
                copy
            }
        };
        repaired.splice(place, whole.into_bytes());
        text = Cow::Owned(repaired);
    }
}

/// The error in plain words, with what to write instead.
pub fn explained(text: &[u8], error: &serde_json::Error) -> String {
    if let Err(fault) = std::str::from_utf8(text) {
        let place = fault.valid_up_to() + 1;
        return format!("byte {place} is not UTF-8: JSON is saved and sent as UTF-8");
    }
    if error.is_syntax()
        && let Some(cause) = cause(text, error)
    {
        return format!("{cause} at line {} column {}", error.line(), error.column());
    }
    let mut said = Message::default();
    match write!(said, "{error}") {
        Ok(()) => plain_words(said.0),
        Err(fmt::Error) => {
            let (line, column) = (error.line(), error.column());
            let said = plain_words(said.0);
            format!("{said}… at line {line} column {column}")
        }
    }
}

/// The beginning of a message. It takes no memory for more.
#[derive(Default)]
struct Message(String);

impl fmt::Write for Message {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let spare = MESSAGE_BYTES_MAX - self.0.len();
        let part = text.get(..text.floor_char_boundary(spare));
        self.0.push_str(part.unwrap_or_default());
        match text.len() > spare {
            true => Err(fmt::Error),
            false => Ok(()),
        }
    }
}

/// A parser's message in words that a client knows.
pub fn plain_words(mut message: String) -> String {
    for (theirs, plain) in PLAIN {
        message = message.replace(theirs, plain);
    }
    // The name of a type of ours says nothing to a client.
    match message.split_once("expected struct ") {
        Some((before, rest)) => {
            let after = rest.split_once(' ').map_or("", |(_, after)| after);
            format!("{before}expected an object {after}")
        }
        None => message,
    }
}

/// What people write that is JavaScript or Python, and not JSON.
fn cause(text: &[u8], error: &serde_json::Error) -> Option<&'static str> {
    let rest = text.get(position(text, error)?.checked_sub(1)?..)?;
    let begins = |words: &[&str]| words.iter().any(|word| rest.starts_with(word.as_bytes()));
    if begins(&["//", "/*", "#"]) {
        Some("JSON has no comments: remove the one")
    } else if begins(&[
        "'", "\u{2018}", "\u{2019}", "\u{201c}", "\u{201d}", "\u{201e}",
    ]) {
        Some("JSON puts texts in straight double quotes (\"): replace the quote")
    } else if begins(&["```"]) {
        Some("JSON stands alone: remove the Markdown around it,")
    } else if begins(&["None", "True", "False", "NaN", "undefined"]) {
        Some("JSON writes null, true and false: replace the word")
    } else {
        None
    }
}

/// How many bytes come before the place that the error names, the byte there included.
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
    fn a_whole_number_may_have_a_fraction() {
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

    /// Each repair reads the whole text again, so a long list of such numbers would take hours.
    #[test]
    fn only_a_few_numbers_are_repaired() {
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
        let refusal = read(REPAIRS_MAX).unwrap_err();
        assert!(
            refusal.contains("number `1.0`, expected a whole number"),
            "{refusal}"
        );
    }

    #[test]
    fn an_error_repeats_only_the_beginning_of_a_text() {
        for text in ["{\"é\":1}", "{\"name\":\"t\",\n\"rf\":\"é\"}"] {
            let text = text.replace('é', &"é".repeat(MESSAGE_BYTES_MAX));
            let refusal = read_json::<CreateTopicRequest>(text.as_bytes()).unwrap_err();
            assert!(refusal.len() < MESSAGE_BYTES_MAX + 50, "{}", refusal.len());
            let (said, place) = refusal.split_once('…').unwrap();
            assert!(said.ends_with('é'), "{said}");
            assert!(place.starts_with(" at line "), "{place}");
        }
    }

    #[test]
    fn a_text_is_copied_only_for_a_repair() {
        let parsed = parse_repairing::<CreateTopicRequest>(br#"{"name":1}"#);
        assert!(matches!(parsed, Err((Cow::Borrowed(_), _))));
        // Numbers that become longer, too.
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
        ];
        let said = topics.map(|text| read_json::<CreateTopicRequest>(text.as_bytes()).unwrap_err());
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
            JSON stands alone: remove the Markdown around it, at line 1 column 1"#]].assert_eq(&said.join("\n"));
        let latin = read_json::<CreateTopicRequest>(b"{\"name\":\"\xfc\"}").unwrap_err();
        assert!(latin.starts_with("byte 10 is not UTF-8"), "{latin}");
        let broker = read_json::<BrokerEntry>(br#"{"id":{}}"#).unwrap_err();
        expect!["invalid type: object, expected a whole number from 0 to 65535 at line 1 column 6"]
            .assert_eq(&broker);
    }
}
