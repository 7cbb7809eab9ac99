//! Splits CSV (RFC 4180) into rows, incrementally and without I/O.
//!
//! `csv-core` accepts any input, so that a missing quote would silently join rows. This module compares the bytes that
//! each quoted field consumed with its value, and refuses the field unless its quotes were balanced.

use csv_core::{ReadFieldResult, Reader, ReaderBuilder};
use model::limits::BATCH_BYTES_MAX;
use terminal::exit::{Failure, Outcome};

use crate::publish::chunk::{LineSpan, line_error};

const COLUMNS_MAX: usize = 1 << 16;
const SCRATCH_BYTES: usize = 8 * 1024;

#[derive(Debug)]
pub(super) struct RowSplitter {
    reader: Reader,
    separator: u8,
    scratch: Vec<u8>,
    row: Row,
    /// Whether `row` was returned, and must be cleared before more input is read.
    is_complete: bool,
    field: RawField,
    line: u64,
    is_after_return: bool,
}

#[derive(Debug, Default)]
pub(super) struct Row {
    pub(super) lines: LineSpan,
    /// The values of all fields, one after another.
    text: Vec<u8>,
    fields: Vec<FieldEnd>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Field<'a> {
    pub(super) value: &'a [u8],
    pub(super) is_quoted: bool,
    /// Whether a space precedes the value or its opening quote.
    pub(super) is_indented: bool,
}

#[derive(Debug)]
struct FieldEnd {
    end: usize,
    is_quoted: bool,
    is_indented: bool,
}

/// The input that the current field has consumed so far, without leading spaces.
#[derive(Debug, Default)]
struct RawField {
    bytes: usize,
    line: u64,
    is_quoted: bool,
    is_indented: bool,
    trailing_spaces: usize,
    /// Whether the last byte before the trailing spaces is a quote.
    ends_with_quote: bool,
}

impl RowSplitter {
    pub(super) fn new(separator: u8) -> Self {
        let mut reader = ReaderBuilder::new().delimiter(separator).build();
        // Feed the reader an empty line first. The reader silently drops a byte order mark from its first input, and
        // the quote check could not account for the dropped bytes.
        reader.read_field(b"\n", &mut [0]);
        Self {
            reader,
            separator,
            scratch: vec![0; SCRATCH_BYTES],
            row: Row::default(),
            is_complete: false,
            field: RawField::default(),
            line: 1,
            is_after_return: false,
        }
    }

    /// Consumes `input` up to the end of the next row that is not blank. Returns `None` once all of `input` is
    /// consumed. `is_end` is true if no more input follows.
    pub(super) fn next(&mut self, input: &mut &[u8], is_end: bool) -> Outcome<Option<&Row>> {
        loop {
            if std::mem::take(&mut self.is_complete) {
                self.row.text.clear();
                self.row.fields.clear();
            }
            if self.field.bytes == 0 {
                self.start_field(input);
            }
            self.check_size()?;
            let is_between_rows = self.field.bytes == 0 && self.row.fields.is_empty();
            if input.is_empty() && (!is_end || is_between_rows) {
                return Ok(None);
            }
            self.is_complete = self.read_field(input)?;
            if self.is_complete && !self.row.is_blank() {
                return Ok(Some(&self.row));
            }
        }
    }

    /// Consumes empty lines and leading spaces. Spaces before an opening quote are not part of the value.
    fn start_field(&mut self, input: &mut &[u8]) {
        while let Some((&byte, rest)) = input.split_first() {
            match byte {
                b' ' if self.separator != b' ' => self.row.text.push(byte),
                b'\r' | b'\n' if self.row.fields.is_empty() => self.row.text.clear(),
                _ => break,
            }
            self.count_lines(&[byte]);
            *input = rest;
        }
        let start = self.row.field_start();
        self.field = RawField {
            line: self.line,
            is_quoted: input.starts_with(b"\""),
            is_indented: self.row.text.len() > start,
            ..RawField::default()
        };
        if self.field.is_quoted {
            self.row.text.truncate(start);
        }
        if self.row.fields.is_empty() {
            self.row.lines.first = self.line;
        }
    }

