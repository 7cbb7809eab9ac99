//! Reads the input of `hark pub`: lines, NDJSON, multi-line JSON or CSV, in UTF-8 or UTF-16.
//!
//! The input is read on its own thread, because reading blocks. The user is warned about input that may not be
//! published as expected, such as UTF-16 or multi-line JSON. `--raw` disables the detection of formats and encodings.

use std::fs::File;
use std::io::{ErrorKind, Read, Seek as _, SeekFrom};
use std::mem::take;

use files::text::{LineEndConverter, LineEndReader, Utf8Reader};
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::note;
use tokio::sync::mpsc;

use super::LineOptions;
use super::chunk::{Chunk, LineSpan};
use super::csv::CsvReader;
use super::detect::{
    InputFormat, detect_format, detect_line_ends, starts_like_csv, starts_with_json_line,
};
use super::json::{JsonError, Splitter};
use super::lines::LineReader;

pub(super) const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// The number of chunks read ahead of the sender.
const CHUNKS_WAITING_MAX: usize = 8;
const BLOCK_BYTES: usize = 64 * 1024;
const CSV_WARNING: &str = "the input begins like CSV, but each line is a message, the header too; --csv publishes its rows as JSON";
const JSON_WARNING: &str = "the input is JSON over several lines: each element of an array, and each other value, is a \
     message and counts as a line. --raw publishes each line";

