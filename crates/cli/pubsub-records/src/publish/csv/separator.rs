//! Finds the separator of a CSV input, either from Excel's `sep=` line or by trying each common separator on the first
//! rows.

use std::io::Read;

use model::limits::BATCH_BYTES_MAX;
use terminal::exit::{Failure, Outcome};

use super::rows::RowSplitter;
use crate::publish::chunk::line_error;
use crate::publish::input::read_more;

pub(in crate::publish) const CANDIDATES: [u8; 4] = *b",;\t|";
/// The maximum number of rows that are compared. Detection waits only for the first two, so that a slow pipe is not delayed.
const ROWS_MAX: usize = 20;

/// The result of splitting the first rows with one candidate separator.
struct SeparatorTrial {
    separator: u8,
    splitter: RowSplitter,
    /// The number of fields and the line of each row, starting with the header.
    rows: Vec<(usize, u64)>,
    has_failed: bool,
}

/// Parses the value of `--csv-separator`.
pub fn parse(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"\\t" | b"tab" => Ok(b'\t'),
        &[byte] if is_possible(byte) => Ok(byte),
        _ => Err("write one ASCII character other than a quote, such as ';', or \\t for a tab"),
    }
}

/// Removes a first line such as `sep=;` from `head`, and returns its separator. The line end is left in place, so that
/// the line is still counted.
pub(super) fn take_declared(head: &mut Vec<u8>) -> Option<u8> {
    let end = memchr::memchr2(b'\r', b'\n', head).unwrap_or(head.len());
    let line = head.get(..end)?;
    let (name, rest) = line
        .strip_prefix(b"\"")
        .unwrap_or(line)
        .split_at_checked(4)?;
    let (&separator, padding) = rest.split_first()?;
    let is_padding = |byte: &u8| [separator, b'"', b' '].contains(byte);
    let is_declaration = name.eq_ignore_ascii_case(b"sep=") && padding.iter().all(is_padding);
    (is_declaration && is_possible(separator)).then(|| {
        head.drain(..end);
        separator
    })
}

/// Reads into `head` until the separator is known. `ended` says whether the input has ended.
pub(super) fn detect(input: &mut impl Read, head: &mut Vec<u8>, ended: &mut bool) -> Outcome<u8> {
    let mut trials = CANDIDATES.map(SeparatorTrial::new);
    let mut tried = 0;
    loop {
        let new = head.get(tried..).unwrap_or_default();
        trials.iter_mut().for_each(|trial| trial.read(new, *ended));
        tried = head.len();
        let is_settled = |trial: &SeparatorTrial| trial.has_failed || trial.rows.len() >= 2;
        if *ended || trials.iter().all(is_settled) || tried > 2 * BATCH_BYTES_MAX {
            return choose(&trials);
        }
        *ended = !read_more(input, head)?;
    }
}

fn choose(trials: &[SeparatorTrial]) -> Outcome<u8> {
    let splitting = || trials.iter().filter(|trial| trial.columns() > 1);
    let Some(best) = splitting().max_by_key(|trial| (trial.rank(), trial.columns())) else {
        return check_single_column(trials).map(|()| b',');
    };
    let is_rival =
        |it: &&SeparatorTrial| it.separator != best.separator && it.rank() == best.rank();
    match splitting()
        .find(is_rival)
        .filter(|_| best.fitting_rows() > 0)
    {
        None => Ok(best.separator),
        Some(rival) => {
            let [one, other] = [best, rival].map(|trial| trial.separator.escape_ascii());
            let why = format!(
                "the columns of the input may be separated by '{one}' or by '{other}': choose with --csv-separator"
            );
            Err(Failure::refused(why))
        }
    }
}

/// Refuses the input if the header has no separator but the rows below it do. Such a first line is probably a title.
fn check_single_column(trials: &[SeparatorTrial]) -> Outcome {
    for trial in trials.iter().filter(|trial| trial.separator != b'|') {
        let wide = trial.rows.iter().find(|(width, _)| *width > 1);
        if let Some(((_, header), (width, line))) = trial.rows.first().zip(wide) {
            let separator = trial.separator.escape_ascii();
            let why = format_args!(
                "it has {width} fields separated by '{separator}', but the header (line {header}) has one; remove any \
                 title above the header, or put the value in quotes"
            );
            return Err(line_error(*line, why));
        }
    }
    Ok(())
}

const fn is_possible(separator: u8) -> bool {
    separator.is_ascii() && !matches!(separator, b'"' | b'\r' | b'\n')
}

impl SeparatorTrial {
    fn new(separator: u8) -> Self {
        Self {
            separator,
            splitter: RowSplitter::new(separator),
            rows: Vec::new(),
            has_failed: false,
        }
    }

    fn read(&mut self, mut input: &[u8], is_end: bool) {
        while !self.has_failed && self.rows.len() < ROWS_MAX {
            match self.splitter.next(&mut input, is_end) {
                Ok(Some(row)) => self.rows.push((row.width(), row.lines.first)),
                Ok(None) => return,
                Err(_) => self.has_failed = true,
            }
        }
    }

    fn columns(&self) -> usize {
        self.rows.first().map_or(0, |(width, _)| *width)
    }

    fn fitting_rows(&self) -> usize {
        let rows = self.rows.iter().skip(1);
        rows.take_while(|(width, _)| *width == self.columns())
            .count()
    }

    /// Ranks a separator by the number of rows that fit the header. In a tie, a tab ranks highest because column names
    /// rarely contain one, and `|` ranks lowest.
    fn rank(&self) -> (usize, bool, bool) {
        (
            self.fitting_rows(),
            self.separator == b'\t',
            self.separator != b'|',
        )
    }
}