    /// Reads more of the current field. Returns true if that completes the row.
    fn read_field(&mut self, input: &mut &[u8]) -> Outcome<bool> {
        let (result, read, written) = self.reader.read_field(input, &mut self.scratch);
        let (raw, rest) = input.split_at(read);
        *input = rest;
        let value = self.scratch.get(..written).unwrap_or_default();
        self.row.text.extend_from_slice(value);

        let ends_row = match result {
            ReadFieldResult::InputEmpty | ReadFieldResult::OutputFull => {
                self.consume(raw);
                return Ok(false);
            }
            ReadFieldResult::Field { record_end } => record_end,
            ReadFieldResult::End => true,
        };

        // The last byte is the separator or the line end, unless the input has ended.
        let (raw, terminator) = raw.split_at(read.saturating_sub(1));
        self.consume(raw);
        if self.field.is_quoted {
            self.close_quote(terminator.is_empty())?;
        }

        let field = std::mem::take(&mut self.field);
        self.row.fields.push(FieldEnd {
            end: self.row.text.len(),
            is_quoted: field.is_quoted,
            is_indented: field.is_indented,
        });
        self.check_size()?;

        self.row.lines.last = self.line;
        self.count_lines(terminator);
        Ok(ends_row)
    }

    fn consume(&mut self, raw: &[u8]) {
        self.count_lines(raw);
        self.field.bytes += raw.len();
        match raw.iter().rposition(|byte| *byte != b' ') {
            Some(at) => {
                self.field.ends_with_quote = raw.get(at) == Some(&b'"');
                self.field.trailing_spaces = raw.len() - at - 1;
            }
            None => self.field.trailing_spaces += raw.len(),
        }
    }

    /// Checks that the quotes of a quoted field are balanced. The field must have consumed exactly its value, one extra
    /// quote for each quote in the value, and the two enclosing quotes.
    fn close_quote(&mut self, is_at_end: bool) -> Outcome {
        let start = self.row.field_start();
        let value = self.row.text.get(start..).unwrap_or_default();
        let escaped = value.len() + value.iter().filter(|byte| **byte == b'"').count();
        if self.field.ends_with_quote && self.field.bytes == escaped + 2 {
            let end = self.row.text.len() - self.field.trailing_spaces;
            self.row.text.truncate(end);
            return Ok(());
        }
        let why = if is_at_end && self.field.bytes == escaped + 1 {
            "is never closed; add the closing quote"
        } else if self.line > self.field.line {
            "is not closed at the end of a field; add the closing quote"
        } else {
            "is closed before the end of the field; within quotes, write a quote as \"\""
        };
        Err(self.quote_error(why))
    }

    fn check_size(&self) -> Outcome {
        let why = if self.row.fields.len() > COLUMNS_MAX {
            format!("it has more than {COLUMNS_MAX} fields (the limit is fixed)")
        } else if self.row.text.len() <= BATCH_BYTES_MAX {
            return Ok(());
        } else if self.field.is_quoted {
            let why = format!("is not closed within {BATCH_BYTES_MAX} bytes (the limit is fixed)");
            return Err(self.quote_error(&why));
        } else {
            format!("it has more than {BATCH_BYTES_MAX} bytes (the limit is fixed)")
        };
        Err(line_error(self.row.lines.first, why))
    }

    fn quote_error(&self, why: &str) -> Failure {
        let column = self.row.fields.len() + 1;
        line_error(
            self.field.line,
            format_args!("the quote in column {column} {why}"),
        )
    }

    /// Counts LF, CRLF and CR; `csv-core` counts only LF.
    fn count_lines(&mut self, raw: &[u8]) {
        for &byte in raw {
            self.line += u64::from(byte == b'\r' || byte == b'\n' && !self.is_after_return);
            self.is_after_return = byte == b'\r';
        }
    }
}

impl Row {
    pub(super) const fn width(&self) -> usize {
        self.fields.len()
    }

    pub(super) fn fields(&self) -> impl Iterator<Item = Field<'_>> {
        let mut start = 0;
        self.fields.iter().map(move |field| {
            let value = self.text.get(start..field.end).unwrap_or_default();
            start = field.end;
            Field {
                value,
                is_quoted: field.is_quoted,
                is_indented: field.is_indented,
            }
        })
    }

    /// Returns a copy of the row with `change` applied to each field's value.
    pub(super) fn map(&self, change: impl Fn(&[u8]) -> String) -> Self {
        let mut copy = Self {
            lines: self.lines,
            ..Self::default()
        };
        for field in self.fields() {
            copy.text.extend(change(field.value).bytes());
            copy.fields.push(FieldEnd {
                end: copy.text.len(),
                is_quoted: field.is_quoted,
                is_indented: field.is_indented,
            });
        }
        copy
    }

    /// Returns true if no field has a value. A lone `""` is not blank, because that is how a file with one column
    /// writes an empty value.
    fn is_blank(&self) -> bool {
        let is_empty_value = matches!(&self.fields[..], [only] if only.is_quoted);
        self.text.trim_ascii().is_empty() && !is_empty_value
    }

    fn field_start(&self) -> usize {
        self.fields.last().map_or(0, |field| field.end)
    }
}
