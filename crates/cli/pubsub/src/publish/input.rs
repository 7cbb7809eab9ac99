//! Detects the input format of `hark pub`: lines or multi-line JSON, in UTF-8 or UTF-16.
//!
//! Standard input is read on its own thread, because reading blocks. The user is warned about any input other than
//! plain UTF-8 lines. `--raw` disables the detection.

use std::io::{ErrorKind, Read};
use std::mem::take;

use bytes::Bytes;
use files::text::Utf8Reader;
use memchr::memchr2;
use model::Record;
use model::limits::BATCH_BYTES_MAX;
use terminal::exit::{Exit, Failure, Outcome, While as _};
use terminal::output::note;
use tokio::sync::mpsc;

use super::LineOptions;
use super::json::{JsonError, Splitter};
use super::lines::LineReader;

/// The number of chunks read ahead of the sender.
const CHUNKS_WAITING_MAX: usize = 8;
const BLOCK_BYTES: usize = 64 * 1024;
/// The magic bytes and names of compressed file formats.
const COMPRESSED: [(&[u8], &str); 4] = [
    (b"\x1f\x8b", "gzip"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\xfd7zX", "xz"),
    (b"PK\x03\x04", "zip"),
];
const JSON_WARNING: &str = "the input is JSON over several lines: each element of an array, and each other value, is a \
     message and counts as a line. --raw publishes each line";
const ONE_ARRAY: &str = "the input is one line with a JSON array, and became one message; for a message for each element, \
     write each on a line of its own";

/// The records from one read of the input, in order.
pub(super) type Chunk = Vec<Record>;

/// Starts the reader thread. If reading fails, the error is the last item in the channel.
pub(super) fn read(
    input: impl Read + Send + 'static,
    line_options: LineOptions,
) -> mpsc::Receiver<Outcome<Chunk>> {
    let (sender, receiver) = mpsc::channel(CHUNKS_WAITING_MAX);
    // The thread is not joined, because it may be blocked on a terminal when the command exits.
    std::thread::spawn(move || {
        let mut reader = match Reader::open(input, line_options) {
            Ok(reader) => reader,
            Err(failure) => {
                // Sending fails only if the receiver has already stopped.
                drop(sender.blocking_send(Err(failure)));
                return;
            }
        };
        loop {
            let outcome = reader.next_chunk();
            for warning in take(reader.warnings()) {
                note(&format!("hark: {warning}"));
            }
            let Some(outcome) = outcome else { break };
            let failed = outcome.is_err();
            if sender.blocking_send(outcome).is_err() || failed {
                break;
            }
        }
    });
    receiver
}

enum Reader {
    Lines(LineReader<Box<dyn Read>>),
    Json(JsonReader),
}

struct JsonReader {
    input: Box<dyn Read>,
    line_options: LineOptions,
    splitter: Splitter,
    /// Complete values that have not been returned yet.
    values: Vec<Vec<u8>>,
    failure: Option<Failure>,
    ended: bool,
    warnings: Vec<String>,
}

enum InputFormat {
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

impl Reader {
    fn open(input: impl Read + 'static, line_options: LineOptions) -> Outcome<Self> {
        if line_options.is_raw {
            let input: Box<dyn Read> = Box::new(input);
            return Ok(Self::Lines(LineReader::new(input, line_options)));
        }
        let mut input = Utf8Reader::new(input).while_doing("read standard input")?;
        let mut warnings = Vec::new();
        if input.is_utf_16() {
            warnings.push("the input is UTF-16, and published as UTF-8".to_owned());
        }
        let mut head = Vec::new();
        let format = match line_options.key_separator {
            // `--key-separator` implies line format.
            Some(_) => InputFormat::Lines(Vec::new(), None),
            None => detect_format(&mut input, &mut head)?,
        };
        Ok(match format {
            InputFormat::Lines(more, if_alone) => {
                warnings.extend(more);
                let input: Box<dyn Read> = Box::new(std::io::Cursor::new(head).chain(input));
                let mut reader = LineReader::new(input, line_options);
                (reader.warnings, reader.single_line_warning) = (warnings, if_alone);
                Self::Lines(reader)
            }
            InputFormat::Json(splitter, values, ended) => {
                warnings.push(JSON_WARNING.to_owned());
                Self::Json(JsonReader {
                    input: Box::new(input),
                    line_options,
                    splitter,
                    values,
                    failure: None,
                    ended,
                    warnings,
                })
            }
        })
    }

    fn next_chunk(&mut self) -> Option<Outcome<Chunk>> {
        match self {
            Self::Lines(reader) => reader.next_chunk(),
            Self::Json(reader) => reader.next_chunk(),
        }
    }

    const fn warnings(&mut self) -> &mut Vec<String> {
        match self {
            Self::Lines(reader) => &mut reader.warnings,
            Self::Json(reader) => &mut reader.warnings,
        }
    }
}

impl JsonReader {
    fn next_chunk(&mut self) -> Option<Outcome<Chunk>> {
        while self.values.is_empty() && self.failure.is_none() && !self.ended {
            self.failure = self.step().err();
        }
        if self.values.is_empty() {
            self.ended = true;
            return self.failure.take().map(Err);
        }
        let record = |value| Record {
            key: self.line_options.key.clone(),
            value: Some(Bytes::from(value)),
            headers: self.line_options.headers.clone(),
            ..Record::default()
        };
        Some(Ok(take(&mut self.values).into_iter().map(record).collect()))
    }

    fn step(&mut self) -> Outcome {
        let mut block = Vec::new();
        self.ended = !read_more(&mut self.input, &mut block)?;
        let read = self.splitter.read(&block, &mut self.values);
        let read = read.and_then(|()| match self.ended {
            true => self.splitter.end(&mut self.values),
            false => Ok(()),
        });
        read.map_err(|why| input_error(&self.splitter, &why))
    }
}

/// Reads into `head` until the format is known.
fn detect_format(input: &mut impl Read, head: &mut Vec<u8>) -> Outcome<InputFormat> {
    let mut splitter = Splitter::new(BATCH_BYTES_MAX);
    let (mut values, mut looked_at, mut may_be_json) = (Vec::new(), 0, false);
    loop {
        let before = head.len();
        let ended = !read_more(input, head)?;
        if looked_at == 0 {
            check_not_compressed(head)?;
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
            0 => new.strip_prefix(b"\xef\xbb\xbf").unwrap_or(new),
            _ => new,
        };
        let read = splitter.read(new, &mut values);
        looked_at = head.len();
        let read = read.and_then(|()| match ended {
            true => splitter.end(&mut values),
            false => Ok(()),
        });
        match read {
            Ok(()) if !values.is_empty() || splitter.is_between() => {
                return Ok(InputFormat::Json(splitter, values, ended));
            }
            Ok(()) => {}
            // Fail, without publishing the values parsed so far. Input that was JSON up to here is not treated as
            // lines.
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

/// Appends one read to `into`. Returns false at the end of the input.
fn read_more(input: &mut impl Read, into: &mut Vec<u8>) -> Outcome<bool> {
    let before = into.len();
    into.resize(before + BLOCK_BYTES, 0);
    let read = loop {
        match input.read(into.get_mut(before..).unwrap_or_default()) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            read => break read.while_doing("read standard input")?,
        }
    };
    into.truncate(before + read);
    Ok(read > 0)
}

fn first_line(head: &[u8]) -> FirstLine {
    let text = head.strip_prefix(b"\xef\xbb\xbf").unwrap_or(head);
    let text = text.trim_ascii_start();
    let Some(b'[' | b'{') = text.first() else {
        let is_blank = text.is_empty() && !head.is_empty();
        // A blank line is a message too, and must not be held back.
        return if head.is_empty() || is_blank && !head.contains(&b'\n') {
            FirstLine::Unknown
        } else {
            FirstLine::Whole
        };
    };
    // Some old programs end lines with a bare carriage return.
    let end = memchr2(b'\n', b'\r', text);
    let line = end.and_then(|end| text.get(..end)).unwrap_or(text);
    let (mut splitter, mut values) = (Splitter::new(BATCH_BYTES_MAX), Vec::new());
    let read = splitter.read(line, &mut values);
    let rest = end.and_then(|end| text.get(end..)).unwrap_or_default();
    let is_alone = rest.trim_ascii().is_empty();
    match (read, splitter.is_between()) {
        (Ok(()), true) if is_alone && values.len() > 1 => FirstLine::Array,
        (Ok(()), false) if end.is_some() => FirstLine::Begun,
        (Ok(()), false) => FirstLine::Unknown,
        _ => FirstLine::Whole,
    }
}

fn check_not_compressed(head: &[u8]) -> Outcome {
    let found = COMPRESSED.iter().find(|(begin, _)| head.starts_with(begin));
    match found {
        Some((_, name)) => Err(Failure::new(
            Exit::Refused,
            format!(
                "the input is compressed ({name}): unpack it first, or publish it as one message with --file -"
            ),
        )),
        None => Ok(()),
    }
}

fn about_lines(head: &[u8]) -> Vec<String> {
    let is_xml = head.trim_ascii_start().starts_with(b"<?xm");
    let warning =
        "the input is XML, and each of its lines is a message; --file - publishes it as one";
    is_xml.then(|| warning.to_owned()).into_iter().collect()
}

fn input_error(splitter: &Splitter, why: &JsonError) -> Failure {
    let line = splitter.line();
    let message = format!("line {line} of the input, which is JSON over several lines: {why}");
    Failure::new(Exit::Refused, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An input that returns these pieces in separate reads, like a terminal.
    struct PiecewiseInput(Vec<&'static [u8]>);

    impl Read for PiecewiseInput {
        fn read(&mut self, room: &mut [u8]) -> std::io::Result<usize> {
            let Some(first) = self.0.first_mut() else {
                return Ok(0);
            };
            let read = first.read(room)?;
            if first.is_empty() {
                self.0.remove(0);
            }
            Ok(read)
        }
    }

    fn line_options() -> LineOptions {
        LineOptions {
            key: None,
            key_separator: None,
            headers: Vec::new(),
            is_raw: false,
        }
    }

    /// Returns the messages joined by `|`, and the warnings and errors.
    fn published(input: &[u8], line_options: LineOptions) -> (String, String) {
        let (mut messages, mut output) = (Vec::new(), String::new());
        match Reader::open(std::io::Cursor::new(input.to_vec()), line_options) {
            Err(failure) => output.push_str(&format!("! {failure}")),
            Ok(mut reader) => {
                while let Some(outcome) = reader.next_chunk() {
                    match outcome {
                        Ok(chunk) => messages.extend(chunk.into_iter().map(|it| it.value.unwrap())),
                        Err(failure) => output.push_str(&format!("! {failure}")),
                    }
                }
                output.push_str(&reader.warnings().join("; "));
            }
        }
        let messages = messages.iter().map(|it| String::from_utf8_lossy(it));
        (messages.collect::<Vec<_>>().join("|"), output)
    }

    #[test]
    fn the_input_format_is_detected() {
        // Columns: the input, its messages, and part of the expected warning.
        let cases: &[(&str, &str, &str)] = &[
            ("a\nb\n", "a|b", ""),
            ("\n\na\n", "||a", ""),
            (
                "[\n {\"a\": 1},\n {\"a\": 2}\n]\n",
                "{\"a\":1}|{\"a\":2}",
                "JSON over several",
            ),
            (
                "\u{feff}[{\"a\": 1},\r\n {\"a\": 2}]",
                "{\"a\":1}|{\"a\":2}",
                "JSON over several",
            ),
            (
                "{\n \"a\": 1\n}\n{\n \"a\": 2\n}\n",
                "{\"a\":1}|{\"a\":2}",
                "JSON over several",
            ),
            ("\n{\n}\n", "{}", "JSON over several"),
            ("{\"a\": 1}\n{\"a\": 2}\n", "{\"a\": 1}|{\"a\": 2}", ""),
            ("[1, 2]\n[3]\n", "[1, 2]|[3]", ""),
            ("[{\"a\": 1}, {}]\n", "[{\"a\": 1}, {}]", "one line"),
            ("[1]", "[1]", ""),
            ("[INFO] a\n[INFO] b\n", "[INFO] a|[INFO] b", ""),
            ("[main]\na = 1\n", "[main]|a = 1", ""),
            (
                "{\n  color: red\n}\n",
                "{|  color: red|}",
                "each line is a message",
            ),
            ("[\n 1,\n 2\n", "1|2", "! line 4 of the input"),
            ("[\n {},\n {'a': 1}]", "", "! line 3 of the input"),
            (
                "<?xml version='1.0'?>\n<a/>\n",
                "<?xml version='1.0'?>|<a/>",
                "XML",
            ),
            ("[[1,\n 2]]\n", "[1,2]", "JSON over several"),
            ("{", "{", ""),
            ("[\r{},\r{}\r]\r", "{}|{}", "JSON over several"),
            ("# a\n[\n]\n", "# a|[|]", "line 2 begins JSON"),
            ("{}\n{\n}\n", "{}|{|}", "line 2 begins JSON"),
            ("", "", ""),
            ("\"a\"\n1\n", "\"a\"|1", ""),
        ];
        for &(input, messages, output) in cases {
            let (found, message) = published(input.as_bytes(), line_options());
            assert_eq!(found, messages, "{input:?}: {message}");
            assert!(
                message.contains(output) && message.is_empty() == output.is_empty(),
                "{input:?}: {message}"
            );
        }
    }

    #[test]
    fn other_encodings_are_converted_or_named() {
        let utf_16 = |text: &str| {
            text.encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect::<Vec<u8>>()
        };
        let cases = [
            (utf_16("\u{feff}a\u{fc}\r\nb\r\n"), "a\u{fc}|b", "is UTF-16"),
            (utf_16("[\n1,\n2]"), "1|2", "is UTF-16"),
            (
                b"a\nb\xfc\nc\xfc\n".to_vec(),
                "a|b\u{fffd}|c\u{fffd}",
                "line 2 is not UTF-8",
            ),
            (b"[\n\"\xfc\"\n]".to_vec(), "", "! line 2 of the input"),
            (b"\x1f\x8b\x08".to_vec(), "", "gzip"),
        ];
        for (input, messages, output) in cases {
            let (found, message) = published(&input, line_options());
            assert_eq!(found, messages, "{input:?}: {message}");
            assert!(message.contains(output), "{input:?}: {message}");
            let raw = LineOptions {
                is_raw: true,
                ..line_options()
            };
            let lines = input.split(|byte| *byte == b'\n').count();
            let (found, message) = published(&input, raw);
            assert!(
                found.split('|').count() + 1 >= lines && message.is_empty(),
                "{message}"
            );
        }
    }

    #[test]
    fn a_large_array_is_not_held_in_memory() {
        let element = format!("{{\"text\": \"{}\"}},\n", "x".repeat(1000));
        let input = format!("[\n{}{{}}]", element.repeat(2000));
        let mut reader =
            Reader::open(std::io::Cursor::new(input.into_bytes()), line_options()).unwrap();
        let mut chunks = Vec::new();
        while let Some(chunk) = reader.next_chunk() {
            chunks.push(chunk.unwrap().len());
        }
        assert_eq!(chunks.iter().sum::<usize>(), 2001);
        assert!(chunks.iter().all(|chunk| *chunk < 100), "{chunks:?}");
    }

    #[test]
    fn interactive_input_is_not_held_back() {
        let typed: [&[u8]; 4] = [b"a\n", b"{\"a\":1}\n", b"\n", b"[1, 2]\n"];
        for first in typed {
            let input = PiecewiseInput(vec![first, b"next\n"]);
            let mut reader = Reader::open(input, line_options()).unwrap();
            assert_eq!(reader.next_chunk().unwrap().unwrap().len(), 1, "{first:?}");
        }
        let input = PiecewiseInput(vec![b"[\n", b"1,\n", b"2,\n"]);
        let mut reader = Reader::open(input, line_options()).unwrap();
        assert_eq!(reader.next_chunk().unwrap().unwrap().len(), 1);
    }
}
