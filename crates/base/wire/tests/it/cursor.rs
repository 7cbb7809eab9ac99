//! Cursor text.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use expect_test::expect;
use model::limits::{CURSOR_IN_HEAD_BYTES_MAX, CURSOR_TEXT_BYTES_MAX, PARTITIONS_PER_TOPIC_MAX};
use model::{Offset, PartitionIndex, TopicId};
use proptest::prelude::*;
use wire::cursor::SnapshotProgress;
use wire::{Cursor, CursorError};

const TOPIC: TopicId = TopicId::from_bytes([7; 16]);

fn cursor(positions: &[(u32, u64)]) -> Cursor {
    let typed = |&(partition, offset)| (PartitionIndex(partition), Offset::new(offset).unwrap());
    Cursor::new(TOPIC, positions.iter().map(typed))
}

/// Encodes `content` with a valid checksum.
fn text_of(content: &[u8]) -> String {
    let checksum = crc32c::crc32c(content).to_be_bytes();
    URL_SAFE_NO_PAD.encode([content, &checksum].concat())
}

fn text_with(rest: &[u8]) -> String {
    text_of(&[&[1], &TOPIC.as_bytes()[..], rest].concat())
}

fn dense_with(rest: &[u8]) -> String {
    text_of(&[&[2], &TOPIC.as_bytes()[..], rest].concat())
}

/// Returns a cursor with the maximum number of partitions, each at an offset near `records`.
fn of_all_partitions(records: u64, spread: u64) -> Cursor {
    let offset = |index| records + u64::from(index) * 7919 % (spread + 1);
    let positions = (0..PARTITIONS_PER_TOPIC_MAX).map(|index| (index, offset(index)));
    cursor(&positions.collect::<Vec<_>>())
}

#[test]
fn a_snapshot_survives_the_text_and_a_move() {
    let all = || of_all_partitions(1 << 50, 1 << 40);
    let places = || [cursor(&[]), cursor(&[(0, 5), (3, 9)]), all()];
    for (start, end) in places()
        .into_iter()
        .zip(places().into_iter().rev())
        .chain([(all(), all())])
    {
        for snapshot in [
            SnapshotProgress::Skipping(end.clone()),
            SnapshotProgress::Completing(end),
            SnapshotProgress::Complete,
        ] {
            let mut cursor = start.clone().with_snapshot(Some(snapshot.clone()));
            cursor.set(PartitionIndex(1), Offset::ZERO);
            assert_eq!(cursor.snapshot(), Some(&snapshot));
            assert_eq!(cursor.encode().parse(), Ok(cursor));
        }
    }
}

/// Earlier releases must be able to read every cursor that fits into a request head.
#[test]
fn only_cursors_that_were_too_long_are_written_in_version_2() {
    let short = cursor(&(0..5000).map(|index| (index, 100)).collect::<Vec<_>>()).encode();
    assert!(short.starts_with("AQ") && short.len() <= CURSOR_IN_HEAD_BYTES_MAX);
    for (records, spread) in [(0, 0), (1_000_000, 0), (100, 50)] {
        let cursor = of_all_partitions(records, spread);
        let text = cursor.encode();
        assert!(text.starts_with("Ag") && text.len() <= CURSOR_IN_HEAD_BYTES_MAX);
        assert_eq!(text.parse(), Ok(cursor));
    }
}

#[test]
fn a_version_2_cursor_matches_its_golden_text() {
    // Two runs: partitions 0 to 2, and 5. Offsets: 5, repeated once; 4, repeated once.
    let text = dense_with(&[2, 0, 2, 2, 0, 10, 0, 0, 1, 0, 0]);
    let expected = cursor(&[(0, 5), (1, 5), (2, 4), (5, 4)]);
    assert_eq!(text.parse(), Ok(expected));
}

#[test]
fn a_cursor_matches_its_golden_text() {
    let cursor = cursor(&[(0, 5), (1, 300), (4, 0)]);
    expect!["AQcHBwcHBwcHBwcHBwcHBwcDAAUArAICAAwwZ18"].assert_eq(&cursor.encode());
    // Three positions as (skipped partitions, offset): (0, 5), (0, 300), (2, 0).
    assert_eq!(cursor.encode(), text_with(&[3, 0, 5, 0, 0xac, 0x02, 2, 0]));
    assert_eq!(cursor.to_string(), cursor.encode());
}

#[test]
fn eight_partitions_stay_short() {
    let positions: Vec<_> = (0..8).map(|partition| (partition, 2_000_000)).collect();
    assert_eq!(cursor(&positions).encode().len(), 72);
}

#[test]
fn the_largest_cursor_fits() {
    let all = (0..PARTITIONS_PER_TOPIC_MAX).map(|index| (PartitionIndex(index), Offset::MAX));
    let cursor = Cursor::new(TOPIC, all);
    assert!(cursor.encode().len() <= CURSOR_TEXT_BYTES_MAX);
    assert_eq!(cursor.encode().parse(), Ok(cursor));
}

