//! Marks the batches that are deduplicated by message id.
//!
//! A marked batch has one uncompressed record, or those of one conditional publish, which share the id of the first. It
//! has no producer id, and the bytes `ID` in the producer epoch field. Kafka ignores that field in a batch without a
//! producer id. The marker distinguishes these batches from raw batches that merely carry the id header, and lets a
//! replica skip all other batches without parsing a record. The base timestamp is the time at which a node accepted the
//! message.

use std::ops::Range;

use broker_api::{has_foreign_id, id_of, is_id, is_trace_context};
use bytes::BytesMut;
use crc32c::{crc32c, crc32c_append};
use model::{Header, Record, Timestamp};
use ring::digest::{SHA256, digest};
use wire::{Batch, BatchError, BatchHeader};

/// Byte ranges in the [batch header](wire::BatchHeader). The checksum covers all bytes that follow the checksum field.
const CHECKSUM: Range<usize> = 17..21;
const PRODUCER_EPOCH: Range<usize> = 51..53;

const MARKER: [u8; 2] = *b"ID";
const NO_EPOCH: [u8; 2] = (-1_i16).to_be_bytes();
/// The headers that a node sets again on each attempt to store an MQTT message, such as a will. Their values differ
/// between attempts.
const MQTT_ATTEMPT_HEADERS: [&[u8]; 2] = [b"mqtt-copy", b"mqtt-expires"];

/// A hash of a message: 96 bits of its id's SHA-256, then a 32-bit checksum of its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint(u128);

const CONTENT_BITS: u128 = u32::MAX as u128;

impl Fingerprint {
    /// Returns `None` unless the batch is marked.
    pub fn of(batch: &Batch) -> Option<Self> {
        if !is_marked(batch) {
            return None;
        }
        let (_, record) = batch.records_in(batch.payload()).next()?.ok()?;
        Self::of_record(&record)
    }

    /// Returns `None` unless the record has an id.
    pub fn of_record(record: &Record) -> Option<Self> {
        let hash = digest(&SHA256, id_of(record)?);
        let id = u128::from_be_bytes(*hash.as_ref().first_chunk()?);
        Some(Self(id & !CONTENT_BITS | u128::from(content_of(record))))
    }

    pub const fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(u128::from_be_bytes(bytes))
    }

    /// Returns the range that contains the fingerprints of all messages with the same id as this one.
    pub(super) const fn same_id(self) -> std::ops::RangeInclusive<Self> {
        Self(self.0 & !CONTENT_BITS)..=Self(self.0 | CONTENT_BITS)
    }
}

pub fn is_marked(batch: &Batch) -> bool {
    batch.bytes().get(PRODUCER_EPOCH) == Some(MARKER.as_slice())
        && batch.header().producer.is_none()
}

/// Returns the time at which a node accepted a marked batch. In batches written by release 0.4.0 or earlier, this is
/// the record's timestamp.
pub const fn accepted_at(header: &BatchHeader) -> Timestamp {
    header.base_timestamp
}

/// Marks a batch whose first record has an id.
pub fn mark(batch: &Batch) -> Result<Batch, BatchError> {
    with_epoch(batch, MARKER)
}

/// Removes the marker from a client's batch. A client's batch can have one if it is a copy of a batch that the client
/// has fetched.
pub fn unmark(batch: Batch) -> Result<Batch, BatchError> {
    if is_marked(&batch) {
        with_epoch(&batch, NO_EPOCH)
    } else {
        Ok(batch)
    }
}

fn with_epoch(batch: &Batch, epoch: [u8; 2]) -> Result<Batch, BatchError> {
    let write = |bytes: &mut BytesMut, at: Range<usize>, value: &[u8]| {
        if let Some(field) = bytes.get_mut(at) {
            field.copy_from_slice(value);
        }
    };
    let mut bytes = BytesMut::from(batch.bytes().as_ref());
    write(&mut bytes, PRODUCER_EPOCH, &epoch);
    let checksum = crc32c(bytes.get(CHECKSUM.end..).unwrap_or_default());
    write(&mut bytes, CHECKSUM, &checksum.to_be_bytes());
    Batch::parse(bytes.freeze())
}

/// Returns the content checksum: the sum of the checksums of key, value and headers. It ignores what may differ in a
/// retry: the timestamp, the trace context and the order of the headers.
pub fn content_of(record: &Record) -> u32 {
    if has_foreign_id(record) {
        return 0;
    }
    let pair = |first: Option<&[u8]>, second: Option<&[u8]>| {
        [first, second].into_iter().fold(0, |sum, field| {
            let size = field.map_or(u64::MAX, |bytes| bytes.len() as u64);
            crc32c_append(
                crc32c_append(sum, &size.to_be_bytes()),
                field.unwrap_or_default(),
            )
        })
    };
    let is_content = |it: &&Header| {
        !is_id(it) && !is_trace_context(it) && !MQTT_ATTEMPT_HEADERS.contains(&&*it.name)
    };
    let headers = record.headers.iter().filter(is_content);
    let headers = headers.map(|it| pair(Some(&it.name), it.value.as_deref()));
    let message = pair(record.key.as_deref(), record.value.as_deref());
    // Rotate the checksum of key and value, so that it differs from the checksum of a header with the same bytes.
    headers.fold(message.rotate_left(1), u32::wrapping_add)
}
