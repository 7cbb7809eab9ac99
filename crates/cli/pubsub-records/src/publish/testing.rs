//! The input readers as a function of bytes, for tests and fuzz targets.

use std::io::{self, Cursor, Read};

use bytes::Bytes;

use super::LineOptions;
use super::chunk::LineMap;
use super::input::Reader;

/// The result of reading a whole input.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ParsedInput {
    /// The line in which each message starts, and the message.
    pub messages: Vec<(u64, Bytes)>,
    pub error: Option<String>,
    pub warnings: Vec<String>,
}

/// An input that returns at most this many bytes for each read.
pub(super) struct ShortReader(pub Cursor<Vec<u8>>, pub usize);

/// Reads an input that arrives in pieces of this size, as `hark pub` does without options.
pub fn read_lines(input: &[u8], piece_bytes: usize) -> ParsedInput {
    read_input(input, piece_bytes, LineOptions::default())
}

/// Reads an input that arrives in pieces of this size, as `hark pub --csv` does.
pub fn read_csv(input: &[u8], piece_bytes: usize, csv_separator: Option<u8>) -> ParsedInput {
    let line_options = LineOptions {
        is_csv: true,
        csv_separator,
        ..LineOptions::default()
    };
    read_input(input, piece_bytes, line_options)
}

pub(super) fn read_input(
    input: &[u8],
    piece_bytes: usize,
    line_options: LineOptions,
) -> ParsedInput {
    let mut read = ParsedInput::default();
    let mut map = LineMap::default();
    let input = ShortReader(Cursor::new(input.to_vec()), piece_bytes.max(1));
    let outcome = Reader::open(input, line_options).and_then(|mut reader| {
        while let Some(chunk) = reader.next_chunk() {
            read.warnings.append(reader.warnings());
            let chunk = chunk?;
            let before = map.messages();
            map.add(&chunk);
            for (record, number) in chunk.records.into_iter().zip(before + 1..) {
                let line = map.lines(number).first;
                read.messages.push((line, record.value.unwrap_or_default()));
            }
        }
        read.warnings.append(reader.warnings());
        Ok(())
    });
    read.error = outcome.err().map(|failure| failure.message);
    read
}

impl Read for ShortReader {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        self.0.by_ref().take(self.1 as u64).read(room)
    }
}

#[cfg(test)]
impl ParsedInput {
    /// Formats the messages as `LINE:MESSAGE`, separated by spaces.
    pub(super) fn shown(&self) -> String {
        let show =
            |(line, message): &(u64, Bytes)| format!("{line}:{}", String::from_utf8_lossy(message));
        Vec::from_iter(self.messages.iter().map(show)).join(" ")
    }
}
