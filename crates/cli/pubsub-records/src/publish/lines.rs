//! Converts input lines into records.
//!
//! A leading byte order mark and the carriage returns of Windows line ends are removed, unless `--raw` is given. A
//! blank line is normally an empty message. It is skipped in NDJSON, and with options that need a key or JSON in each
//! line.

use std::io::{ErrorKind, Read};

use bytes::{Bytes, BytesMut};
use memchr::{memchr_iter, memmem, memrchr};
use model::Record;
use model::limits::BATCH_BYTES_MAX;
use terminal::exit::{FailureContext as _, Outcome};

use super::LineOptions;
use super::chunk::{Chunk, LineSpan, line_error};
use super::input::BYTE_ORDER_MARK;

/// The size of a read buffer. The records that are read into it refer to its bytes without copying them. A longer line
/// gets a larger buffer.
const BLOCK_BYTES: usize = 256 * 1024;
/// The minimum free space for a read. If less is free, a new buffer is allocated.
const READ_BYTES_MIN: usize = 64 * 1024;

pub(super) struct LineReader {
    input: Box<dyn Read>,
    line_options: LineOptions,
    /// The incomplete last line, followed by free space.
    buffer: BytesMut,
    filled: usize,
    /// The number of finished lines.
    number: u64,
    /// The number of blank lines that were skipped.
    skipped: u64,
    /// Whether all lines so far look like JSON objects or arrays.
    pub(super) is_json: bool,
    pub(super) warnings: Vec<String>,
    /// A warning that applies only if the input has exactly one line.
    pub(super) single_line_warning: Option<String>,
    has_other_text: bool,
    /// Whether a line was a lone `[` or `{`, which suggests multi-line JSON in the middle of the input.
    has_fragment: bool,
}

impl LineReader {
    pub(super) fn new(input: Box<dyn Read>, line_options: LineOptions) -> Self {
        Self {
            input,
            line_options,
            buffer: BytesMut::new(),
            filled: 0,
            number: 0,
            skipped: 0,
            is_json: false,
            warnings: Vec::new(),
            single_line_warning: None,
            has_other_text: false,
            has_fragment: false,
        }
    }

    /// Reads once, and adds the complete lines to `chunk`. Returns false at the end of the input.
    pub(super) fn step(&mut self, chunk: &mut Chunk) -> Outcome<bool> {
        let read = self.fill()?;
        if read == 0 {
            // The last line may lack a newline.
            let rest = self.take(self.filled);
            if !rest.is_empty() {
                self.finish_line(rest, chunk)?;
            }
            let is_alone = self.number - self.skipped == 1;
            let warning = self.single_line_warning.take().filter(|_| is_alone);
            self.warnings.extend(warning);
            return Ok(false);
        }
        let before = self.filled - read;
        let new = self.buffer.get(before..self.filled).unwrap_or_default();
        if let Some(end) = memrchr(b'\n', new) {
            // The records share this buffer without copying.
            let lines = self.take(before + end + 1);
            let mut from = 0;
            for end in memchr_iter(b'\n', &lines) {
                self.finish_line(lines.slice(from..end), chunk)?;
                from = end + 1;
            }
        }
        self.check_size(self.filled).map(|()| true)
    }