/// Starts the reader thread. If reading fails, the error is the last item in the channel.
pub fn read(input: File, line_options: LineOptions) -> mpsc::Receiver<Outcome<Chunk>> {
    let (sender, receiver) = mpsc::channel(CHUNKS_WAITING_MAX);
    // The thread is not joined, because it may be blocked on a terminal when the command exits.
    std::thread::spawn(move || {
        let checked = check_encoding(&input, &line_options);
        let mut reader = match checked.and_then(|()| Reader::open(input, line_options)) {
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

pub(super) struct Reader {
    format: FormatReader,
    /// The error that ended reading. It is returned after the records that were read before it.
    failure: Option<Failure>,
    ended: bool,
}

enum FormatReader {
    Lines(LineReader),
    Json(JsonReader),
    Csv(Box<CsvReader>),
}

struct JsonReader {
    input: Box<dyn Read>,
    line_options: LineOptions,
    splitter: Splitter,
    /// Complete values that have not been returned yet.
    values: Vec<Vec<u8>>,
    ended: bool,
    warnings: Vec<String>,
}

impl Reader {
    pub(super) fn open(input: impl Read + 'static, line_options: LineOptions) -> Outcome<Self> {
        let (format, is_utf_16) = if line_options.is_raw {
            let reader = LineReader::new(Box::new(input), line_options);
            (FormatReader::Lines(reader), false)
        } else {
            let input = Utf8Reader::new(input).while_doing("read the input")?;
            let is_utf_16 = input.is_utf_16();
            (open_text(Box::new(input), line_options)?, is_utf_16)
        };
        let mut reader = Self {
            format,
            failure: None,
            ended: false,
        };
        if is_utf_16 {
            let warning = "the input is UTF-16, and published as UTF-8";
            reader.warnings().insert(0, warning.to_owned());
        }
        Ok(reader)
    }

    pub(super) fn next_chunk(&mut self) -> Option<Outcome<Chunk>> {
        let mut chunk = Chunk::default();
        while chunk.records.is_empty() && !self.ended {
            let has_more = match &mut self.format {
                FormatReader::Lines(reader) => reader.step(&mut chunk),
                FormatReader::Json(reader) => reader.step(&mut chunk),
                FormatReader::Csv(reader) => reader.step(&mut chunk),
            };
            self.ended = has_more != Ok(true);
            self.failure = has_more.err();
        }
        if chunk.records.is_empty() {
            self.failure.take().map(Err)
        } else {
            Some(Ok(chunk))
        }
    }

    pub(super) fn warnings(&mut self) -> &mut Vec<String> {
        match &mut self.format {
            FormatReader::Lines(reader) => &mut reader.warnings,
            FormatReader::Json(reader) => &mut reader.warnings,
            FormatReader::Csv(reader) => &mut reader.warnings,
        }
    }
}

impl JsonReader {
    /// Adds the next values to `chunk`. Returns false at the end of the input.
    fn step(&mut self, chunk: &mut Chunk) -> Outcome<bool> {
        let read = if self.values.is_empty() && !self.ended {
            self.read()
        } else {
            Ok(())
        };
        chunk.counts_records = true;
        for (value, line) in self.values.drain(..).zip(self.splitter.take_first_lines()) {
            chunk.push(self.line_options.record(value.into()), LineSpan::at(line));
        }
        read.map(|()| !self.ended)
    }

    fn read(&mut self) -> Outcome {
        let mut block = Vec::new();
        self.ended = !read_more(&mut self.input, &mut block)?;
        let read = self.splitter.read(&block, self.ended, &mut self.values);
        read.map_err(|why| input_error(&self.splitter, &why))
    }
}

/// Reads a CSV file to its end and rewinds it, so that a wrong encoding is refused before any row is published.
fn check_encoding(mut file: &File, line_options: &LineOptions) -> Outcome {
    if !line_options.is_csv || !file.metadata().is_ok_and(|it| it.is_file()) {
        return Ok(());
    }
    let start = file.stream_position().while_doing("read the input")?;
    let text = file.try_clone().and_then(Utf8Reader::new);
    let text = Box::new(text.while_doing("read the input")?);
    CsvReader::open(text, line_options.clone())?.check_encoding()?;
    let rewound = file.seek(SeekFrom::Start(start));
    rewound.map(drop).while_doing("read the input")
}

fn open_text(mut input: Box<dyn Read>, line_options: LineOptions) -> Outcome<FormatReader> {
    if line_options.is_csv {
        let reader = CsvReader::open(input, line_options)?;
        return Ok(FormatReader::Csv(Box::new(reader)));
    }

    let mut head = Vec::new();
    let format = match line_options.key_separator {
        // `--key-separator` implies line format.
        Some(_) => InputFormat::Lines(Vec::new(), None),
        None => detect_format(&mut input, &mut head)?,
    };

    match format {
        InputFormat::Lines(mut warnings, if_alone) => {
            let is_json = line_options.key_separator.is_none()
                && (line_options.needs_json() || starts_with_json_line(&head));
            let line_ends = if is_json {
                Some(LineEndConverter::default())
            } else {
                detect_line_ends(&mut input, &mut head, &mut warnings)?
            };
            if line_options.key_separator.is_none() && starts_like_csv(&head) {
                warnings.push(CSV_WARNING.to_owned());
            }

            let input = std::io::Cursor::new(head).chain(input);
            let input: Box<dyn Read> = match line_ends {
                Some(line_ends) => Box::new(LineEndReader::new(input, line_ends)),
                None => Box::new(input),
            };

            let mut reader = LineReader::new(input, line_options);
            reader.warnings = warnings;
            reader.single_line_warning = if_alone;
            reader.is_json = is_json;
            Ok(FormatReader::Lines(reader))
        }
        InputFormat::Json(splitter, values, ended) => Ok(FormatReader::Json(JsonReader {
            input,
            line_options,
            splitter,
            values,
            ended,
            warnings: vec![JSON_WARNING.to_owned()],
        })),
    }
}

/// Reads once, and appends the bytes to `into`. Returns false at the end of the input.
pub(super) fn read_more(input: &mut impl Read, into: &mut Vec<u8>) -> Outcome<bool> {
    let before = into.len();
    into.resize(before + BLOCK_BYTES, 0);
    let read = loop {
        match input.read(into.get_mut(before..).unwrap_or_default()) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            read => break read.while_doing("read the input")?,
        }
    };
    into.truncate(before + read);
    Ok(read > 0)
}

pub(super) fn input_error(splitter: &Splitter, why: &JsonError) -> Failure {
    let line = splitter.line();
    let message = format!("line {line} of the input, which is JSON over several lines: {why}");
    Failure::refused(message)
}

#[cfg(test)]
mod tests;
