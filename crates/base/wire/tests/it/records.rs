//! The records inside a batch, well formed and not.

use bytes::Bytes;
use model::{Offset, Record};
use wire::BatchError;
use wire::batch::RecordFault::{
    self, HeaderCount, Length, OffsetDelta, Timestamp, TrailingBytes, Truncated, Varint,
};

use crate::sample::{around, at, small_batch};

/// Zigzag-encodes a value from −64 to 63 in one byte.
fn z(value: i8) -> u8 {
    ((value << 1) ^ (value >> 7)).cast_unsigned()
}

fn sized(body: &[u8]) -> Vec<u8> {
    let mut record = vec![z(i8::try_from(body.len()).unwrap())];
    record.extend_from_slice(body);
    record
}

/// Encodes a record with timestamp delta 0 and no key, value or headers.
fn empty_record(offset_delta: i8) -> Vec<u8> {
    sized(&[0, 0, z(offset_delta), z(-1), z(-1), 0])
}

/// Reads a batch with this payload that states `count` records.
fn read(payload: &[u8], count: i32) -> Vec<Result<(Offset, Record), BatchError>> {
    let batch = around(payload, count);
    batch.records_in(batch.payload()).collect()
}

fn fault(index: u32, fault: RecordFault) -> Result<(Offset, Record), BatchError> {
    Err(BatchError::Record { index, fault })
}

#[test]
fn keys_and_values_are_slices_of_the_payload() {
    let batch = small_batch();
    let payload = batch.payload();
    let range = payload.as_ptr_range();
    let (offset, record) = batch.records_in(payload).next().unwrap().unwrap();
    assert_eq!(offset, Offset::ZERO);
    assert_eq!(record.timestamp, Some(at(1000)));
    assert!(range.contains(&record.key.unwrap().as_ptr()));
    assert!(range.contains(&record.value.unwrap().as_ptr()));
}

#[test]
fn null_and_empty_fields_are_distinct() {
    let payload = sized(&[0, 0, 0, z(0), z(-1), z(1), z(0), z(-1)]);
    let (_, record) = read(&payload, 1).remove(0).unwrap();
    assert_eq!((record.key, record.value), (Some(Bytes::new()), None));
    assert_eq!(record.headers[0].name, Bytes::new());
    assert_eq!(record.headers[0].value, None);
}

#[test]
fn malformed_records_are_rejected() {
    let huge = [0xfe, 0xff, 0xff, 0xff, 0x0f];
    let body = |fields: &[&[u8]]| sized(&fields.concat());
    let rows: &[(Vec<u8>, RecordFault)] = &[
        (vec![], Truncated),
        (vec![0x80], Truncated),
        (vec![0xff; 11], Varint),
        (vec![z(-1)], Length),
        (vec![z(5), 0, 0, 0], Length),
        (huge.to_vec(), Length),
        (sized(&[]), Truncated),
        (sized(&[0, 0, 0, z(-1), z(-1)]), Truncated),
        (sized(&[0, 0, 0, z(-2), z(-1), 0]), Length),
        (sized(&[0, 0, 0, z(4), z(-1), 0]), Length),
        (body(&[&[0, 0, 0], &huge, &[0]]), Length),
        (sized(&[0, 0, 0, z(-1), z(-1), 0, 9]), TrailingBytes),
        (empty_record(1), OffsetDelta(1)),
        (empty_record(-1), OffsetDelta(-1)),
        (sized(&[0, 0, 0, z(-1), z(-1), z(-1)]), HeaderCount(-1)),
        (sized(&[0, 0, 0, z(-1), z(-1), z(1), 0]), HeaderCount(1)),
        (
            body(&[&[0, 0, 0, z(-1), z(-1)], &huge, &[0; 9]]),
            HeaderCount(i64::from(i32::MAX)),
        ),
        (sized(&[0, 0, 0, z(-1), z(-1), z(1), z(-1), z(-1)]), Length),
        (sized(&[0, 0, 0, z(-1), z(-1), z(1), z(0), z(2)]), Length),
        (body(&[&[0], &[0xff; 10], &[0, z(-1), z(-1), 0]]), Varint),
    ];
    for (payload, expected) in rows {
        assert_eq!(read(payload, 1), [fault(0, *expected)], "{payload:02x?}");
    }
}

#[test]
fn out_of_range_timestamps_are_rejected() {
    // The base timestamp is 1000. The deltas are −1001 and `i64::MAX`.
    let below: &[u8] = &[0xd1, 0x0f];
    let above: &[u8] = &[0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
    for delta in [below, above] {
        let payload = sized(&[&[0], delta, &[0, z(-1), z(-1), 0]].concat());
        assert_eq!(read(&payload, 1), [fault(0, Timestamp)]);
    }
}

#[test]
fn the_payload_must_hold_exactly_the_stated_record_count() {
    let two = [empty_record(0), empty_record(1)].concat();
    assert!(matches!(read(&two, 2)[..], [Ok(_), Ok(_)]));
    let surplus = read(&two, 1);
    assert!(surplus[0].is_ok());
    assert_eq!(surplus[1..], [Err(BatchError::BytesAfterRecords(7))]);
    assert_eq!(read(&two, 3)[2..], [fault(2, Truncated)]);
}

#[test]
fn out_of_sequence_offset_deltas_are_rejected() {
    let swapped = [empty_record(1), empty_record(0)].concat();
    assert_eq!(read(&swapped, 2)[0], fault(0, OffsetDelta(1)));
    let twice = [empty_record(0), empty_record(0)].concat();
    assert_eq!(read(&twice, 2)[1], fault(1, OffsetDelta(0)));
}
