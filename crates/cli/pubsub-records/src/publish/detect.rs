//! Detects the format and the line ends of the input from its first bytes.

use std::io::Read;

use files::text::LineEndConverter;
use memchr::{memchr, memchr_iter, memchr2};
use model::limits::BATCH_BYTES_MAX;
use serde::de::IgnoredAny;
use terminal::exit::{Failure, Outcome};

use super::csv::separator::CANDIDATES;
use super::input::{BYTE_ORDER_MARK, input_error, read_more};
use super::json::{JsonError, Splitter};

/// The magic bytes and names of compressed file formats.
const COMPRESSED: [(&[u8], &str); 4] = [
    (b"\x1f\x8b", "gzip"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\xfd7zX", "xz"),
    (b"PK\x03\x04", "zip"),
];
const ONE_RETURN: &str = "the input has one carriage return and no line feed, and became one message; end its last line too to get two";
const ONE_ARRAY: &str = "the input is one line with a JSON array, and became one message; for a message for each element, \
     write each on a line of its own";

pub(super) enum InputFormat {
    /// Plain lines, with the warnings to print, and a warning that applies only if there is exactly one line.
    Lines(Vec<String>, Option<String>),
    Json(Splitter, Vec<Vec<u8>>, bool),
}

#[derive(Debug, PartialEq, Eq)]
enum FirstLine {
    /// The line is incomplete.
    Unknown,
    /// The line is a complete message.
    Whole,
    /// The line is a complete JSON array of several values, and nothing follows so far.
    Array,
    /// The line starts a JSON value that continues on the next line.
    Begun,
}

pub(super) fn starts_with_json_line(head: &[u8]) -> bool {
    let text = head.strip_prefix(BYTE_ORDER_MARK).unwrap_or(head);
    let mut lines = text.trim_ascii_start().split(|it| b"\r\n".contains(it));
    let line = lines.next().unwrap_or_default();
    matches!(line, [b'{' | b'[', ..]) && serde_json::from_slice::<IgnoredAny>(line).is_ok()
}

/// Reads into `head` up to the first line feed. Returns `Some` if the text has no line feeds and its lines end with
/// carriage returns instead. Otherwise carriage returns are part of their line.
pub(super) fn detect_line_ends(
    input: &mut impl Read,
    head: &mut Vec<u8>,
    warnings: &mut Vec<String>,
) -> Outcome<Option<LineEndConverter>> {
    let mut searched = 0;
    loop {
        if memchr(b'\n', head.get(searched..).unwrap_or_default()).is_some() {
            return Ok(None);
        }
        searched = head.len();
        if head.len() > BATCH_BYTES_MAX + 1 || !read_more(input, head)? {
            break;
        }
    }
    Ok(match memchr_iter(b'\r', head).count() {
        0 => None,
        _ if head.contains(&0) => None,
        1 if !head.ends_with(b"\r") => {
            warnings.push(ONE_RETURN.to_owned());
            None
        }
        _ => Some(LineEndConverter::of_returns()),
    })
}

/// Reads into `head` until the format is known.
pub(super) fn detect_format(input: &mut impl Read, head: &mut Vec<u8>) -> Outcome<InputFormat> {
    let mut splitter = Splitter::new(BATCH_BYTES_MAX);
    let mut values = Vec::new();
    let mut looked_at = 0;
    let mut may_be_json = false;
    loop {
        let before = head.len();
        let ended = !read_more(input, head)?;
        if looked_at == 0 {
            check_not_compressed(head, false)?;
        }

        if !may_be_json {
            // Wait for a line end in the new bytes, so that a long first line is not parsed after every read.
            let new = head.get(before..).unwrap_or_default();
            let is_due = before == 0 || ended || head.len() > BATCH_BYTES_MAX;
            if !is_due && memchr2(b'\n', b'\r', new).is_none() {
                continue;
            }
            match first_line(head) {
                FirstLine::Unknown if !ended && head.len() <= BATCH_BYTES_MAX => continue,
                FirstLine::Begun => may_be_json = true,
                FirstLine::Array => {
                    return Ok(InputFormat::Lines(Vec::new(), Some(ONE_ARRAY.to_owned())));
                }
                FirstLine::Unknown | FirstLine::Whole => {
                    return Ok(InputFormat::Lines(about_lines(head), None));
                }
            }
        }

        let new = head.get(looked_at..).unwrap_or_default();
        let new = match looked_at {
            0 => new.strip_prefix(BYTE_ORDER_MARK).unwrap_or(new),
            _ => new,
        };
        let read = splitter.read(new, ended, &mut values);
        looked_at = head.len();

        match read {
            Ok(()) if !values.is_empty() || splitter.is_between() => {
                return Ok(InputFormat::Json(splitter, values, ended));
            }
            Ok(()) => {}
            // Fail without publishing the values parsed so far. Input that was valid JSON up to this point does not
            // fall back to plain lines.
            Err(why) if !values.is_empty() || why == JsonError::Encoding => {
                return Err(input_error(&splitter, &why));
            }
            Err(why) => {
                let line = splitter.line();
                let warning = format!(
                    "the input begins like JSON, but line {line} is not JSON ({why}): each line is a message"
                );
                return Ok(InputFormat::Lines(vec![warning], None));
            }
        }
    }
}

fn first_line(head: &[u8]) -> FirstLine {
    let text = head
        .strip_prefix(BYTE_ORDER_MARK)
        .unwrap_or(head)
        .trim_ascii_start();
    let Some(b'[' | b'{') = text.first() else {
        let is_blank = text.is_empty() && !head.is_empty();
        // A blank line is a message too, and must not be held back.
        let needs_more_input = head.is_empty() || (is_blank && !head.contains(&b'\n'));
        return if needs_more_input {
            FirstLine::Unknown
        } else {
            FirstLine::Whole
        };
    };

    // Some old programs end lines with a bare carriage return.
    let end = memchr2(b'\n', b'\r', text);
    let line = end.and_then(|end| text.get(..end)).unwrap_or(text);
    let mut splitter = Splitter::new(BATCH_BYTES_MAX);
    let mut values = Vec::new();
    let read = splitter.read(line, false, &mut values);

    let rest = end.and_then(|end| text.get(end..)).unwrap_or_default();
    let is_alone = rest.trim_ascii().is_empty();
    match (read, splitter.is_between()) {
        (Ok(()), true) if is_alone && values.len() > 1 => FirstLine::Array,
        (Ok(()), false) if end.is_some() => FirstLine::Begun,
        (Ok(()), false) => FirstLine::Unknown,
        _ => FirstLine::Whole,
    }
}

pub(super) fn check_not_compressed(head: &[u8], is_csv: bool) -> Outcome {
    let found = COMPRESSED.iter().find(|(begin, _)| head.starts_with(begin));
    let Some((_, name)) = found else {
        return Ok(());
    };
    let or_else = if is_csv {
        "if it is a spreadsheet, save it as CSV"
    } else {
        "publish it as one message with --file -"
    };
    let why = format!("the input is compressed ({name}): unpack it first, or {or_else}");
    Err(Failure::refused(why))
}

fn about_lines(head: &[u8]) -> Vec<String> {
    let is_xml = head.trim_ascii_start().starts_with(b"<?xm");
    let warning =
        "the input is XML, and each of its lines is a message; --file - publishes it as one";
    is_xml.then(|| warning.to_owned()).into_iter().collect()
}

/// Returns true if the first line is a list of column names, and the second has at least as many fields.
pub(super) fn starts_like_csv(head: &[u8]) -> bool {
    let text = head.strip_prefix(BYTE_ORDER_MARK).unwrap_or(head);
    let mut lines = text
        .split(|it| b"\r\n".contains(it))
        .filter(|it| !it.is_empty());
    let Some((header, row)) = lines.next().zip(lines.next()) else {
        return false;
    };

    // In a sentence, a space follows the comma.
    let is_name = |field: &[u8]| {
        let name = field.strip_prefix(b"\"").unwrap_or(field);
        name.first()
            .is_some_and(|it| it.is_ascii_alphabetic() || *it == b'_' || !it.is_ascii())
    };
    CANDIDATES.iter().any(|separator| {
        let mut names = header.split(|it| it == separator);
        let columns = names.clone().count();
        columns > 1 && names.all(is_name) && row.split(|it| it == separator).count() >= columns
    })
}
