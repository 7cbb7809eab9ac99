//! Converts line ends that are a bare carriage return (CR) to line feeds, in a stream.

use std::borrow::Cow;
use std::io::{self, Read};

use memchr::{memchr_iter, memchr2, memrchr};

/// The line-end converter for one stream. The output has the same lines however the stream is split into pieces. The
/// split affects only whether a CRLF is kept or becomes a line feed.
///
/// The default is for NDJSON, where a CR may also be white space within a value. So a CR ends a line only in three
/// cases: after a complete object or array, in a blank line, or if all earlier lines ended with a CR.
#[derive(Debug, Default)]
pub struct LineEndConverter {
    position: JsonScanState,
    /// The number of open brackets and braces in the current line.
    depth: usize,
    /// Whether the last byte was a CR that became a line feed.
    is_after_return: bool,
    has_return: bool,
    has_line_feed: bool,
}

/// A reader that applies [`LineEndConverter`] to its input.
#[derive(Debug)]
pub struct LineEndReader<R> {
    input: R,
    line_ends: LineEndConverter,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum JsonScanState {
    #[default]
    LineStart,
    InValue,
    InString,
    AfterBackslash,
    AfterValue,
    /// The line is not one object or array.
    InText,
}

impl LineEndConverter {
    /// Creates a converter for text, not necessarily JSON, whose first line is known to end with a bare CR. Every CR
    /// then ends a line, until a line feed appears in the input.
    pub fn of_returns() -> Self {
        Self {
            has_return: true,
            ..Self::default()
        }
    }

    /// Converts the next piece of the stream. The output is never longer than the input.
    pub fn convert<'a>(&mut self, mut piece: &'a [u8]) -> Cow<'a, [u8]> {
        // If the previous piece ended in a converted CR, a leading LF completes that CRLF and must not end another
        // line.
        if !piece.is_empty()
            && std::mem::take(&mut self.is_after_return)
            && let Some(rest) = piece.strip_prefix(b"\n")
        {
            piece = rest;
            self.has_line_feed = true;
        }

        let mut converted = Cow::Borrowed(piece);
        let mut from = 0;
        for at in memchr_iter(b'\r', piece).filter(|at| piece.get(at + 1) != Some(&b'\n')) {
            self.scan(piece.get(from..at).unwrap_or_default());
            from = at + 1;

            let is_between = matches!(
                self.position,
                JsonScanState::LineStart | JsonScanState::AfterValue
            );
            let is_line_end = is_between || (self.has_return && !self.has_line_feed);
            if is_line_end && let Some(byte) = converted.to_mut().get_mut(at) {
                *byte = b'\n';
                self.position = JsonScanState::LineStart;
                self.depth = 0;
                self.has_return = true;
                self.is_after_return = from == piece.len();
            } else {
                self.step(b'\r');
            }
        }

        self.scan(piece.get(from..).unwrap_or_default());
        converted
    }

    /// Advances over `text`. Only its last line matters, so a stream without CRs costs almost nothing.
    fn scan(&mut self, mut text: &[u8]) {
        if let Some(end) = memrchr(b'\n', text) {
            self.position = JsonScanState::LineStart;
            self.depth = 0;
            self.has_line_feed = true;
            text = text.get(end + 1..).unwrap_or_default();
        }
        loop {
            let next = match self.position {
                JsonScanState::InText => None,
                JsonScanState::InString => memchr2(b'"', b'\\', text),
                _ => Some(0),
            };
            let Some((byte, rest)) = next.and_then(|at| text.get(at..)?.split_first()) else {
                return;
            };
            self.step(*byte);
            text = rest;
        }
    }

    const fn step(&mut self, byte: u8) {
        use JsonScanState::*;
        self.position = match (self.position, byte) {
            (InString, b'\\') => AfterBackslash,
            (InString, b'"') => InValue,
            (InString | AfterBackslash, _) | (InValue, b'"') => InString,
            (LineStart | InValue, b'{' | b'[') => {
                self.depth += 1;
                InValue
            }
            (InValue, b'}' | b']') => {
                self.depth -= 1;
                if self.depth == 0 { AfterValue } else { InValue }
            }
            // The bytes of a byte order mark count as white space.
            (same, b' ' | b'\t') | (same @ InValue, _) | (same @ LineStart, 0xef | 0xbb | 0xbf) => {
                same
            }
            (LineStart | AfterValue | InText, _) => InText,
        };
    }
}

impl<R> LineEndReader<R> {
    pub const fn new(input: R, line_ends: LineEndConverter) -> Self {
        Self { input, line_ends }
    }
}

impl<R: Read> Read for LineEndReader<R> {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.input.read(room)?;
            let piece = room.get(..read).unwrap_or_default();
            let length = match self.line_ends.convert(piece) {
                Cow::Borrowed(rest) => {
                    let length = rest.len();
                    room.copy_within(read - length..read, 0);
                    length
                }
                Cow::Owned(converted) => converted.as_slice().read(room)?,
            };
            // If the read yielded only the LF of a converted CRLF, read again: returning 0 would signal the end of the
            // input.
            if length > 0 || read == 0 {
                return Ok(length);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_carriage_return_ends_a_line_of_json_only_between_values() {
        for (text, expected) in [
            ("{}\r[1]\r\r{}", "{}|[1]||{}"),
            ("{}\r\n\r\n{}\r\n", "{}||{}|"),
            ("{}\n{} \r{}\r\n{}", "{}|{} |{}|{}"),
            ("\u{feff}{}\r{}", "\u{feff}{}|{}"),
            ("{\"a\":\r{}\r}\n{}", "{\"a\":\r{}\r}|{}"),
            ("{\"a\\\"}\"\r:1}\r{}", "{\"a\\\"}\"\r:1}|{}"),
            ("{}\r\na\rb\n", "{}|a\rb|"),
            ("{}\r{broken\rtext\r{}", "{}|{broken|text|{}"),
        ] {
            for size in 1..=text.len() {
                let empty: Box<dyn Read> = Box::new(io::empty());
                let pieces = text.as_bytes().chunks(size);
                let input = pieces.fold(empty, |all, piece| Box::new(all.chain(piece)));
                let read =
                    io::read_to_string(LineEndReader::new(input, LineEndConverter::default()));
                let lines = read.unwrap().replace("\r\n", "|").replace('\n', "|");
                assert_eq!(lines, expected, "{text:?} in pieces of {size}");
            }
        }
    }
}
