//! `hark pub --csv`: converts each row into a JSON object of text values, named by the header.

mod columns;
mod encoding;
mod rows;
pub mod separator;
#[cfg(test)]
mod tests;

use std::io::Read;

use memchr::memchr2;
use model::limits::BATCH_BYTES_MAX;
use terminal::exit::{Failure, Outcome};
use terminal::text::escaped;

use self::columns::Columns;
use self::encoding::Encoding;
use self::rows::RowSplitter;
use super::LineOptions;
use super::chunk::Chunk;
use super::detect::check_not_compressed;
use super::input::{BYTE_ORDER_MARK, read_more};

/// The total message size at which a chunk is full. Long column names make messages much larger than their rows.
const CHUNK_BYTES: usize = 128 * 1024;

pub(super) struct CsvReader {
    input: Box<dyn Read>,
    line_options: LineOptions,
    block: Vec<u8>,
    consumed: usize,
    ended: bool,
    splitter: RowSplitter,
    encoding: Encoding,
    columns: Option<Columns>,
    has_repeated_header: bool,
    pub(super) warnings: Vec<String>,
}

impl CsvReader {
    /// Reads until the separator is known. `input` must not be UTF-16.
    pub(super) fn open(mut input: Box<dyn Read>, line_options: LineOptions) -> Outcome<Self> {
        let mut block = Vec::new();
        let mut searched = 0;
        let mut ended = false;
        while !ended
            && block.len() <= BATCH_BYTES_MAX
            && memchr2(b'\r', b'\n', block.get(searched..).unwrap_or_default()).is_none()
        {
            searched = block.len();
            ended = !read_more(&mut input, &mut block)?;
        }

        check_not_compressed(&block, true)?;
        if block.starts_with(BYTE_ORDER_MARK) {
            block.drain(..BYTE_ORDER_MARK.len());
        }
        if block.starts_with(b"{\"") || block.starts_with(b"[{") {
            let why = "the input is JSON, not CSV: leave out --csv";
            return Err(Failure::refused(why));
        }

        let declared = separator::take_declared(&mut block);
        let separator = match line_options.csv_separator.or(declared) {
            Some(separator) => separator,
            None => separator::detect(&mut input, &mut block, &mut ended)?,
        };
        Ok(Self {
            input,
            line_options,
            block,
            consumed: 0,
            ended,
            splitter: RowSplitter::new(separator),
            encoding: Encoding::default(),
            columns: None,
            has_repeated_header: false,
            warnings: Vec::new(),
        })
    }

    /// Adds rows to `chunk` until it is full or more input must be awaited. Returns false at the end of the input.
    pub(super) fn step(&mut self, chunk: &mut Chunk) -> Outcome<bool> {
        if self.consumed == self.block.len() && !self.ended {
            self.read_block()?;
        }

        let mut rest = self.block.get(self.consumed..).unwrap_or_default();
        let mut bytes = 0;
        while bytes < CHUNK_BYTES {
            let Some(row) = self.splitter.next(&mut rest, self.ended)? else {
                self.consumed = self.block.len();
                return Ok(!self.ended);
            };
            let converted = self.encoding.convert(row, &mut self.warnings)?;
            let row = converted.as_ref().unwrap_or(row);

            // The first row is the header.
            let Some(columns) = &mut self.columns else {
                let columns = Columns::new(row, &self.line_options.fields)?;
                let shown = self
                    .line_options
                    .shows_header
                    .then(|| shown_header(&columns));
                self.warnings.extend(about_header(&columns).or(shown));
                self.columns = Some(columns);
                continue;
            };

            let object = columns.object(row)?;
            if !self.has_repeated_header && columns.is_header(row) {
                self.has_repeated_header = true;
                let line = row.lines.first;
                self.warnings.push(format!(
                    "line {line} repeats the header, and is published as a row"
                ));
            }

            bytes += object.len();
            chunk.push(self.line_options.record(object.into()), row.lines);
        }

        self.consumed = self.block.len() - rest.len();
        Ok(true)
    }

    /// Reads all rows, and fails at the first row with a wrong encoding. Any other invalid row ends the check without
    /// an error.
    pub(super) fn check_encoding(mut self) -> Outcome {
        loop {
            let mut rest = self.block.as_slice();
            loop {
                match self.splitter.next(&mut rest, self.ended) {
                    Ok(Some(row)) => drop(self.encoding.convert(row, &mut self.warnings)?),
                    Ok(None) if !self.ended => break,
                    Ok(None) | Err(_) => return Ok(()),
                }
            }
            self.read_block()?;
        }
    }

    fn read_block(&mut self) -> Outcome {
        self.block.clear();
        self.consumed = 0;
        self.ended = !read_more(&mut self.input, &mut self.block)?;
        Ok(())
    }
}

/// Returns a notice that says which row is used as the header. It lets the user spot a missing header that
/// [`about_header`] cannot detect.
fn shown_header(columns: &Columns) -> String {
    let first = columns.names().first().map_or("", String::as_str);
    format!(
        "the first row, which begins with '{}', names the columns and is not published",
        escaped(first)
    )
}

fn about_header(columns: &Columns) -> Option<String> {
    let is_value = |name: &&String| {
        let is_number = |it: char| it.is_ascii_digit() || "+-.,:/".contains(it);
        let is_address = name
            .split_once('@')
            .is_some_and(|(user, host)| !user.is_empty() && host.contains('.'));
        is_address || name.contains(|it: char| it.is_ascii_digit()) && name.chars().all(is_number)
    };
    if let Some(value) = columns.names().iter().find(is_value) {
        return Some(format!(
            "the first row is taken as the header and not published, although '{value}' looks like a value; if it is, add a header"
        ));
    }
    let [name] = columns.names() else {
        return None;
    };
    let found = name.bytes().find(|it| separator::CANDIDATES.contains(it))?;
    Some(format!(
        "the input has only one column, although its name contains '{}': check its quotes and --csv-separator",
        found.escape_ascii()
    ))
}
