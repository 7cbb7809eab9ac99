//! Lines of NDJSON as records. Pure: bytes in, records out.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use http_api::{PublishLine, with_whole_number};
use listener::Blocks;
use memchr::{memchr, memchr_iter, memrchr};
use model::{ErrorCode, PartitionIndex, Record, TopicName};

use crate::convert::line_record;
use crate::error::HttpError;
use crate::input::{json_refusal, json_text, refuse_list};

/// Cuts a stream of bytes into whole lines.
#[derive(Debug, Default)]
pub(crate) struct LineBuffer {
    /// Whole lines.
    whole: BytesMut,
    /// The line that has no end yet.
    unfinished: Blocks,
}

impl LineBuffer {
    /// Adds what came.
    pub(crate) fn push(&mut self, piece: &[u8]) {
        let rest = match memrchr(b'\n', piece) {
            None => piece,
            Some(end) => {
                let (lines, rest) = piece.split_at(end + 1);
                self.end_line();
                self.whole.extend_from_slice(lines);
                rest
            }
        };
        self.unfinished.push(rest, |_| ());
    }

    /// Bytes of whole lines that wait to be taken.
    pub(super) fn ready(&self) -> usize {
        self.whole.len()
    }

    /// Bytes of the line that has no end yet.
    pub(super) const fn unfinished(&self) -> usize {
        self.unfinished.len()
    }

    /// How many whole lines wait.
    pub(super) fn whole_lines(&self) -> u64 {
        memchr_iter(b'\n', &self.whole).count() as u64
    }

    /// All whole lines.
    pub(crate) fn take(&mut self) -> Bytes {
        self.whole.split().freeze()
    }

    /// What is left when the input is over: the last line may lack its end.
    pub(crate) fn take_rest(&mut self) -> Bytes {
        self.end_line();
        self.take()
    }

    /// Adds what has come of the last line to the whole ones.
    fn end_line(&mut self) {
        let line = std::mem::take(&mut self.unfinished).into_buffer();
        match self.whole.is_empty() {
            true => self.whole = line,
            false => self.whole.extend_from_slice(&line),
        }
    }
}

/// The records of consecutive lines, to be published together.
#[derive(Debug)]
pub(crate) struct Chunk {
    /// By the partition they name, each in the order of the lines.
    pub(crate) records: BTreeMap<Option<PartitionIndex>, Vec<Record>>,
    /// Bytes of the lines.
    pub(super) bytes: usize,
    /// Bytes of the records: more than those of the lines when headers repeat a long name.
    pub(super) record_bytes: usize,
    /// Number of the first line, counted from 1.
    first_line: u64,
    /// Lines, blank ones too.
    lines: u64,
    /// Size and line of the largest record.
    largest: (usize, u64),
}

impl Chunk {
    /// No lines yet; the first will have this number.
    pub(crate) const fn new(first_line: u64) -> Self {
        Self {
            records: BTreeMap::new(),
            bytes: 0,
            record_bytes: 0,
            first_line,
            lines: 0,
            largest: (0, 0),
        }
    }

    /// Adds the lines of `block`. A bad line ends it: those before it are added, and the refusal
    /// names the line.
    pub(crate) fn extend(
        &mut self,
        block: &Bytes,
        topic: &TopicName,
        partition: Option<PartitionIndex>,
    ) -> Result<(), HttpError> {
        for line in lines(block) {
            self.add(line, block, topic, partition)
                .map_err(|refusal| refusal.at_line(Some(self.next_line()), 0))?;
            self.lines += 1;
            self.bytes += line.len();
        }
        Ok(())
    }

    /// What there is so far; a chunk of the lines that follow takes its place.
    pub(super) fn take(&mut self) -> Self {
        let next = Self::new(self.next_line());
        std::mem::replace(self, next)
    }

    /// The larger of what was read and what it becomes.
    pub(super) const fn size(&self) -> usize {
        if self.record_bytes > self.bytes {
            self.record_bytes
        } else {
            self.bytes
        }
    }

    /// Whether there are no lines.
    pub(super) const fn is_empty(&self) -> bool {
        self.lines == 0
    }

    /// The line of the largest record.
    pub(super) const fn largest_line(&self) -> u64 {
        self.largest.1
    }

    /// Number of the line after the last.
    pub(super) const fn next_line(&self) -> u64 {
        self.first_line + self.lines
    }

    fn add(
        &mut self,
        line: &[u8],
        block: &Bytes,
        topic: &TopicName,
        partition: Option<PartitionIndex>,
    ) -> Result<(), HttpError> {
        // Files that were joined may each begin with a mark.
        let line = json_text(line)?.trim_ascii();
        if line.is_empty() {
            return Ok(());
        }
        // The position that the parser names is one within the line.
        let in_line = |text: &str| text.replace(" at line 1 column ", " at column ");
        let parsed = parse_line(line, block, topic);
        let (named, record) = parsed.map_err(|refusal| refusal.with_message(in_line))?;
        let size = record.size();
        self.record_bytes += size;
        self.largest = self.largest.max((size, self.next_line()));
        let records = self.records.entry(named.or(partition)).or_default();
        records.push(record);
        Ok(())
    }
}

/// The lines with their ends; the last may lack its own.
fn lines(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let end = memchr(b'\n', rest).map_or(rest.len(), |at| at + 1);
        let (line, after) = rest.split_at_checked(end)?;
        rest = after;
        (!line.is_empty()).then_some(line)
    })
}

/// The record of a line, and the partition that the line names. The record shares the bytes of `block`, which holds the
/// line.
pub(crate) fn parse_line(
    line: &[u8],
    block: &Bytes,
    topic: &TopicName,
) -> Result<(Option<PartitionIndex>, Record), HttpError> {
    refuse_list(line)?;
    let parsed: PublishLine<'_> = match serde_json::from_slice(line) {
        Ok(parsed) => parsed,
        // Each turn repairs one number, so there is an end.
        Err(error) => match with_whole_number(line, &error).map(Bytes::from) {
            Some(repaired) => return parse_line(&repaired, &repaired, topic),
            None => return Err(json_refusal(line, &error)),
        },
    };
    check_topic(&parsed, topic)?;
    let partition = parsed.partition.map(PartitionIndex);
    Ok((partition, line_record(parsed, block)?))
}

/// A line may repeat the topic of the path, and not name another.
fn check_topic(line: &PublishLine<'_>, topic: &TopicName) -> Result<(), HttpError> {
    match &line.topic {
        Some(named) if named != topic.as_str() => {
            let message = "'topic' is not the topic of the path";
            Err(HttpError::new(ErrorCode::InvalidRequest, message))
        }
        _ => Ok(()),
    }
}
