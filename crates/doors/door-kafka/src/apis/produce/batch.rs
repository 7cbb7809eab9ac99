//! Validates the records of one partition as Kafka's broker does, and with its error codes.

use std::ops::Range;

use broker::{DeadLetterSources, TimestampRules};
use bytes::Bytes;
use compress::DecompressError;
use kafka_protocol::ResponseError::{
    CorruptMessage, InvalidRecord, InvalidTimestamp, MessageTooLarge, UnknownServerError,
    UnsupportedCompressionType,
};
use kafka_protocol::records::raw;
use listener::Budget;
use model::{Offset, Sequence, Timestamp};
use wire::batch::{HEADER_BYTES, RecordFault};
use wire::{Batch, BatchError, Compression};

use super::fixed;
use crate::append_order::{OrderingMark, ProducerPosition};
use crate::error::KafkaError;

/// The positions of two header fields. The checksum covers everything after itself.
const CRC: Range<usize> = 17..21;
const MAX_TIMESTAMP: Range<usize> = 35..43;

#[derive(Debug, Clone, Copy)]
pub(super) struct BatchRules {
    pub(super) allows_zstd: bool,
    pub(super) needs_keys: bool,
    /// The maximum number of records without a key that a rejection lists.
    pub(super) keyless_max: usize,
    pub(super) timestamps: TimestampRules,
    pub(super) now: Timestamp,
}

#[derive(Debug)]
pub(super) struct Rejection {
    pub(super) error: KafkaError,
    /// The indexes of the records that lack a key, if missing keys are the reason for the rejection.
    pub(super) keyless: Vec<i32>,
}

/// Reads the header fields that determine a batch's order, without validating the batch. Returns `None` if the header is
/// incomplete.
pub(super) fn mark(records: &[u8]) -> Option<OrderingMark> {
    let header = records.get(..HEADER_BYTES)?;
    let producer = (
        raw::batch_producer_id(header),
        raw::batch_producer_epoch(header),
    );
    let base = Sequence::from_wire(raw::batch_base_sequence(header));
    Some(match base.filter(|_| producer.0 >= 0) {
        Some(base) => {
            let count = raw::batch_record_count(header).cast_unsigned();
            let at = |sequence| ProducerPosition { producer, sequence };
            OrderingMark::Idempotent {
                start: at(base),
                end: at(base.wrapping_add(count)),
            }
        }
        None => OrderingMark::Plain {
            checksum: header.get(CRC)?.try_into().ok()?,
        },
    })
}

/// Parses exactly one batch and decodes all its records, because an undecodable one would stop readers and compaction.
pub(super) async fn check(
    records: Bytes,
    rules: BatchRules,
    budget: &Budget,
) -> Result<(Batch, DeadLetterSources), Rejection> {
    let batch = check_header(records, rules)?;
    if batch.header().compression == Compression::None {
        return check_records(batch, rules);
    }
    let checked = budget.decompress(move || check_records(batch, rules)).await;
    checked.unwrap_or_else(|error| {
        tracing::error!(%error, "a batch could not be checked");
        Err(fixed(UnknownServerError, "the batch could not be checked").into())
    })
}

pub(super) fn missing() -> Rejection {
    fixed(InvalidRecord, "each partition needs exactly one batch").into()
}

fn check_header(records: Bytes, rules: BatchRules) -> Result<Batch, Rejection> {
    let batch = match Batch::parse(records.clone()) {
        // Some clients set the base timestamp, but leave the batch's maximum timestamp unset. At this point the header
        // is known to be complete and its checksum correct, so the header can be patched.
        Err(BatchError::Timestamp(-1)) if raw::batch_base_timestamp(&records) >= 0 => {
            Batch::parse(with_max_timestamp(&records, 0))
        }
        Err(BatchError::Timestamp(-1)) => Batch::parse_of_client(records, rules.now),
        parsed => parsed,
    }?;

    let header = batch.header();
    let (code, message) = if header.is_control || header.is_signed {
        (
            InvalidRecord,
            "clients may not write control batches or signed batches",
        )
    } else if header.is_transactional && header.producer.is_none() {
        (InvalidRecord, "a transactional batch needs a producer id")
    } else if header.base_offset != Offset::ZERO {
        (InvalidRecord, "the base offset of a new batch must be 0")
    } else if header.compression == Compression::Zstd && !rules.allows_zstd {
        (
            UnsupportedCompressionType,
            "zstd needs Produce version 7 or later",
        )
    } else {
        return Ok(batch);
    };
    Err(fixed(code, message).into())
}

