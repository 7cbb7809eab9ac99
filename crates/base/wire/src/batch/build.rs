//! Builds a batch in one buffer.

use alloc::vec::Vec;

use bytes::Bytes;
use model::limits::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX, RECORD_HEADERS_MAX};
use model::{Record, Timestamp};

use super::header::{CRC_COVERS_FROM, PREFIX_BYTES, RawHeader};
use super::{Batch, BatchError, Compression, HEADER_BYTES, Producer, RecordFault};
use crate::varint;

/// A builder for one batch. Records are encoded directly into the final buffer, so building only fills in the header.
#[derive(Debug, Clone)]
pub struct BatchBuilder {
    /// Space for the header, then the records.
    bytes: Vec<u8>,
    now: Timestamp,
    record_count: u32,
    /// The base of the timestamp deltas. The first record sets it, unless [`Self::based_on_now`] already has.
    base_timestamp: Option<Timestamp>,
    max_timestamp: Timestamp,
    producer: Option<Producer>,
    bytes_max: usize,
}

impl BatchBuilder {
    /// Creates an empty builder. `now` is the timestamp of records that carry none.
    pub fn new(now: Timestamp) -> Self {
        Self::with_capacity(now, 0, BATCH_BYTES_MAX)
    }

    /// Creates a builder for a batch of at most `max` bytes, and preallocates `payload` bytes for records.
    pub fn with_capacity(now: Timestamp, payload: usize, max: usize) -> Self {
        let bytes_max = max.min(BATCH_BYTES_MAX);
        let mut bytes = Vec::with_capacity(HEADER_BYTES + payload.min(bytes_max));
        bytes.resize(HEADER_BYTES, 0);
        Self {
            bytes,
            now,
            record_count: 0,
            base_timestamp: None,
            max_timestamp: Timestamp::default(),
            producer: None,
            bytes_max,
        }
    }

    /// Sets the idempotent producer. The id and epoch saturate at their wire maxima, 2⁶³ − 1 and 2¹⁵ − 1.
    #[must_use]
    pub const fn producer(mut self, producer: Producer) -> Self {
        self.producer = Some(producer);
        self
    }

    /// Makes `now` the base timestamp of an empty builder, instead of the first record's timestamp.
    #[must_use]
    pub const fn based_on_now(mut self) -> Self {
        debug_assert!(self.is_empty(), "the records have deltas from another base");
        self.base_timestamp = Some(self.now);
        self
    }

    /// Appends a record. Fails, leaving the builder unchanged, with [`BatchError::TooManyRecords`],
    /// [`BatchError::TooLarge`], or for more than [`RECORD_HEADERS_MAX`] headers.
    pub fn push(&mut self, record: &Record) -> Result<(), BatchError> {
        if self.record_count as usize >= BATCH_RECORDS_MAX {
            return Err(BatchError::TooManyRecords(self.record_count + 1));
        }
        if record.headers.len() > RECORD_HEADERS_MAX {
            let fault = RecordFault::HeaderCount(signed(record.headers.len()));
            return Err(BatchError::Record {
                index: self.record_count,
                fault,
            });
        }
        let timestamp = record.timestamp.unwrap_or(self.now);
        let base = self.base_timestamp.unwrap_or(timestamp);
        let place = Deltas {
            // Both timestamps are at least 0, so the difference cannot overflow.
            timestamp_delta: timestamp.as_millis() - base.as_millis(),
            offset_delta: i64::from(self.record_count),
        };
        self.write(record, &place)?;
        self.base_timestamp = Some(base);
        self.max_timestamp = self.max_timestamp.max(timestamp);
        self.record_count += 1;
        Ok(())
    }

    pub const fn size(&self) -> usize {
        self.bytes.len()
    }

    pub const fn record_count(&self) -> u32 {
        self.record_count
    }

    pub const fn is_empty(&self) -> bool {
        self.record_count == 0
    }

    /// Returns the uncompressed batch with offset 0 and epoch 0, or `None` if there are no records.
    pub fn build(self) -> Option<Batch> {
        self.finish(Compression::None)
    }

