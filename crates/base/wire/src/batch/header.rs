//! The 61-byte batch header.

use bytes::{Buf, BufMut};
use model::limits::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX};
use model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::{BatchError, Compression};

pub const HEADER_BYTES: usize = 61;
/// The size of the offset and length fields, which the length does not include.
pub(super) const PREFIX_BYTES: usize = 12;
/// The position of the first byte that the checksum covers.
pub(super) const CRC_COVERS_FROM: usize = 21;

const MAGIC_AT: usize = 16;
const MAGIC: u8 = 2;

const CODEC_BITS: u16 = 0b0000_0111;
pub(super) const APPEND_TIME_BIT: u16 = 0b0000_1000;
pub(super) const TRANSACTIONAL_BIT: u16 = 0b0001_0000;
pub(super) const CONTROL_BIT: u16 = 0b0010_0000;
/// The attribute bit of a signed batch, which is Hark's extension to Kafka's format. Clients never see signed batches.
pub(super) const SIGNED_BIT: u16 = 0b1000_0000_0000_0000;
const KNOWN_BITS: u16 = CODEC_BITS | APPEND_TIME_BIT | TRANSACTIONAL_BIT | CONTROL_BIT | SIGNED_BIT;
pub const SIGNATURE_BYTES: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchHeader {
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// The leader epoch in which the batch was appended. Clients write −1, which is read as 0.
    pub leader_epoch: LeaderEpoch,
    pub compression: Compression,
    pub timestamp_type: TimestampType,
    pub is_transactional: bool,
    /// True if the batch holds control records, such as transaction markers. Readers skip these.
    pub is_control: bool,
    /// True if a [signature](super::Batch::signature) follows the records. Never accepted from a client.
    pub is_signed: bool,
    /// Records in the batch, at least 1.
    pub record_count: u32,
    /// The base of the records' timestamp deltas, usually the first record's timestamp.
    pub base_timestamp: Timestamp,
    /// The largest record timestamp according to the producer, or the append time with
    /// [`TimestampType::LogAppendTime`].
    pub max_timestamp: Timestamp,
    pub producer: Option<Producer>,
    /// Bytes of the whole batch, header included.
    pub size: usize,
}

/// The meaning of a batch's timestamps, stored in attribute bit 3.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum TimestampType {
    /// Each record has the time its publisher gave it.
    #[default]
    CreateTime,
    /// All records have the time at which the batch was appended.
    LogAppendTime,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Producer {
    /// At most 2⁶³ − 1 on the wire.
    pub id: ProducerId,
    /// At most 2¹⁵ − 1 on the wire.
    pub epoch: ProducerEpoch,
    pub base_sequence: Sequence,
}

impl BatchHeader {
    /// Decodes and validates the header at the start of `bytes`, for scanning a file. Unlike [`super::Batch::parse`],
    /// it checks neither the checksum nor that the records are present.
    pub fn decode(bytes: &[u8]) -> Result<Self, BatchError> {
        size_of_first(bytes)?;
        RawHeader::read(head_of(bytes)?).check()
    }

    /// Returns the offset after the last record.
    pub const fn next_offset(&self) -> Offset {
        self.last_offset.saturating_add(1)
    }

    /// Returns the producer of a batch whose records belong to a transaction.
    #[inline]
    pub const fn transactional_producer(&self) -> Option<Producer> {
        if self.is_transactional && !self.is_control {
            self.producer
        } else {
            None
        }
    }
}

/// Returns the size of the first batch in `bytes`, from [`HEADER_BYTES`] to [`BATCH_BYTES_MAX`]. Only the first 17
/// bytes need to be present.
pub fn size_of_first(bytes: &[u8]) -> Result<usize, BatchError> {
    let short = BatchError::Truncated {
        needed: HEADER_BYTES,
        found: bytes.len(),
    };
    let Some(mut front) = bytes
        .first_chunk::<{ MAGIC_AT + 1 }>()
        .map(<[u8; _]>::as_slice)
    else {
        return Err(short);
    };

    // The base offset (8 bytes) precedes the length, and the leader epoch (4 bytes) precedes the magic byte.
    front.advance(8);
    let length = front.get_i32();
    front.advance(4);
    match front.get_u8() {
        MAGIC => {}
        other => return Err(BatchError::BadMagic(other)),
    }

    let size = usize::try_from(length).map_err(|_| BatchError::BadLength(length))? + PREFIX_BYTES;
    if size < HEADER_BYTES {
        return Err(BatchError::BadLength(length));
    }
    if size > BATCH_BYTES_MAX {
        return Err(BatchError::TooLarge { bytes: size });
    }
    Ok(size)
}

