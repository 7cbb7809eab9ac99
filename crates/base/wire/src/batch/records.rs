//! Iterates over the records of a batch without copying them.

use alloc::vec::Vec;
use core::iter::FusedIterator;
use core::ops::Range;

use bytes::Bytes;
use model::limits::RECORD_HEADERS_MAX;
use model::{Header, Offset, Record, Timestamp};

use super::{BatchError, BatchHeader, RecordFault, TimestampType};
use crate::reader::Reader;

/// The minimum size of a record header: two lengths.
const HEADER_BYTES_MIN: usize = 2;

/// Iterator over `Result<(Offset, Record), BatchError>`. Keys, values and headers are slices of the payload, and every
/// length is checked against the remaining bytes before it is used. Iteration ends after the first error. If it ends
/// without an error, the payload held exactly the records that the header declares.
///
/// The layout of one record, where *varint* is a zigzag-encoded integer with seven bits per byte, least significant
/// first:
///
/// | field | |
/// |---|---|
/// | length | varint; bytes after this field |
/// | attributes | one byte, without meaning yet |
/// | timestamp delta | varint of 64 bits; from the batch's base timestamp |
/// | offset delta | varint; 0, 1, 2 … |
/// | key | varint length, −1 none; then the bytes |
/// | value | varint length, −1 none; then the bytes |
/// | header count | varint |
/// | each header | varint length, name; varint length, −1 none; value |
#[derive(Debug, Clone)]
pub struct Records {
    header: BatchHeader,
    payload: Bytes,
    at: usize,
    index: u32,
    ended: bool,
    has_contents: bool,
}

impl Records {
    pub(super) const fn new(header: BatchHeader, payload: Bytes) -> Self {
        Self {
            header,
            payload,
            at: 0,
            index: 0,
            ended: false,
            has_contents: true,
        }
    }

    /// Returns the size of the payload. Each record is a slice that keeps the whole payload in memory.
    pub const fn payload_len(&self) -> usize {
        self.payload.len()
    }

    /// Returns the encoded records, for a search that need not decode them.
    pub fn payload(&self) -> &[u8] {
        &self.payload
    }

    /// Makes the iterator yield empty keys, values and headers. This speeds up validation, because each slice of the
    /// payload costs two atomic operations.
    #[must_use]
    pub const fn without_contents(mut self) -> Self {
        self.has_contents = false;
        self
    }

    /// Skips the records before `offset`, reading only their lengths.
    pub fn skip_to(&mut self, offset: Offset) {
        let wanted = offset.since(self.header.base_offset);
        let wanted = wanted.min(u64::from(self.header.record_count));
        while !self.ended && u64::from(self.index) < wanted {
            let mut reader = Reader::new(&self.payload, self.at);
            // Stop at a malformed record. The iterator reports the error when it reads that record.
            if reader.part().is_err() {
                return;
            }
            self.at = reader.position();
            self.index += 1;
        }
    }

    /// Copies the remaining records to a new buffer, so that the original buffer can be freed.
    #[must_use]
    pub fn detached(&self) -> Self {
        let rest = self.payload.get(self.at..).unwrap_or_default();
        Self {
            payload: Bytes::copy_from_slice(rest),
            at: 0,
            ..self.clone()
        }
    }

    fn read_record(&self) -> Result<(Record, usize), RecordFault> {
        let mut reader = Reader::new(&self.payload, self.at);
        let mut body = reader.part()?;
        let record = self.read_body(&mut body)?;
        if body.remaining() > 0 {
            return Err(RecordFault::TrailingBytes);
        }
        Ok((record, reader.position()))
    }

    fn read_body(&self, body: &mut Reader<'_>) -> Result<Record, RecordFault> {
        let _attributes = body.u8()?;
        let timestamp = self.timestamp(body.varlong()?)?;
        let delta = body.varint()?;
        if i64::from(delta) != i64::from(self.index) {
            return Err(RecordFault::OffsetDelta(delta));
        }
        Ok(Record {
            key: body.nullable()?.map(|place| self.slice(place)),
            value: body.nullable()?.map(|place| self.slice(place)),
            headers: self.read_headers(body)?,
            timestamp: Some(timestamp),
        })
    }

    fn timestamp(&self, delta: i64) -> Result<Timestamp, RecordFault> {
        if self.header.timestamp_type == TimestampType::LogAppendTime {
            return Ok(self.header.max_timestamp);
        }
        let millis = self.header.base_timestamp.as_millis().checked_add(delta);
        millis
            .and_then(Timestamp::from_millis)
            .ok_or(RecordFault::Timestamp)
    }

    fn read_headers(&self, body: &mut Reader<'_>) -> Result<Vec<Header>, RecordFault> {
        let count = body.varint()?;
        let most = RECORD_HEADERS_MAX.min(body.remaining() / HEADER_BYTES_MIN);
        let fitting = usize::try_from(count).ok().filter(|count| *count <= most);
        let fitting = fitting.ok_or_else(|| RecordFault::HeaderCount(count.into()))?;
        let mut headers = Vec::with_capacity(fitting);
        for _ in 0..fitting {
            headers.push(Header {
                name: self.slice(body.sized()?),
                value: body.nullable()?.map(|place| self.slice(place)),
            });
        }
        Ok(headers)
    }

    fn slice(&self, place: Range<usize>) -> Bytes {
        if self.has_contents {
            self.payload.slice(place)
        } else {
            Bytes::new()
        }
    }

    /// Ends the iteration, with an error if bytes follow the last record.
    fn end(&mut self) -> Option<Result<(Offset, Record), BatchError>> {
        self.ended = true;
        let left = self.payload.len() - self.at;
        (left > 0).then_some(Err(BatchError::BytesAfterRecords(left)))
    }
}

impl Iterator for Records {
    type Item = Result<(Offset, Record), BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        let index = self.index;
        if index == self.header.record_count {
            return self.end();
        }
        match self.read_record() {
            Ok((record, next)) => {
                self.at = next;
                self.index += 1;
                // Header validation ensures that this does not saturate.
                Some(Ok((
                    self.header.base_offset.saturating_add(u64::from(index)),
                    record,
                )))
            }
            Err(fault) => {
                self.ended = true;
                Some(Err(BatchError::Record { index, fault }))
            }
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = self.header.record_count.saturating_sub(self.index) as usize;
        // Each remaining record yields a record or an error, and trailing bytes add one error.
        if self.ended {
            (0, Some(0))
        } else {
            (usize::from(left > 0), Some(left + 1))
        }
    }
}

impl FusedIterator for Records {}
