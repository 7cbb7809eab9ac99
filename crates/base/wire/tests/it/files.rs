//! Segment headers and index entries.

use expect_test::expect;
use model::{Offset, PartitionId, PartitionIndex, TopicId};
use proptest::prelude::*;
use wire::index::{INDEX_ENTRY_BYTES, IndexEntry, IndexError};
use wire::segment::{SEGMENT_HEADER_BYTES, SegmentEncryption, SegmentHeader, SegmentHeaderError};

use crate::sample::at;

fn header(seal: SegmentEncryption) -> SegmentHeader {
    let partition = PartitionId {
        topic: TopicId::from_bytes([0xaa; 16]),
        index: PartitionIndex(9),
    };
    SegmentHeader {
        partition,
        base_offset: Offset::new(0x0102).unwrap(),
        seal,
    }
}

fn entry(millis: i64, offset: u64, position: u32) -> IndexEntry {
    IndexEntry {
        timestamp: at(millis),
        offset: Offset::new(offset).unwrap(),
        position,
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns an encrypted segment's header with one byte changed and the checksum recomputed.
fn header_with(position: usize, byte: u8) -> [u8; SEGMENT_HEADER_BYTES] {
    let mut bytes = header(SegmentEncryption::Sealed { key_id: 5 }).encode();
    bytes[position] = byte;
    let checksum = crc32c::crc32c(&bytes[..60]);
    bytes[60..].copy_from_slice(&checksum.to_be_bytes());
    bytes
}

#[test]
fn a_segment_header_matches_its_golden_bytes() {
    expect!["4841524b5345473100010001aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa000000090000000000000102000000050000000000000000000000000000000021ca329f"].assert_eq(&hex(&header(SegmentEncryption::Sealed { key_id: 5 }).encode()));
}

#[test]
fn invalid_segment_headers_are_refused() {
    let rows = [
        (header_with(0, b'h'), SegmentHeaderError::NotASegment),
        (header_with(9, 2), SegmentHeaderError::Version(2)),
        (header_with(8, 1), SegmentHeaderError::Version(0x0101)),
        (header_with(11, 2), SegmentHeaderError::Content),
        // A key id without the sealed flag.
        (header_with(11, 0), SegmentHeaderError::Content),
        (header_with(32, 0x80), SegmentHeaderError::Content),
        (header_with(44, 1), SegmentHeaderError::Content),
        (header_with(59, 1), SegmentHeaderError::Content),
        ([0; SEGMENT_HEADER_BYTES], SegmentHeaderError::NotASegment),
    ];
    for (bytes, error) in rows {
        assert_eq!(SegmentHeader::decode(&bytes), Err(error), "{}", hex(&bytes));
    }
}

#[test]
fn every_corruption_of_a_segment_header_is_detected() {
    let good = header(SegmentEncryption::Plain).encode();
    for length in 0..good.len() {
        let cut = SegmentHeader::decode(&good[..length]);
        assert_eq!(cut, Err(SegmentHeaderError::Truncated(length)));
    }
    for bit in 0..good.len() * 8 {
        let mut bytes = good;
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert!(SegmentHeader::decode(&bytes).is_err(), "bit {bit}");
    }
}

#[test]
fn an_index_entry_matches_its_golden_bytes() {
    let entry = entry(0x0506, 0x0304, 0x1000);
    expect!["0000000000000506000000000000030400001000f4e33524"].assert_eq(&hex(&entry.encode()));
}

#[test]
fn every_corruption_of_an_index_entry_is_detected() {
    let good = entry(5, 10, 70).encode();
    for bit in 0..good.len() * 8 {
        let mut bytes = good;
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(
            IndexEntry::decode(&bytes),
            Err(IndexError::Damaged),
            "bit {bit}"
        );
    }
}

fn index(rows: &[(i64, u64, u32)]) -> Vec<u8> {
    let encoded = |&(millis, offset, position)| entry(millis, offset, position).encode();
    rows.iter().flat_map(encoded).collect()
}

#[test]
fn an_index_is_decoded_only_if_intact_and_ordered() {
    let good = index(&[(7, 0, 64), (7, 10, 1064), (9, 11, 2000)]);
    assert_eq!(IndexEntry::decode_all(&good).unwrap().len(), 3);
    assert_eq!(IndexEntry::decode_all(&[]), Ok(vec![]));
    let rows = [
        (good[1..].to_vec(), IndexError::Truncated),
        (vec![0; INDEX_ENTRY_BYTES], IndexError::Damaged),
        (index(&[(7, 0, 63)]), IndexError::Damaged),
        (index(&[(7, 0, 64), (7, 10, 64)]), IndexError::OutOfOrder),
        (index(&[(8, 0, 64), (7, 10, 1064)]), IndexError::OutOfOrder),
        (index(&[(7, 10, 64), (8, 10, 1064)]), IndexError::OutOfOrder),
    ];
    for (bytes, error) in rows {
        assert_eq!(
            IndexEntry::decode_all(&bytes),
            Err(error),
            "{}",
            hex(&bytes)
        );
    }
}

proptest! {
    #[test]
    fn segment_headers_and_index_entries_round_trip(
        topic: [u8; 16],
        index: u32,
        offset in 0..=Offset::MAX.get(),
        key_id in proptest::option::of(any::<u32>()),
        millis in 0..=i64::MAX,
        position in 64_u32..,
    ) {
        let partition =
            PartitionId { topic: TopicId::from_bytes(topic), index: PartitionIndex(index) };
        let offset = Offset::new(offset).unwrap();
        let seal = key_id.map_or(SegmentEncryption::Plain, |key_id| SegmentEncryption::Sealed { key_id });
        let header = SegmentHeader { partition, base_offset: offset, seal };
        prop_assert_eq!(SegmentHeader::decode(&header.encode()), Ok(header));
        let entry = IndexEntry { timestamp: at(millis), offset, position };
        prop_assert_eq!(IndexEntry::decode(&entry.encode()), Ok(entry));
    }
}
