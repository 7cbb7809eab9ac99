//! Kafka's RecordBatch v2, byte for byte: Hark's unit of append, storage, replication and fetch.
//!
//! A batch is a 61-byte header followed by its records, which may be compressed as a whole. The checksum covers neither
//! the base offset nor the leader epoch. So a batch is validated once, gets these two fields overwritten on append, and
//! is only copied afterwards.

mod build;
mod compression;
mod error;
mod header;
mod records;
mod signature;

use bytes::{Bytes, BytesMut};
use model::{LeaderEpoch, Offset, Record, Timestamp};

pub use build::BatchBuilder;
pub use compression::Compression;
pub use error::{BatchError, RecordFault};
pub use header::{
    BatchHeader, HEADER_BYTES, Producer, SIGNATURE_BYTES, TimestampType, size_of_first,
};
pub use records::Records;
pub use signature::Signature;

use header::{
    APPEND_TIME_BIT, CONTROL_BIT, CRC_COVERS_FROM, RawHeader, TRANSACTIONAL_BIT, head_of,
    wire_epoch,
};

/// A complete batch whose size, checksum and counts have been validated. The records are validated during iteration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    bytes: Bytes,
    header: BatchHeader,
}

impl Batch {
    /// Validates `bytes`, which must be exactly one batch. Does not copy.
    ///
    /// This function accepts all control batches (see [`BatchHeader::is_control`]). For a batch from a client, the
    /// caller must reject any that is not one of [Kafka's control batches](Self::is_kafka_control).
    pub fn parse(bytes: Bytes) -> Result<Self, BatchError> {
        let size = size_of_first(&bytes)?;
        if bytes.len() > size {
            return Err(BatchError::TrailingBytes(bytes.len() - size));
        }
        let Some(covered) = bytes.get(CRC_COVERS_FROM..size) else {
            return Err(BatchError::Truncated {
                needed: size,
                found: bytes.len(),
            });
        };
        let fields = RawHeader::read(head_of(&bytes)?);
        let computed = crc32c::crc32c(covered);
        if computed != fields.crc {
            return Err(BatchError::Crc {
                stored: fields.crc,
                computed,
            });
        }
        let header = fields.check()?;
        Ok(Self { bytes, header })
    }

    /// Like [`Self::parse`], but normalizes a client's batch. Missing timestamps (−1) become the log append time `now`.
    /// A transaction marker, which has a producer id but no sequence, loses its producer id.
    pub fn parse_of_client(bytes: Bytes, now: Timestamp) -> Result<Self, BatchError> {
        let stamp = |fields: &mut RawHeader| {
            fields.base_timestamp = now.as_millis();
            fields.max_timestamp = now.as_millis();
            fields.attributes |= APPEND_TIME_BIT;
        };
        let set_free = |fields: &mut RawHeader| fields.producer_id = -1;
        // The recursion ends because each repair removes the error that triggered it. `parse` verifies the checksum
        // first, so recomputing the checksum after a repair hides no corruption.
        match Self::parse(bytes.clone()) {
            Err(BatchError::Timestamp(-1)) => {
                Self::parse_of_client(with_checksum(rewritten(bytes, stamp)), now)
            }
            Err(BatchError::Producer {
                base_sequence: -1, ..
            }) if head_of(&bytes).is_ok_and(|head| RawHeader::read(head).is_control()) => {
                Self::parse_of_client(with_checksum(rewritten(bytes, set_free)), now)
            }
            parsed => parsed,
        }
    }

    /// Returns true for a Kafka control batch, whose record keys hold a version and a type below 100.
    ///
    /// Hark's control batches, such as [`CompactedRange`](crate::CompactedRange) and [`EpochStart`](crate::EpochStart),
    /// have higher types.
    pub fn is_kafka_control(&self) -> bool {
        let header = self.header;
        let span = header.last_offset.since(header.base_offset) + 1;
        let is_mark =
            |record: &Record| matches!(record.key.as_deref(), Some([_, _, 0, 0..100, ..]));
        header.is_control
            && header.compression == Compression::None
            && span == u64::from(header.record_count)
            && self
                .records_in(self.payload())
                .all(|item| item.is_ok_and(|(_, record)| is_mark(&record)))
    }

    /// Validates the first batch in `bytes` without copying. The next batch starts at [`BatchHeader::size`].
    pub fn parse_first(bytes: &Bytes) -> Result<Self, BatchError> {
        let needed = size_of_first(bytes)?;
        if needed > bytes.len() {
            return Err(BatchError::Truncated {
                needed,
                found: bytes.len(),
            });
        }
        Self::parse(bytes.slice(..needed))
    }

    /// Wraps a batch from the builder without validating it.
    pub(crate) const fn trusted(bytes: Bytes, header: BatchHeader) -> Self {
        Self { bytes, header }
    }

    pub const fn header(&self) -> BatchHeader {
        self.header
    }

