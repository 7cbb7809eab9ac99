//! Kafka RecordBatch v2, byte for byte, as the one batch format of Hark: the unit of append,
//! storage, replication and fetch.
//!
//! A batch is a header of 61 bytes and then its records, perhaps compressed as one piece. Neither
//! place in the log (first offset, leader epoch) lies under the checksum, so a batch that was
//! checked once is placed by overwriting them and is only copied from then on.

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

use header::{APPEND_TIME_BIT, CONTROL_BIT, CRC_COVERS_FROM, Fields, head_of, wire_epoch};

/// One whole valid batch. Having one is the proof that size, checksum and counts were checked; the
/// records themselves are checked when they are iterated over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    bytes: Bytes,
    /// What the first bytes say, decoded once.
    header: BatchHeader,
}

impl Batch {
    /// Checks `bytes`, which must be exactly one batch. Does not copy.
    ///
    /// Control batches are valid here (see [`BatchHeader::is_control`]); of clients only those that are like
    /// [Kafka's](Self::is_kafka_control) are taken.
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
        let fields = Fields::read(head_of(&bytes)?);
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

    /// The same for a batch as clients write it. Without timestamps (−1) its records have the time `now`, at which
    /// the log takes it. The marks of transactions name a producer and no sequence: they belong to no
    /// producer here.
    pub fn parse_of_client(bytes: Bytes, now: Timestamp) -> Result<Self, BatchError> {
        let stamp = |fields: &mut Fields| {
            fields.base_timestamp = now.as_millis();
            fields.max_timestamp = now.as_millis();
            fields.attributes |= APPEND_TIME_BIT;
        };
        let set_free = |fields: &mut Fields| fields.producer_id = -1;
        // Each error is repaired once; the checksum was compared before.
        match Self::parse(bytes.clone()) {
            Err(BatchError::Timestamp(-1)) => {
                Self::parse_of_client(with_checksum(rewritten(bytes, stamp)), now)
            }
            Err(BatchError::Producer {
                base_sequence: -1, ..
            }) if head_of(&bytes).is_ok_and(|head| Fields::read(head).is_control()) => {
                Self::parse_of_client(with_checksum(rewritten(bytes, set_free)), now)
            }
            parsed => parsed,
        }
    }

    /// Whether this is a control batch as Kafka writes them: each record has a key of version and type. Those of Hark
    /// ([`Gap`](crate::Gap), [`EpochStart`](crate::EpochStart)) have higher types.
    #[must_use]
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

    /// Checks the batch at the front of `bytes`, as a slice of them; its [`BatchHeader::size`] says
    /// where the rest begins.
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

    /// What was just built need not be checked.
    pub(crate) const fn trusted(bytes: Bytes, header: BatchHeader) -> Self {
        Self { bytes, header }
    }

    /// The header; costs nothing.
    #[must_use]
    pub const fn header(&self) -> BatchHeader {
        self.header
    }

    /// All the bytes.
    #[must_use]
    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The same batch at another place in the log: both fields lie outside the checksum. Copies
    /// only if the buffer is shared. The caller leaves room for the records below
    /// [`Offset::MAX`]: a base too near to it is lowered until the last record is there.
    #[must_use]
    pub fn placed_at(mut self, base: Offset, epoch: LeaderEpoch) -> Self {
        let span = self.header.last_offset.since(self.header.base_offset);
        let highest = Offset::new(Offset::MAX.get() - span).unwrap_or_default();
        self.header.base_offset = base.min(highest);
        self.header.last_offset = self.header.base_offset.saturating_add(span);
        self.header.leader_epoch = LeaderEpoch(wire_epoch(epoch).unsigned_abs());
        let (base_offset, leader_epoch) = (self.header.base_offset.to_wire(), wire_epoch(epoch));
        self.bytes = rewritten(self.bytes, |fields| {
            fields.base_offset = base_offset;
            fields.leader_epoch = leader_epoch;
        });
        self
    }

    /// The same batch with the time at which the log took it, which then is the timestamp of all
    /// its records. Needs a new checksum; copies only if the buffer is shared.
    #[must_use]
    pub fn appended_at(mut self, now: Timestamp) -> Self {
        self.header.timestamp_type = TimestampType::LogAppendTime;
        self.header.max_timestamp = now;
        let stamped = rewritten(self.bytes, |fields| {
            fields.attributes |= APPEND_TIME_BIT;
            fields.max_timestamp = now.as_millis();
        });
        self.bytes = with_checksum(stamped);
        self
    }

    /// The same batch as written by this producer. Needs a new checksum; copies only if the buffer is shared.
    #[must_use]
    pub fn produced_by(mut self, producer: Producer) -> Self {
        self.header.producer = Some(producer);
        self.bytes = with_checksum(rewritten(self.bytes, |fields| {
            fields.set_producer(producer);
        }));
        self
    }

    /// The same batch as one that says something of the log, and holds no messages.
    #[must_use]
    pub(crate) fn into_control(mut self) -> Self {
        self.header.is_control = true;
        self.bytes = with_checksum(rewritten(self.bytes, |fields| {
            fields.attributes |= CONTROL_BIT;
        }));
        self
    }

    /// The same control batch with this last offset delta.
    #[must_use]
    pub(crate) fn spanning(mut self, last_offset_delta: i32) -> Self {
        let span = u64::from(last_offset_delta.unsigned_abs());
        self.header.last_offset = self.header.base_offset.saturating_add(span);
        self.bytes = with_checksum(rewritten(self.bytes, |fields| {
            fields.last_offset_delta = last_offset_delta;
        }));
        self
    }

    /// The records section as stored (perhaps compressed).
    #[must_use]
    pub fn payload(&self) -> Bytes {
        let signature = if self.header.is_signed {
            SIGNATURE_BYTES
        } else {
            0
        };
        self.bytes.slice(HEADER_BYTES..self.bytes.len() - signature)
    }

    /// Records of an uncompressed payload (the batch's own, or what `compress` made of it), with
    /// their offsets and absolute timestamps. Zero-copy slices of `payload`.
    #[must_use]
    pub const fn records_in(&self, payload: Bytes) -> Records {
        Records::new(self.header, payload)
    }
}

fn with_checksum(bytes: Bytes) -> Bytes {
    let crc = crc32c::crc32c(bytes.get(CRC_COVERS_FROM..).unwrap_or_default());
    rewritten(bytes, |fields| fields.crc = crc)
}

/// Changes header fields in place, or in a copy if somebody else holds the buffer too.
fn rewritten(bytes: Bytes, change: impl FnOnce(&mut Fields)) -> Bytes {
    let mut bytes = bytes
        .try_into_mut()
        .unwrap_or_else(|shared| BytesMut::from(&*shared));
    if let Some(head) = bytes.first_chunk_mut::<HEADER_BYTES>() {
        let mut fields = Fields::read(head);
        change(&mut fields);
        fields.write(head);
    }
    bytes.freeze()
}
