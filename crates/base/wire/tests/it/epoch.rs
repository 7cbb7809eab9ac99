use bytes::Bytes;
use model::{LeaderEpoch, Offset, Record, Timestamp};
use wire::{Batch, BatchBuilder, EpochStart};

fn offset(value: u64) -> Offset {
    Offset::new(value).unwrap()
}

#[test]
fn an_epoch_start_round_trips_at_any_offset() {
    let cases = [
        (Offset::ZERO, None),
        (offset(1 << 40), None),
        (Offset::MAX, None),
        (Offset::ZERO, Some(offset(1))),
        (offset(5), Some(Offset::MAX)),
    ];
    for (previous_end, lost_end) in cases {
        let start = EpochStart {
            previous_end,
            lost_end,
        };
        let batch = start.into_batch(Timestamp::default()).unwrap();
        assert!(batch.header().is_control);
        let placed = batch.placed_at(offset(1 << 50), LeaderEpoch(7));
        let stored = Batch::parse(placed.bytes().clone()).unwrap();
        assert_eq!(EpochStart::read(&stored), Some(start));
    }
}

/// Release 0.4.0 reads the first nine bytes of any version.
#[test]
fn a_lost_end_is_appended_to_the_value_of_version_1() {
    let value_of = |lost_end| {
        let start = EpochStart {
            previous_end: offset(5),
            lost_end,
        };
        let batch = start.into_batch(Timestamp::default()).unwrap();
        let (_, record) = batch.records_in(batch.payload()).next().unwrap().unwrap();
        record.value.unwrap()
    };
    assert_eq!(*value_of(None), [1, 0, 0, 0, 0, 0, 0, 0, 5]);
    assert_eq!(
        *value_of(Some(offset(9))),
        [2, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 9]
    );
}

#[test]
fn an_ordinary_batch_is_not_an_epoch_start() {
    let start = EpochStart {
        previous_end: offset(5),
        lost_end: None,
    };
    let control = start.into_batch(Timestamp::default()).unwrap();
    let (_, record) = control
        .records_in(control.payload())
        .next()
        .unwrap()
        .unwrap();
    let mut builder = BatchBuilder::new(Timestamp::default());
    builder.push(&record).unwrap();
    assert_eq!(EpochStart::read(&builder.build().unwrap()), None);
    let mut builder = BatchBuilder::new(Timestamp::default());
    let other = Record {
        value: Some(Bytes::from_static(b"hello")),
        ..Record::default()
    };
    builder.push(&other).unwrap();
    assert_eq!(EpochStart::read(&builder.build().unwrap()), None);
}
