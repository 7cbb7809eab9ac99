//! Parses NDJSON lines into records, without I/O.

use broker::{DelayedMessage, has_id, set_id};
use bytes::{Bytes, BytesMut};
use files::text::LineEndConverter;
use http_api::{PublishLine, with_whole_number};
use listener::BlockBuffer;
use memchr::{memchr, memchr_iter, memrchr};
use model::{PartitionIndex, Record, TopicName};
use sorted::SortedMap;

use super::PublishTarget;
use crate::convert::line_record;
use crate::error::HttpError;
use crate::input::{json_refusal, json_text, refuse_list};

/// The memory that scheduling takes for each message, beyond its size: its id, its log entry and its receipt.
const DELAYED_OVERHEAD_BYTES: usize = 200;

#[derive(Debug, Default)]
pub(crate) struct LineBuffer {
    whole: BytesMut,
    /// The last line, while its newline has not arrived.
    unfinished: BlockBuffer,
    line_ends: LineEndConverter,
}

impl LineBuffer {
    pub(crate) fn push(&mut self, piece: &[u8]) {
        let piece = &*self.line_ends.convert(piece);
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

    pub(super) fn ready(&self) -> usize {
        self.whole.len()
    }

    pub(super) const fn unfinished(&self) -> usize {
        self.unfinished.len()
    }

    pub(super) fn whole_lines(&self) -> u64 {
        memchr_iter(b'\n', &self.whole).count() as u64
    }

    /// Removes and returns the complete lines.
    pub(crate) fn take(&mut self) -> Bytes {
        self.whole.split().freeze()
    }

    /// Removes and returns everything, at the end of the input. The last line may lack its newline.
    pub(crate) fn take_rest(&mut self) -> Bytes {
        self.end_line();
        self.take()
    }

    fn end_line(&mut self) {
        let line = std::mem::take(&mut self.unfinished).into_buffer();
        if self.whole.is_empty() {
            self.whole = line;
        } else {
            self.whole.extend_from_slice(&line);
        }
    }
}

/// The records of consecutive lines, to be published together.
#[derive(Debug)]
pub(crate) struct Chunk {
    /// The records by requested partition, in line order.
    pub(crate) records: SortedMap<Option<PartitionIndex>, Vec<Record>>,
    /// For each partition, the records that have an id: each record's index in `records`, and its line number.
    pub(super) id_lines: SortedMap<Option<PartitionIndex>, Vec<(usize, u64)>>,
    /// The messages to schedule, in line order.
    pub(super) delayed: Vec<DelayedMessage>,
    pub(super) bytes: usize,
    /// The total size of the records. It exceeds `bytes` if headers repeat a long name.
    pub(super) record_bytes: usize,
    /// The number of the first line, counted from 1.
    first_line: u64,
    /// The number of lines, including blank lines.
    lines: u64,
    /// The size and the line number of the largest record.
    largest: (usize, u64),
    /// The request's `Idempotency-Key`. A line without an id gets the id `KEY:LINE`.
    pub(super) request_id: Option<Bytes>,
}

impl Chunk {
    pub(crate) const fn new(first_line: u64) -> Self {
        Self {
            records: SortedMap::new(),
            id_lines: SortedMap::new(),
            delayed: Vec::new(),
            bytes: 0,
            record_bytes: 0,
            first_line,
            lines: 0,
            largest: (0, 0),
            request_id: None,
        }
    }

    /// Parses and adds the lines of `block`. Stops at a bad line, keeps the lines before it, and names it in the error.
    pub(crate) fn extend(
        &mut self,
        block: &Bytes,
        topic: &TopicName,
        default: PublishTarget,
    ) -> Result<(), HttpError> {
        for line in lines(block) {
            self.add(line, block, topic, default)
                .map_err(|refusal| refusal.at_line(Some(self.next_line()), 0))?;
            self.lines += 1;
            self.bytes += line.len();
        }
        Ok(())
    }

    /// Returns this chunk, and replaces it with an empty chunk that starts at the next line.
    pub(super) fn take(&mut self) -> Self {
        let next = Self {
            request_id: self.request_id.take(),
            ..Self::new(self.next_line())
        };
        std::mem::replace(self, next)
    }

    /// Returns the size of the lines or of the records, whichever is larger.
    pub(super) fn size(&self) -> usize {
        self.record_bytes.max(self.bytes)
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.lines == 0
    }

    pub(super) const fn largest_line(&self) -> u64 {
        self.largest.1
    }

    pub(super) const fn next_line(&self) -> u64 {
        self.first_line + self.lines
    }

    fn add(
        &mut self,
        line: &[u8],
        block: &Bytes,
        topic: &TopicName,
        default: PublishTarget,
    ) -> Result<(), HttpError> {
        // Strip a byte order mark from every line, because the body may consist of several files that each start with
        // one.
        let line = json_text(line)?.trim_ascii();
        if line.is_empty() {
            return Ok(());
        }

        // The parser sees only this line, so its errors always say "line 1". Remove that misleading number.
        let in_line = |text: &str| text.replace(" at line 1 column ", " at column ");
        let parsed = parse_line(line, block, topic);
        let (named, mut record) = parsed.map_err(|refusal| refusal.with_message(in_line))?;
        if let Some(key) = self.request_id.as_ref().filter(|_| !has_id(&record)) {
            let id = [key, format!(":{}", self.next_line()).as_bytes()].concat();
            set_id(&mut record, Some(id.into()))?;
        }

        let size = record.size();
        self.record_bytes += size;
        self.largest = self.largest.max((size, self.next_line()));

        let partition = named.partition.or(default.partition);
        let number = self.next_line();
        if let Some(due) = named.due.or(default.due) {
            self.record_bytes += DELAYED_OVERHEAD_BYTES;
            self.delayed.push(DelayedMessage {
                due,
                partition,
                record,
            });
            return Ok(());
        }

        let records = self.records.entry(partition).or_default();
        if has_id(&record) {
            let id_lines = self.id_lines.entry(partition).or_default();
            id_lines.push((records.len(), number));
        }
        records.push(record);
        Ok(())
    }
}

pub(super) fn lines(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let end = memchr(b'\n', rest).map_or(rest.len(), |at| at + 1);
        let (line, after) = rest.split_at_checked(end)?;
        rest = after;
        (!line.is_empty()).then_some(line)
    })
}

/// Parses a line into its record, and the partition and delivery time that it requests. `line` must be a slice of
/// `block`.
pub(crate) fn parse_line(
    line: &[u8],
    block: &Bytes,
    topic: &TopicName,
) -> Result<(PublishTarget, Record), HttpError> {
    refuse_list(line)?;
    let parsed: PublishLine<'_> = match serde_json::from_slice(line) {
        Ok(parsed) => parsed,
        // Rewrite a number such as `3.0` as an integer, and parse again. Each call fixes one number, so the recursion
        // ends.
        Err(error) => match with_whole_number(line, &error).map(Bytes::from) {
            Some(repaired) => return parse_line(&repaired, &repaired, topic),
            None => return Err(json_refusal(line, &error)),
        },
    };
    check_topic(&parsed, topic)?;
    let placement = PublishTarget::new(parsed.partition, parsed.delay_ms, parsed.deliver_at)?;
    Ok((placement, line_record(parsed, block)?))
}

fn check_topic(line: &PublishLine<'_>, topic: &TopicName) -> Result<(), HttpError> {
    match &line.topic {
        Some(named) if named != topic.as_str() => {
            let message = "'topic' is not the topic of the path";
            Err(HttpError::invalid_request(message))
        }
        _ => Ok(()),
    }
}
