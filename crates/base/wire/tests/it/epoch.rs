use bytes::Bytes;
use model::{LeaderEpoch, Offset, Record, Timestamp};
use wire::{Batch, BatchBuilder, EpochStart};

fn offset(value: u64) -> Offset {
    Offset::new(value).unwrap()
}

#[test]
fn an_epoch_start_round_trips_at_any_offset() {
    for previous_end in [Offset::ZERO, offset(1 << 40), Offset::MAX] {
        let start = EpochStart { previous_end };
        let batch = start.into_batch(Timestamp::default()).unwrap();
        assert!(batch.header().is_control);
        let placed = batch.placed_at(offset(1 << 50), LeaderEpoch(7));
        let stored = Batch::parse(placed.bytes().clone()).unwrap();
        assert_eq!(EpochStart::read(&stored), Some(start));
    }
}

#[test]
fn an_ordinary_batch_is_not_an_epoch_start() {
    let start = EpochStart {
        previous_end: offset(5),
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