    /// Returns the offset after the last record.
    pub const fn next_offset(&self) -> Offset {
        self.header.next_offset()
    }

    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Sets the base offset and leader epoch, which the checksum does not cover. Copies only if the buffer is shared.
    /// The base is lowered if the last record would exceed [`Offset::MAX`]; callers must avoid that.
    #[must_use]
    pub fn placed_at(mut self, base: Offset, epoch: LeaderEpoch) -> Self {
        let span = self.header.last_offset.since(self.header.base_offset);
        let highest = Offset::new(Offset::MAX.get() - span).unwrap_or_default();
        self.header.base_offset = base.min(highest);
        self.header.last_offset = self.header.base_offset.saturating_add(span);
        self.header.leader_epoch = LeaderEpoch(wire_epoch(epoch).unsigned_abs());
        let base_offset = self.header.base_offset.to_wire();
        let leader_epoch = wire_epoch(epoch);
        self.bytes = rewritten(self.bytes, |fields| {
            fields.base_offset = base_offset;
            fields.leader_epoch = leader_epoch;
        });
        self
    }

    /// Sets the producer. Recomputes the checksum, and copies only if the buffer is shared.
    #[must_use]
    pub fn produced_by(mut self, producer: Producer) -> Self {
        self.header.producer = Some(producer);
        self.bytes = with_checksum(rewritten(self.bytes, |fields| {
            fields.set_producer(producer);
        }));
        self
    }

    /// Makes the batch part of its producer's transaction.
    #[must_use]
    pub fn in_transaction(mut self) -> Self {
        self.header.is_transactional = true;
        self.bytes = with_checksum(rewritten(self.bytes, |fields| {
            fields.attributes |= TRANSACTIONAL_BIT;
        }));
        self
    }

    /// Replaces the timestamps of all records with the log append time `now`.
    #[must_use]
    pub fn appended_at(mut self, now: Timestamp) -> Self {
        self.header.timestamp_type = TimestampType::LogAppendTime;
        self.header.max_timestamp = now;
        self.bytes = with_checksum(rewritten(self.bytes, |fields| {
            fields.attributes |= APPEND_TIME_BIT;
            fields.max_timestamp = now.as_millis();
        }));
        self
    }

    /// Clears the producer fields and the transactional flag, so that no later batch is deduplicated against this one.
    ///
    /// This also clears the marker that a batch with a message id carries in its producer epoch field.
    #[must_use]
    pub fn without_producer(mut self) -> Self {
        let producer = |it: RawHeader| (it.producer_id, it.producer_epoch, it.base_sequence);
        if head_of(&self.bytes).is_ok_and(|head| producer(RawHeader::read(head)) != (-1, -1, -1)) {
            self.header.producer = None;
            self.header.is_transactional = false;
            self.bytes = with_checksum(rewritten(self.bytes, |fields| {
                fields.attributes &= !TRANSACTIONAL_BIT;
                fields.producer_id = -1;
                fields.producer_epoch = -1;
                fields.base_sequence = -1;
            }));
        }
        self
    }

    #[must_use]
    pub(crate) fn into_control(mut self) -> Self {
        self.header.is_control = true;
        self.bytes = with_checksum(rewritten(self.bytes, |fields| {
            fields.attributes |= CONTROL_BIT;
        }));
        self
    }

    #[must_use]
    pub(crate) fn spanning(mut self, last_offset_delta: i32) -> Self {
        let span = u64::from(last_offset_delta.unsigned_abs());
        self.header.last_offset = self.header.base_offset.saturating_add(span);
        self.bytes = with_checksum(rewritten(self.bytes, |fields| {
            fields.last_offset_delta = last_offset_delta;
        }));
        self
    }

    /// Returns the records section as stored, which may be compressed.
    pub fn payload(&self) -> Bytes {
        let signature = if self.header.is_signed {
            SIGNATURE_BYTES
        } else {
            0
        };
        self.bytes.slice(HEADER_BYTES..self.bytes.len() - signature)
    }

    /// Iterates over `payload`, which is this batch's payload after decompression. Yields offsets and zero-copy records
    /// with absolute timestamps.
    pub const fn records_in(&self, payload: Bytes) -> Records {
        Records::new(self.header, payload)
    }
}

fn with_checksum(bytes: Bytes) -> Bytes {
    let crc = crc32c::crc32c(bytes.get(CRC_COVERS_FROM..).unwrap_or_default());
    rewritten(bytes, |fields| fields.crc = crc)
}

/// Changes header fields in place, or in a copy if the buffer is shared.
fn rewritten(bytes: Bytes, change: impl FnOnce(&mut RawHeader)) -> Bytes {
    let mut bytes = bytes
        .try_into_mut()
        .unwrap_or_else(|shared| BytesMut::from(&*shared));
    if let Some(head) = bytes.first_chunk_mut::<HEADER_BYTES>() {
        let mut fields = RawHeader::read(head);
        change(&mut fields);
        fields.write(head);
    }
    bytes.freeze()
}
