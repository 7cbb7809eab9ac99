//! Groups of records from the input, and the lines that they came from.
//!
//! The sender numbers messages from 1 without gaps, but users need line numbers. The two differ after a header, a blank
//! line or a message that spans lines.

use std::collections::VecDeque;
use std::fmt;

use model::Record;
use terminal::exit::Failure;

/// The records from one read of the input, in order.
#[derive(Debug, Default)]
pub struct Chunk {
    pub records: Vec<Record>,
    /// Whether summaries and the acks file count each record as one line, as they do for multi-line JSON.
    pub(super) counts_records: bool,
    /// The line spans of irregular records, by record index. A record without an entry is regular: it occupies exactly
    /// the line after the previous record.
    spans: Vec<(u64, LineSpan)>,
    last_line: u64,
}

/// The first and the last line of a message, counted from 1.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LineSpan {
    pub first: u64,
    pub last: u64,
}

/// Maps message numbers to line numbers. If every message is a single line, it needs only one entry per chunk.
#[derive(Debug, Default)]
pub struct LineMap {
    messages: u64,
    spans: VecDeque<(u64, LineSpan)>,
    counts_records: bool,
}

impl Chunk {
    pub fn push(&mut self, record: Record, lines: LineSpan) {
        if lines != LineSpan::at(self.last_line + 1) {
            self.spans.push((self.records.len() as u64, lines));
        }
        self.last_line = lines.last;
        self.records.push(record);
    }
}

/// Creates a chunk in which each record counts as the next line.
impl From<Vec<Record>> for Chunk {
    fn from(records: Vec<Record>) -> Self {
        Self {
            records,
            ..Self::default()
        }
    }
}

impl LineSpan {
    pub const fn at(line: u64) -> Self {
        Self {
            first: line,
            last: line,
        }
    }
}

impl LineMap {
    pub fn add(&mut self, chunk: &Chunk) {
        let first = self.messages + 1;
        let spans = chunk.spans.iter();
        self.spans
            .extend(spans.map(|&(index, lines)| (first + index, lines)));
        self.messages += chunk.records.len() as u64;
        self.counts_records = chunk.counts_records;
    }

    pub const fn messages(&self) -> u64 {
        self.messages
    }

    /// Returns the input lines of the message with this number, counted from 1. Number 0 stands for "before the first
    /// message", and maps to line 0.
    pub fn lines(&self, message: u64) -> LineSpan {
        let after = self.spans.partition_point(|(at, _)| *at <= message);
        match after.checked_sub(1).and_then(|index| self.spans.get(index)) {
            Some(&(at, lines)) if at == message => lines,
            Some(&(at, lines)) => LineSpan::at(lines.last + message - at),
            None => LineSpan::at(message),
        }
    }

    /// Returns the line numbers under which summaries and the acks file report a message. If records are counted
    /// instead of lines, that is the message's own number.
    pub fn counted(&self, message: u64) -> LineSpan {
        if self.counts_records {
            LineSpan::at(message)
        } else {
            self.lines(message)
        }
    }

    /// Frees the entries that are needed only for messages before `message`.
    pub fn forget_before(&mut self, message: u64) {
        while self.spans.get(1).is_some_and(|(at, _)| *at <= message) {
            self.spans.pop_front();
        }
    }
}

pub fn line_error(line: u64, why: impl fmt::Display) -> Failure {
    Failure::refused(format!("line {line} of the input: {why}"))
}