pub(super) fn head_of(bytes: &[u8]) -> Result<&[u8; HEADER_BYTES], BatchError> {
    let found = bytes.len();
    bytes.first_chunk().ok_or(BatchError::Truncated {
        needed: HEADER_BYTES,
        found,
    })
}

/// The raw header fields. All integers are big-endian:
///
/// | bytes | field | |
/// |---|---|---|
/// | 0..8 | `base_offset` | i64; outside the checksum |
/// | 8..12 | `length` | i32; bytes after this field; outside the checksum |
/// | 12..16 | `leader_epoch` | i32, −1 unknown; outside the checksum |
/// | 16 | magic | 2 |
/// | 17..21 | `crc` | u32; CRC-32C of bytes 21 to the end |
/// | 21..23 | `attributes` | bits 0–2 codec, 3 timestamp type, 4 transactional, 5 control; 15 signed; Kafka's bit 6 (a compacted batch whose base timestamp is a delete horizon) and all others are refused |
/// | 23..27 | `last_offset_delta` | i32; last offset less `base_offset`; `record_count` − 1, or more in a [gap](crate::CompactedRange) |
/// | 27..35 | `base_timestamp` | i64; milliseconds since 1970 |
/// | 35..43 | `max_timestamp` | i64 |
/// | 43..51 | `producer_id` | i64, −1 none |
/// | 51..53 | `producer_epoch` | i16, −1 none |
/// | 53..57 | `base_sequence` | i32, −1 none |
/// | 57..61 | `record_count` | i32 |
#[derive(Debug, Clone, Copy)]
pub(super) struct RawHeader {
    pub(super) base_offset: i64,
    pub(super) length: i32,
    pub(super) leader_epoch: i32,
    pub(super) crc: u32,
    pub(super) attributes: u16,
    pub(super) last_offset_delta: i32,
    pub(super) base_timestamp: i64,
    pub(super) max_timestamp: i64,
    pub(super) producer_id: i64,
    pub(super) producer_epoch: i16,
    pub(super) base_sequence: i32,
    pub(super) record_count: i32,
}

impl RawHeader {
    /// Reads the fields without validating them. Skips the magic byte, which [`size_of_first`] has checked.
    pub(super) fn read(head: &[u8; HEADER_BYTES]) -> Self {
        let mut head = head.as_slice();
        Self {
            base_offset: head.get_i64(),
            length: head.get_i32(),
            leader_epoch: head.get_i32(),
            crc: {
                head.advance(1);
                head.get_u32()
            },
            attributes: head.get_u16(),
            last_offset_delta: head.get_i32(),
            base_timestamp: head.get_i64(),
            max_timestamp: head.get_i64(),
            producer_id: head.get_i64(),
            producer_epoch: head.get_i16(),
            base_sequence: head.get_i32(),
            record_count: head.get_i32(),
        }
    }

    pub(super) fn write(&self, head: &mut [u8; HEADER_BYTES]) {
        let mut head = head.as_mut_slice();
        head.put_i64(self.base_offset);
        head.put_i32(self.length);
        head.put_i32(self.leader_epoch);
        head.put_u8(MAGIC);
        head.put_u32(self.crc);
        head.put_u16(self.attributes);
        head.put_i32(self.last_offset_delta);
        head.put_i64(self.base_timestamp);
        head.put_i64(self.max_timestamp);
        head.put_i64(self.producer_id);
        head.put_i16(self.producer_epoch);
        head.put_i32(self.base_sequence);
        head.put_i32(self.record_count);
    }