#[test]
fn positions_are_sorted_and_the_last_duplicate_wins() {
    let mut cursor = cursor(&[(3, 1), (1, 2), (3, 4)]);
    assert_eq!(cursor.position(PartitionIndex(3)), Offset::new(4));
    assert_eq!(cursor.position(PartitionIndex(2)), None);
    cursor.set(PartitionIndex(2), Offset::MAX);
    cursor.set(PartitionIndex(1), Offset::ZERO);
    let partitions: Vec<_> = cursor
        .positions()
        .iter()
        .map(|(index, _)| index.0)
        .collect();
    assert_eq!(partitions, [1, 2, 3]);
    assert_eq!(cursor.position(PartitionIndex(1)), Some(Offset::ZERO));
    assert_eq!(cursor.topic(), TOPIC);
}

#[test]
fn invalid_cursors_are_rejected() {
    let good = cursor(&[(0, 1), (1, 2), (2, 3)]).encode();
    let largest = PARTITIONS_PER_TOPIC_MAX;
    assert_eq!(largest, 10_000, "the varint 0x90 0x4e below");
    let mut offset_past_the_end = vec![1, 0];
    offset_past_the_end.extend([0xff; 9]);
    offset_past_the_end.push(1);
    let rows: &[(String, CursorError)] = &[
        (String::new(), CursorError::NotACursor),
        ("earliest".into(), CursorError::NotACursor),
        ("\u{441}".into(), CursorError::NotACursor),
        (format!("{good}="), CursorError::NotACursor),
        (format!(" {good}"), CursorError::NotACursor),
        ("A".repeat(CURSOR_TEXT_BYTES_MAX + 1), CursorError::TooLong),
        ("A".repeat(80), CursorError::Damaged),
        (good[..36].to_owned(), CursorError::Damaged),
        (text_of(&[1; 5]), CursorError::NotACursor),
        (text_of(&[3; 40]), CursorError::Damaged),
        (text_of(&[4; 40]), CursorError::Version(4)),
        // A missing run, a run past the partition limit, too few offsets, too many offsets, and a negative offset.
        (dense_with(&[2, 0, 0]), CursorError::Damaged),
        (dense_with(&[1, 0x90, 0x4e, 0, 2]), CursorError::Damaged),
        (dense_with(&[1, 0, 1, 2]), CursorError::Damaged),
        (dense_with(&[1, 0, 1, 0, 2]), CursorError::Damaged),
        (dense_with(&[1, 0, 0, 1]), CursorError::Damaged),
        (text_with(&[1]), CursorError::Damaged),
        (text_with(&[1, 0]), CursorError::Damaged),
        (text_with(&[0, 0]), CursorError::Damaged),
        (text_with(&[1, 0x90, 0x4e, 0]), CursorError::Damaged),
        (
            text_with(&[0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0]),
            CursorError::Damaged,
        ),
        (text_with(&[0xff; 12]), CursorError::Damaged),
        (text_with(&offset_past_the_end), CursorError::Damaged),
    ];
    for (text, error) in rows {
        assert_eq!(text.parse::<Cursor>(), Err(*error), "{text:.100}");
    }
}

#[test]
fn every_changed_character_is_detected() {
    let good = cursor(&[(0, 17), (1, 99_999)]).encode();
    for at in 0..good.len() {
        for other in ["A", "b", "_", "-", "7", "+", "/"] {
            let mut changed = good.clone();
            changed.replace_range(at..=at, other);
            if changed != good {
                assert!(changed.parse::<Cursor>().is_err(), "{changed}");
            }
        }
    }
}

proptest! {
    #[test]
    fn a_cursor_round_trips(
        topic: [u8; 16],
        positions in proptest::collection::vec(
            (0..PARTITIONS_PER_TOPIC_MAX, 0..=Offset::MAX.get()),
            0..40,
        ),
    ) {
        let positions = positions
            .into_iter()
            .map(|(index, offset)| (PartitionIndex(index), Offset::new(offset).unwrap()));
        let cursor = Cursor::new(TopicId::from_bytes(topic), positions);
        prop_assert_eq!(cursor.encode().parse(), Ok(cursor));
    }

    #[test]
    fn a_cursor_of_very_many_partitions_round_trips(
        left_out in proptest::collection::btree_set(0..PARTITIONS_PER_TOPIC_MAX, 0..20),
        offsets in proptest::collection::vec(0..=Offset::MAX.get(), 1..2000),
        repeated in 1..9_usize,
    ) {
        let offsets = offsets.iter().flat_map(|offset| vec![*offset; repeated]).cycle();
        let indexes = (0..PARTITIONS_PER_TOPIC_MAX).filter(|index| !left_out.contains(index));
        let cursor = cursor(&indexes.zip(offsets).collect::<Vec<_>>());
        prop_assert!(cursor.encode().starts_with("Ag"));
        prop_assert_eq!(cursor.encode().parse(), Ok(cursor));
    }
}