/// Decodes and validates every record. Also corrects the largest timestamp in the header, on which searches by time rely.
fn check_records(batch: Batch, rules: BatchRules) -> Result<(Batch, DeadLetterSources), Rejection> {
    compress::check_portable(&batch)?;
    let records = compress::records(&batch)?;
    let copies = DeadLetterSources::in_batch(&records);

    let mut newest = None;
    let mut lacks_keys = false;
    let mut keyless = Vec::new();
    for (index, record) in (0..).zip(records.without_contents()) {
        let (_, record) = record?;
        rules
            .timestamps
            .check(record.timestamp.unwrap_or(rules.now), rules.now)?;
        newest = newest.max(record.timestamp);
        if rules.needs_keys && record.key.is_none() {
            lacks_keys = true;
            keyless.extend((keyless.len() < rules.keyless_max).then_some(index));
        }
    }

    if lacks_keys {
        let error = fixed(
            InvalidRecord,
            "a compacted topic needs a key in every record",
        );
        return Err(Rejection { error, keyless });
    }

    match newest.filter(|it| *it != batch.header().max_timestamp) {
        Some(newest) => {
            let corrected = with_max_timestamp(batch.bytes(), newest.as_millis());
            Ok((Batch::parse(corrected)?, copies))
        }
        None => Ok((batch, copies)),
    }
}

fn with_max_timestamp(batch: &[u8], millis: i64) -> Bytes {
    let mut batch = batch.to_vec();
    if let Some(field) = batch.get_mut(MAX_TIMESTAMP) {
        field.copy_from_slice(&millis.to_be_bytes());
    }
    let crc = crc32c::crc32c(batch.get(CRC.end..).unwrap_or_default());
    if let Some(field) = batch.get_mut(CRC) {
        field.copy_from_slice(&crc.to_be_bytes());
    }
    batch.into()
}

impl From<KafkaError> for Rejection {
    fn from(error: KafkaError) -> Self {
        let keyless = Vec::new();
        Self { error, keyless }
    }
}

impl From<BatchError> for Rejection {
    fn from(error: BatchError) -> Self {
        use BatchError::*;
        let code = match error {
            TrailingBytes(_) => return missing(),
            Crc { .. } | BadLength(_) | BadMagic(3..) => CorruptMessage,
            // After `MESSAGE_TOO_LARGE`, producers split the batch and retry.
            TooLarge { .. } | TooManyRecords(_) => MessageTooLarge,
            Timestamp(_)
            | TimestampOutOfBounds(_)
            | Record {
                fault: RecordFault::Timestamp,
                ..
            } => InvalidTimestamp,
            _ => InvalidRecord,
        };
        KafkaError::new(code, error).into()
    }
}

impl From<DecompressError> for Rejection {
    fn from(error: DecompressError) -> Self {
        let code = match error {
            DecompressError::TooLarge { .. } => MessageTooLarge,
            DecompressError::Corrupt { .. } => InvalidRecord,
        };
        KafkaError::new(code, error).into()
    }
}

#[cfg(test)]
mod tests {
    use model::Record;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use wire::BatchBuilder;

    use super::*;

    proptest! {
        /// The checksum is repaired, so that the changes reach the checks behind it.
        #[test]
        fn a_mutated_batch_is_refused_or_consistent(
            changes in vec((any::<prop::sample::Index>(), prop_oneof![Just(255), any::<u8>()]), 0..4),
            max_timestamp in -2..20_i64,
            cut in prop_oneof![4 => Just(0), 1 => 0..80_usize],
        ) {
            let now = Timestamp::from_millis(9).unwrap();
            let mut builder = BatchBuilder::new(now);
            (0..3).for_each(|_| builder.push(&Record::default()).unwrap());
            let mut bytes = builder.build().unwrap().bytes().to_vec();
            for (at, byte) in changes {
                *at.get_mut(&mut bytes) = byte;
            }
            bytes.truncate(bytes.len() - cut);
            let bytes = with_max_timestamp(&bytes, max_timestamp);
            prop_assert_eq!(mark(&bytes).is_some(), bytes.len() >= HEADER_BYTES);
            let rules = BatchRules { allows_zstd: true, needs_keys: false, keyless_max: 0, timestamps: TimestampRules::default(), now };
            if let Ok((batch, _)) = check_header(bytes, rules).and_then(|it| check_records(it, rules)) {
                let records = compress::records(&batch).unwrap();
                let newest = records.filter_map(|it| it.unwrap().1.timestamp).max();
                prop_assert_eq!(newest, Some(batch.header().max_timestamp));
            }
        }
    }
}