    /// Validates the fields and converts them to a header. The caller has checked the length.
    pub(super) fn check(&self) -> Result<BatchHeader, BatchError> {
        let compression = self.checked_compression()?;
        let size = usize::try_from(self.length).unwrap_or(0) + PREFIX_BYTES;
        if self.has(SIGNED_BIT) && size < HEADER_BYTES + SIGNATURE_BYTES {
            return Err(BatchError::BadLength(self.length));
        }

        let record_count = self.checked_count()?;
        let bad_offset = BatchError::Offset(self.base_offset);
        let Some(base_offset) = Offset::from_wire(self.base_offset) else {
            return Err(bad_offset);
        };
        // `checked_count` has ensured that the delta is not negative.
        let last_offset = base_offset
            .checked_add(u64::from(self.last_offset_delta.unsigned_abs()))
            .ok_or(bad_offset)?;

        Ok(BatchHeader {
            base_offset,
            last_offset,
            leader_epoch: LeaderEpoch(u32::try_from(self.leader_epoch).unwrap_or(0)),
            compression,
            timestamp_type: if self.has(APPEND_TIME_BIT) {
                TimestampType::LogAppendTime
            } else {
                TimestampType::CreateTime
            },
            is_transactional: self.has(TRANSACTIONAL_BIT),
            is_control: self.has(CONTROL_BIT),
            is_signed: self.has(SIGNED_BIT),
            record_count,
            base_timestamp: checked_timestamp(self.base_timestamp)?,
            max_timestamp: checked_timestamp(self.max_timestamp)?,
            producer: self.checked_producer()?,
            size,
        })
    }

    pub(super) const fn is_control(&self) -> bool {
        self.has(CONTROL_BIT)
    }

    const fn has(&self, bit: u16) -> bool {
        self.attributes & bit != 0
    }

    const fn checked_compression(&self) -> Result<Compression, BatchError> {
        if self.has(!KNOWN_BITS) {
            return Err(BatchError::Attributes(self.attributes));
        }
        Compression::from_code((self.attributes & CODEC_BITS) as u8)
    }

    fn checked_count(&self) -> Result<u32, BatchError> {
        let Self {
            record_count: records,
            last_offset_delta,
            ..
        } = *self;
        let may_span = self.has(CONTROL_BIT) && last_offset_delta >= records.saturating_sub(1);
        match u32::try_from(records) {
            Ok(count) if count > 0 && (last_offset_delta == records - 1 || may_span) => {
                if count as usize > BATCH_RECORDS_MAX {
                    Err(BatchError::TooManyRecords(count))
                } else {
                    Ok(count)
                }
            }
            _ => Err(BatchError::Count {
                records,
                last_offset_delta,
            }),
        }
    }

    pub(super) fn set_producer(&mut self, producer: Producer) {
        self.producer_id = i64::try_from(producer.id.0).unwrap_or(i64::MAX);
        self.producer_epoch = i16::try_from(producer.epoch.0).unwrap_or(i16::MAX);
        self.base_sequence = producer.base_sequence.to_wire();
    }

    /// Ignores the epoch and sequence if there is no producer id, as Kafka does. Clients write various values there.
    fn checked_producer(&self) -> Result<Option<Producer>, BatchError> {
        let Self {
            producer_id,
            producer_epoch,
            base_sequence,
            ..
        } = *self;
        if producer_id == -1 {
            return Ok(None);
        }
        let producer = || {
            Some(Producer {
                id: ProducerId(u64::try_from(producer_id).ok()?),
                epoch: ProducerEpoch(u16::try_from(producer_epoch).ok()?),
                base_sequence: Sequence::from_wire(base_sequence)?,
            })
        };
        let id = producer_id;
        let epoch = producer_epoch;
        producer().map(Some).ok_or(BatchError::Producer {
            id,
            epoch,
            base_sequence,
        })
    }
}

pub(super) fn wire_epoch(epoch: LeaderEpoch) -> i32 {
    i32::try_from(epoch.0).unwrap_or(i32::MAX)
}

fn checked_timestamp(millis: i64) -> Result<Timestamp, BatchError> {
    Timestamp::from_millis(millis).ok_or(BatchError::Timestamp(millis))
}