    /// Like [`Self::build`], but compresses the records with `compress`. The batch stays uncompressed if that does not
    /// shrink it.
    pub fn build_with(
        mut self,
        compression: Compression,
        compress: impl FnOnce(&[u8]) -> Vec<u8>,
    ) -> Option<Batch> {
        let payload = self.bytes.get(HEADER_BYTES..).unwrap_or_default();
        if compression == Compression::None || payload.is_empty() {
            return self.build();
        }
        let compressed = compress(payload);
        if compressed.len() >= payload.len() {
            return self.build();
        }
        self.bytes.truncate(HEADER_BYTES);
        self.bytes.extend_from_slice(&compressed);
        self.bytes.shrink_to_fit();
        self.finish(compression)
    }

    fn write(&mut self, record: &Record, place: &Deltas) -> Result<(), BatchError> {
        let body = place.body_size(record);
        let size = varint::size(varint::zigzag(signed(body))) + body;
        let bytes = self.bytes.len() + size;
        if bytes > self.bytes_max {
            return Err(BatchError::TooLarge { bytes });
        }
        self.bytes.reserve(size);
        place.write(record, body, &mut self.bytes);
        debug_assert_eq!(
            self.bytes.len(),
            bytes,
            "the size of a record was computed wrongly"
        );
        Ok(())
    }

    fn finish(mut self, compression: Compression) -> Option<Batch> {
        let fields = self.fields(compression)?;
        let head = self.bytes.first_chunk_mut::<HEADER_BYTES>()?;
        fields.write(head);
        let crc = crc32c::crc32c(self.bytes.get(CRC_COVERS_FROM..)?);
        let head = self.bytes.first_chunk_mut::<HEADER_BYTES>()?;
        RawHeader { crc, ..fields }.write(head);
        let header = fields.check();
        debug_assert!(header.is_ok(), "built an invalid batch: {header:?}");
        Some(Batch::trusted(Bytes::from(self.bytes), header.ok()?))
    }

    /// Returns the header fields without the checksum, or `None` if there are no records.
    fn fields(&self, compression: Compression) -> Option<RawHeader> {
        let record_count = i32::try_from(self.record_count)
            .ok()
            .filter(|count| *count > 0)?;
        let mut fields = RawHeader {
            base_offset: 0,
            length: i32::try_from(self.bytes.len() - PREFIX_BYTES).ok()?,
            leader_epoch: 0,
            crc: 0,
            attributes: compression.code(),
            last_offset_delta: record_count - 1,
            base_timestamp: self.base_timestamp?.as_millis(),
            max_timestamp: self.max_timestamp.as_millis(),
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
            record_count,
        };
        if let Some(producer) = self.producer {
            fields.set_producer(producer);
        }
        Some(fields)
    }
}

struct Deltas {
    timestamp_delta: i64,
    offset_delta: i64,
}

impl Deltas {
    /// Returns the record's encoded size without its length field.
    fn body_size(&self, record: &Record) -> usize {
        let headers: usize = record
            .headers
            .iter()
            .map(|header| field_size(Some(&header.name)) + field_size(header.value.as_ref()))
            .sum();
        1 + signed_size(self.timestamp_delta)
            + signed_size(self.offset_delta)
            + field_size(record.key.as_ref())
            + field_size(record.value.as_ref())
            + signed_size(signed(record.headers.len()))
            + headers
    }

    fn write(&self, record: &Record, body: usize, out: &mut Vec<u8>) {
        varint::put_signed(out, signed(body));
        out.push(0);
        varint::put_signed(out, self.timestamp_delta);
        varint::put_signed(out, self.offset_delta);
        put_field(out, record.key.as_ref());
        put_field(out, record.value.as_ref());
        varint::put_signed(out, signed(record.headers.len()));
        for header in &record.headers {
            put_field(out, Some(&header.name));
            put_field(out, header.value.as_ref());
        }
    }
}

fn put_field(out: &mut Vec<u8>, field: Option<&Bytes>) {
    match field {
        None => varint::put_signed(out, -1),
        Some(bytes) => {
            varint::put_signed(out, signed(bytes.len()));
            out.extend_from_slice(bytes);
        }
    }
}

fn field_size(field: Option<&Bytes>) -> usize {
    field.map_or(1, |bytes| signed_size(signed(bytes.len())) + bytes.len())
}

const fn signed_size(value: i64) -> usize {
    varint::size(varint::zigzag(value))
}

/// Converts a slice length, which never exceeds `isize::MAX`.
const fn signed(length: usize) -> i64 {
    (length as u64).cast_signed()
}
