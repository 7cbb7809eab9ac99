//! Errors from parsing and building batches.

use model::limits::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX, RECORD_HEADERS_MAX};
use thiserror::Error;

use crate::reader::ReadFault;

/// An invalid batch. `Truncated` and `Crc` can result from a faulty transfer or disk, so resending may help. All other
/// variants are the producer's fault.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BatchError {
    #[error("the batch needs {needed} bytes, there are {found}")]
    Truncated { needed: usize, found: usize },
    #[error("{0} bytes follow the batch")]
    TrailingBytes(usize),
    /// The length field is negative or smaller than a header.
    #[error("a batch cannot have the length {0}")]
    BadLength(i32),
    /// Kafka used formats 0 and 1 before version 0.11.
    #[error("batch format {0} is not supported, only 2 is")]
    BadMagic(u8),
    #[error("the batch says its checksum is {stored:08x}, its bytes have {computed:08x}")]
    Crc { stored: u32, computed: u32 },
    #[error("the batch has {bytes} bytes, at most {max} are allowed", max = BATCH_BYTES_MAX)]
    TooLarge { bytes: usize },
    #[error("the batch has {0} records, at most {max} are allowed", max = BATCH_RECORDS_MAX)]
    TooManyRecords(u32),
    #[error("the batch has unknown attributes: {0:016b}")]
    Attributes(u16),
    #[error("compression codec {0} is unknown")]
    Codec(u8),
    /// No records, or a count that does not agree with the offsets.
    #[error("the batch says {records} records, and {last_offset_delta} as its last offset delta")]
    Count {
        records: i32,
        last_offset_delta: i32,
    },
    #[error("the batch cannot start at offset {0}")]
    Offset(i64),
    #[error("the batch has the timestamp {0}, before 1970")]
    Timestamp(i64),
    #[error(
        "the timestamp {0} is further from the node's time than the topic's message.timestamp settings allow"
    )]
    TimestampOutOfBounds(i64),
    /// The producer id is below −1, or it is set and the epoch or sequence is negative.
    #[error("producer {id} cannot have epoch {epoch} and sequence {base_sequence}")]
    Producer {
        id: i64,
        epoch: i16,
        base_sequence: i32,
    },
    #[error("record {index} of the batch {fault}")]
    Record {
        /// The record's zero-based index in the batch.
        index: u32,
        fault: RecordFault,
    },
    #[error("{0} bytes follow the last record of the batch")]
    BytesAfterRecords(usize),
}

/// A defect in one record. Each message continues the phrase "record 3 of the batch".
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum RecordFault {
    #[error("is cut off")]
    Truncated,
    #[error("holds an integer that is too wide")]
    Varint,
    /// A length is negative or exceeds the remaining bytes.
    #[error("holds a length that does not fit")]
    Length,
    #[error("holds more bytes than its fields")]
    TrailingBytes,
    /// Offset deltas must be consecutive.
    #[error("is not at its place: its offset delta is {0}")]
    OffsetDelta(i32),
    #[error("has a timestamp out of range")]
    Timestamp,
    /// The count is negative, too large for the remaining bytes, or above [`RECORD_HEADERS_MAX`].
    #[error("has {0} headers, at most {max} are allowed", max = RECORD_HEADERS_MAX)]
    HeaderCount(i64),
}

impl From<ReadFault> for RecordFault {
    fn from(fault: ReadFault) -> Self {
        match fault {
            ReadFault::Short => Self::Truncated,
            ReadFault::Varint => Self::Varint,
            ReadFault::Length => Self::Length,
        }
    }
}
