//! Fuzzes the parsers for batches from clients and from nodes, with the raw input and with a corrected checksum.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use model::Timestamp;
use wire::batch::size_of_first;
use wire::{Batch, BatchHeader, CompactedRange, EpochStart};

fuzz_target!(|input: &[u8]| {
    parse(Bytes::copy_from_slice(input));
    if let Some(fixed) = with_checksum(input) {
        parse(fixed);
    }
});

fn parse(bytes: Bytes) {
    let size = size_of_first(&bytes);
    let decoded = BatchHeader::decode(&bytes);
    let first = Batch::parse_first(&bytes);
    if let Ok(batch) = Batch::parse_of_client(bytes.clone(), Timestamp::default()) {
        let _ = broker::check_records(&batch);
        reread(&batch);
    }
    if let Ok(batch) = Batch::parse(bytes) {
        assert_eq!(size, Ok(batch.bytes().len()));
        assert_eq!(decoded, Ok(batch.header()));
        assert_eq!(first.as_ref(), Ok(&batch));
        let _ = EpochStart::read(&batch);
        if let Some(gap) = CompactedRange::read(&batch) {
            assert!(gap.offsets.start <= gap.offsets.end);
            reread(&CompactedRange::rest(
                batch.clone(),
                gap.offsets.start.saturating_add(1),
            ));
        }
        assert_eq!(batch.signature().is_some(), batch.header().is_signed);
        reread(&batch.clone().without_signature());
        if let Ok(records) = compress::records(&batch) {
            records.for_each(drop);
        }
    }
}

/// Checks that a derived batch parses again.
fn reread(batch: &Batch) {
    assert_eq!(Batch::parse(batch.bytes().clone()).as_ref(), Ok(batch));
}

/// Returns the input with a valid length, format and checksum, or `None` if it is too short.
fn with_checksum(input: &[u8]) -> Option<Bytes> {
    let length = i32::try_from(input.len().checked_sub(12)?).ok()?;
    let mut bytes = input.to_vec();
    bytes.get_mut(8..12)?.copy_from_slice(&length.to_be_bytes());
    *bytes.get_mut(16)? = 2;
    match Batch::parse(Bytes::from(bytes.clone())) {
        Err(wire::BatchError::Crc { computed, .. }) => {
            bytes
                .get_mut(17..21)?
                .copy_from_slice(&computed.to_be_bytes());
            Some(bytes.into())
        }
        _ => None,
    }
}
