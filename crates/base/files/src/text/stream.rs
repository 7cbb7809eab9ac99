//! Streaming conversion of text to UTF-8.

use std::io::{self, ErrorKind, Read};

use super::encoding::Utf16ByteOrder;

const BLOCK_BYTES: usize = 64 * 1024;

/// A reader that converts UTF-16 to UTF-8, and passes all other input through unchanged.
#[derive(Debug)]
pub struct Utf8Reader<R> {
    input: R,
    /// Bytes to return before reading more input: the prefix used to detect the encoding, or decoded text.
    ready: Vec<u8>,
    consumed: usize,
    utf_16: Option<Decoder>,
}

#[derive(Debug)]
struct Decoder {
    order: Utf16ByteOrder,
    block: Vec<u8>,
    /// The incomplete character at the end of the last read: at most three bytes.
    partial: Vec<u8>,
    /// True until the first character, which may be a byte order mark, is decoded.
    is_at_start: bool,
}

impl<R: Read> Utf8Reader<R> {
    /// Reads just enough to detect the encoding. Fails on UTF-32.
    pub fn new(mut input: R) -> io::Result<Self> {
        let mut head = vec![0; 4];
        let mut filled = 0;
        while let Some(room) = head.get_mut(filled..).filter(|room| !room.is_empty()) {
            let read = read_some(&mut input, room)?;
            filled += read;
            let prefix = head.get(..filled).unwrap_or_default();
            if read == 0 || !is_undecided(prefix) {
                break;
            }
        }
        head.truncate(filled);

        // The byte order marks of UTF-32.
        if matches!(head.as_slice(), [0xff, 0xfe, 0, 0] | [0, 0, 0xfe, 0xff]) {
            return Err(io::Error::other("it is UTF-32: save it as UTF-8"));
        }

        let utf_16 = Utf16ByteOrder::of(&head).map(|order| Decoder {
            order,
            block: vec![0; BLOCK_BYTES],
            partial: std::mem::take(&mut head),
            is_at_start: true,
        });
        Ok(Self {
            input,
            ready: head,
            consumed: 0,
            utf_16,
        })
    }

    pub const fn is_utf_16(&self) -> bool {
        self.utf_16.is_some()
    }
}

impl<R: Read> Read for Utf8Reader<R> {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        loop {
            let ready = self.ready.get(self.consumed..).unwrap_or_default();
            if !ready.is_empty() {
                let count = ready.len().min(room.len());
                for (to, from) in room.iter_mut().zip(ready) {
                    *to = *from;
                }
                self.consumed += count;
                return Ok(count);
            }
            self.consumed = 0;
            self.ready.clear();
            let Some(decoder) = &mut self.utf_16 else {
                return self.input.read(room);
            };
            if !decoder.decode(&mut self.input, &mut self.ready)? {
                return Ok(0);
            }
        }
    }
}

impl Decoder {
    /// Reads once and appends the decoded text. Returns false at the end of the input.
    fn decode(&mut self, input: &mut impl Read, text: &mut Vec<u8>) -> io::Result<bool> {
        let read = read_some(input, &mut self.block)?;
        let mut bytes = std::mem::take(&mut self.partial);
        bytes.extend_from_slice(self.block.get(..read).unwrap_or_default());

        let (pairs, odd) = bytes.as_chunks::<2>();
        let mut units = Vec::from_iter(pairs.iter().map(|it| self.order.unit(it)));
        self.partial = odd.to_vec();

        // Keep a trailing high surrogate for the next read.
        let ends_in_high_surrogate = units
            .last()
            .is_some_and(|unit| (0xd800..0xdc00).contains(unit));
        if read > 0 && ends_in_high_surrogate {
            units.pop();
            self.partial = bytes.split_off(2 * pairs.len() - 2);
        }
        if read == 0 && !self.partial.is_empty() {
            return Err(broken());
        }

        let mut buffer = [0; 4];
        for character in char::decode_utf16(units) {
            let character = character.map_err(|_| broken())?;
            let is_mark = std::mem::take(&mut self.is_at_start) && character == '\u{feff}';
            if !is_mark {
                text.extend_from_slice(character.encode_utf8(&mut buffer).as_bytes());
            }
        }

        Ok(read > 0 || !text.is_empty())
    }
}

/// Returns true if more bytes are needed to detect the encoding.
const fn is_undecided(head: &[u8]) -> bool {
    match head {
        [b'\n'] => false,
        [] | [_] | [0xff, 0xfe] | [0xff, 0xfe, 0] => true,
        [_, 0] | [0, _] | [_, 0, _] | [0, _, _] => true,
        _ => false,
    }
}

fn broken() -> io::Error {
    io::Error::new(
        ErrorKind::InvalidData,
        "it looks like UTF-16 and is not: save it as UTF-8",
    )
}

fn read_some(input: &mut impl Read, room: &mut [u8]) -> io::Result<usize> {
    loop {
        match input.read(room) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            read => return read,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct ChunkedReader<'a>(&'a [u8], usize);

    impl Read for ChunkedReader<'_> {
        fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
            let most = self.1.min(room.len());
            self.0.read(&mut room[..most])
        }
    }

    fn read(bytes: &[u8], at_once: usize) -> io::Result<Vec<u8>> {
        let mut text = Vec::new();
        Utf8Reader::new(ChunkedReader(bytes, at_once))?.read_to_end(&mut text)?;
        Ok(text)
    }

    #[test]
    fn every_encoding_is_converted_to_utf_8() {
        let units = |text: &str| text.encode_utf16().collect::<Vec<u16>>();
        // Small reads split every character. Large ones fill the reader's buffer several times.
        for (at_once, lines) in [(1, 300), (3, 300), (1 << 20, 30_000)] {
            let text = "[\u{fc}\u{1f980}]\r\n".repeat(lines);
            assert_eq!(read(text.as_bytes(), at_once).unwrap(), text.as_bytes());
            for mark in ["", "\u{feff}"] {
                let units = units(&format!("{mark}ab{text}"));
                let little: Vec<u8> = units.iter().flat_map(|it| it.to_le_bytes()).collect();
                let big: Vec<u8> = units.iter().flat_map(|it| it.to_be_bytes()).collect();
                let expected = format!("ab{text}");
                assert!(read(&little, at_once).unwrap() == expected.as_bytes());
                assert!(read(&big, at_once).unwrap() == expected.as_bytes());
            }
        }
    }

    #[test]
    fn other_bytes_pass_unchanged_and_errors_name_the_encoding() {
        for bytes in [
            b"".as_slice(),
            b"a",
            b"a\n",
            b"\xfc\n",
            b"a\0",
            b"a\0\0\0",
            b"\xef\xbb\xbfa",
        ] {
            assert_eq!(read(bytes, 1).unwrap(), bytes, "{bytes:?}");
        }
        for (bytes, named) in [
            (b"\xff\xfe\0\xd8".as_slice(), "UTF-16"),
            (b"\xff\xfea", "UTF-16"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
        ] {
            let error = read(bytes, 1).unwrap_err().to_string();
            assert!(error.contains(named), "{error}");
        }
    }

    #[test]
    fn a_short_first_line_is_returned_without_waiting_for_more_input() {
        struct InteractiveReader(usize);
        impl Read for InteractiveReader {
            fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
                self.0 += 1;
                assert_eq!(self.0, 1, "nothing more is typed");
                room[..2].copy_from_slice(b"a\n");
                Ok(2)
            }
        }
        let mut room = [0; 9];
        let mut reader = Utf8Reader::new(InteractiveReader(0)).unwrap();
        assert_eq!(reader.read(&mut room).unwrap(), 2);
    }
}