    /// Reads once into the free part of the buffer, and returns the number of bytes read.
    fn fill(&mut self) -> Outcome<usize> {
        if self.buffer.len() - self.filled < READ_BYTES_MIN {
            let begun = self.buffer.get(..self.filled).unwrap_or_default();
            let mut next = BytesMut::zeroed((2 * begun.len()).max(BLOCK_BYTES));
            if let Some(room) = next.get_mut(..begun.len()) {
                room.copy_from_slice(begun);
            }
            self.buffer = next;
        }
        let room = self.buffer.get_mut(self.filled..).unwrap_or_default();
        let read = loop {
            match self.input.read(room) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                read => break read.while_doing("read the input")?,
            }
        };
        self.filled += read;
        Ok(read)
    }

    fn take(&mut self, bytes: usize) -> Bytes {
        self.filled -= bytes;
        self.buffer.split_to(bytes).freeze()
    }

    fn finish_line(&mut self, line: Bytes, chunk: &mut Chunk) -> Outcome {
        let line = if self.line_options.is_raw {
            line
        } else {
            self.text(&line)
        };
        self.check_size(line.len())?;
        if self.is_skipped(&line) {
            self.skipped += 1;
        } else {
            let record = match &self.line_options.key_separator {
                None => self.line_options.record(line),
                Some(separator) => self.split(&line, separator)?,
            };
            chunk.push(record, LineSpan::at(self.number + 1));
        }
        self.number += 1;
        Ok(())
    }

    fn is_skipped(&mut self, line: &[u8]) -> bool {
        let text = line.trim_ascii();
        if !text.is_empty() {
            self.is_json &= matches!(text, [b'{', .., b'}'] | [b'[', .., b']']);
            return false;
        }
        if let Some(separator) = &self.line_options.key_separator {
            return memmem::find(line, separator).is_none();
        }
        let needs_json = self.line_options.needs_json();
        if self.is_json && !needs_json && self.skipped == 0 {
            self.warnings.push(format!(
                "line {} is blank; blank lines in NDJSON are skipped, and --raw publishes them",
                self.number + 1
            ));
        }
        self.is_json || needs_json
    }

    /// Strips the byte order mark and the carriage return, and collects warnings about the line.
    fn text(&mut self, line: &Bytes) -> Bytes {
        let mut text: &[u8] = line;
        // JSON files that were concatenated may each start with a byte order mark.
        if self.number == 0 || self.is_json {
            text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
        }

        if !self.has_other_text && std::str::from_utf8(text).is_err() {
            self.has_other_text = true;
            // The code page cannot be detected, and the input may be binary, so nothing is converted.
            self.warnings.push(format!(
                "line {} is not UTF-8: its bytes are published as they are. Convert text first, as with \
                 `iconv -f WINDOWS-1252 -t UTF-8`, or use --raw",
                self.number + 1
            ));
        }

        let is_first_fragment =
            self.number > 0 && !self.has_fragment && matches!(text.trim_ascii(), b"[" | b"{");
        if is_first_fragment {
            self.has_fragment = true;
            if self.warnings.is_empty() {
                self.warnings.push(format!(
                    "line {} begins JSON over several lines, and each of them is a message, because the input does not \
                     begin with it",
                    self.number + 1
                ));
            }
        }

        line.slice_ref(text.strip_suffix(b"\r").unwrap_or(text))
    }

    fn check_size(&self, bytes: usize) -> Outcome {
        if bytes <= BATCH_BYTES_MAX {
            return Ok(());
        }
        let why = format!("it has more than {BATCH_BYTES_MAX} bytes (the limit is fixed)");
        Err(line_error(self.number + 1, why))
    }

    fn split(&self, line: &Bytes, separator: &[u8]) -> Outcome<Record> {
        let Some(at) = memmem::find(line, separator) else {
            let separator = separator.escape_ascii();
            let why =
                format!("it has no key: write KEY{separator}MESSAGE, or another --key-separator");
            return Err(line_error(self.number + 1, why));
        };
        Ok(Record {
            key: Some(line.slice(..at)),
            ..self.line_options.record(line.slice(at + separator.len()..))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use expect_test::expect;

    use super::*;
    use crate::publish::input::Reader;
    use crate::publish::testing::ShortReader;

    fn shown(input: &[u8], line_options: LineOptions) -> String {
        let mut reader = Reader::open(Cursor::new(input.to_vec()), line_options).unwrap();
        let mut text = String::new();
        while let Some(outcome) = reader.next_chunk() {
            match outcome {
                Ok(chunk) => text.extend(
                    chunk
                        .records
                        .iter()
                        .map(|it| format!("{:?} {:?} {}\n", it.key, it.value, it.headers.len())),
                ),
                Err(failure) => text.push_str(&format!("! {failure}\n")),
            }
        }
        text
    }

    fn keyed(separator: &str) -> LineOptions {
        LineOptions {
            key_separator: Some(separator.into()),
            ..LineOptions::default()
        }
    }

    #[test]
    fn every_line_is_a_message_and_the_last_needs_no_end() {
        expect![[r#"
            None Some(b"one") 0
            None Some(b"") 0
            None Some(b"\"three\"") 0
            None Some(b"\xff") 0
            None Some(b"five") 0
        "#]]
        .assert_eq(&shown(
            b"one\n\n\"three\"\r\n\xff\nfive",
            LineOptions::default(),
        ));
        assert_eq!(shown(b"", LineOptions::default()), "");
    }

    #[test]
    fn the_byte_order_mark_and_carriage_returns_are_stripped() {
        let input = b"\xef\xbb\xbfone\r\ntwo\r\r\n\xef\xbb\xbf\r\n\r";
        expect![[r#"
            None Some(b"one") 0
            None Some(b"two\r") 0
            None Some(b"\xef\xbb\xbf") 0
            None Some(b"") 0
        "#]]
        .assert_eq(&shown(input, LineOptions::default()));
        let raw = LineOptions {
            is_raw: true,
            ..LineOptions::default()
        };
        expect![[r#"
            None Some(b"\xef\xbb\xbfone\r") 0
            None Some(b"two\r\r") 0
            None Some(b"\xef\xbb\xbf\r") 0
            None Some(b"\r") 0
        "#]]
        .assert_eq(&shown(input, raw));
        assert_eq!(
            shown(b"\xef\xbb\xbf", LineOptions::default()),
            "None Some(b\"\") 0\n"
        );
    }

    #[test]
    fn blank_lines_need_no_key() {
        assert_eq!(
            shown(b"k:v\r\n\r\n \n", keyed(":")),
            "Some(b\"k\") Some(b\"v\") 0\n"
        );
        expect![[r#"
            Some(b"k") Some(b"v") 0
            Some(b"k") Some(b"w") 0
            ! line 5 of the input: it has no key: write KEY:MESSAGE, or another --key-separator
        "#]]
        .assert_eq(&shown(b"k:v\n\nk:w\n\nx\n", keyed(":")));
    }

    #[test]
    fn the_key_is_the_text_before_the_first_separator() {
        expect![[r#"
            Some(b"k") Some(b"v::w") 0
            Some(b"") Some(b"") 0
            ! line 3 of the input: it has no key: write KEY::MESSAGE, or another --key-separator
        "#]]
        .assert_eq(&shown(b"k::v::w\n::\nbad\nk::never\n", keyed("::")));
    }

    #[test]
    fn the_key_and_headers_apply_to_every_line() {
        let header = model::Header {
            name: "h".into(),
            value: None,
        };
        let line_options = LineOptions {
            key: Some("k".into()),
            headers: vec![header],
            ..LineOptions::default()
        };
        expect![[r#"
            Some(b"k") Some(b"a") 1
        "#]]
        .assert_eq(&shown(b"a\n", line_options));
    }

    #[test]
    fn a_slow_input_is_not_held_back() {
        let input = ShortReader(Cursor::new(b"a\nb\n".to_vec()), 1);
        let mut reader = Reader::open(input, LineOptions::default()).unwrap();
        assert_eq!(reader.next_chunk().unwrap().unwrap().records.len(), 1);
        assert_eq!(reader.next_chunk().unwrap().unwrap().records.len(), 1);
        assert!(reader.next_chunk().is_none());
    }

    #[test]
    fn large_inputs_come_in_chunks() {
        let input = b"0123456789\n".repeat(100_000);
        let mut reader = Reader::open(Cursor::new(input), LineOptions::default()).unwrap();
        let chunks: Vec<Vec<Record>> = std::iter::from_fn(|| reader.next_chunk())
            .map(|chunk| chunk.unwrap().records)
            .collect();
        assert_eq!(chunks.iter().map(Vec::len).sum::<usize>(), 100_000);
        assert!(chunks.len() > 3);
        assert!(chunks.iter().all(|chunk| chunk.len() < BLOCK_BYTES / 10));
    }
}
