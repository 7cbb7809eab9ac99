use std::time::UNIX_EPOCH;

use model::PartitionId;
use seglog::{PartitionSettings, ReadError, RetentionCutoff, StoreError};
use sorted::SortedMap;
use test_support::eventually;

use crate::engines::Engine;
use crate::fixture::{
    KEEP, TIMEOUT, TestStore, assert_err, base_of, offset, partition, values, values_at,
};

pub(super) fn delete_before_moves_the_start(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    for _ in 0..5 {
        bench.append_batch(partition(0), values(&["a", "b", "c", "d"]));
    }
    let bounds = bench.delete_before(partition(0), 10);
    assert_eq!((bounds.start, bounds.end), (offset(10), offset(20)));
    assert_eq!(bench.delete_before(partition(0), 3), bounds);
    bench.before_and_after_reopening(|bench| {
        let wanted = offset(9);
        assert_eq!(
            bench.read(partition(0), 9),
            Err(ReadError::OutOfRange { wanted, bounds })
        );
        // The batch that contains the new start offset is returned whole.
        let read = bench.read(partition(0), 10).unwrap();
        assert_eq!(read.iter().map(base_of).collect::<Vec<_>>(), [8, 12, 16]);
    });
    bench.append(partition(0), "more");
    assert_eq!(bench.bounds(partition(0)), (10, 21));
}

pub(super) fn delete_before_refuses_an_offset_past_the_end(engine: Engine) {
    let bench = TestStore::with_partition(engine);
    bench.append_batch(partition(0), values(&["a", "b"]));
    let deleted = bench.store().delete_before(partition(0), offset(3));
    assert_err!(deleted, StoreError::Invalid(_));
    assert_eq!(bench.bounds(partition(0)), (0, 2));
}

pub(super) fn delete_before_everything_keeps_the_end(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    bench.append_batch(partition(0), values(&["a", "b", "c"]));
    bench.delete_before(partition(0), 3);
    for _ in 0..2 {
        assert_eq!(bench.bounds(partition(0)), (3, 3));
        assert_eq!(bench.read(partition(0), 3), Ok(vec![]));
        bench.reopen();
    }
    let batch = bench.append(partition(0), "next");
    assert_eq!(base_of(&batch), 3);
    bench.reopen();
    assert_eq!(bench.read(partition(0), 3), Ok(vec![batch]));
}

/// Expired records are removed to within one segment. Other records stay, regardless of their timestamps.
pub(super) fn retention_by_time_removes_expired_segments(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    // Four batches to a segment.
    let text = "x".repeat(20_000);
    for time in 0..40 {
        bench.append_batch(partition(0), values_at((time % 3) << 40, &[&text]));
    }
    eventually("retention by time", TIMEOUT, || {
        bench.store().retain(&aged(20, 0)).unwrap();
        bench.bounds(partition(0)).0 > 14
    });
    let (start, end) = bench.bounds(partition(0));
    assert!((15..=20).contains(&start) && end == 40, "{start}..{end}");
    bench.reopen();
    assert_eq!(bench.bounds(partition(0)), (start, end));
    assert_eq!(
        bench.read_all(partition(0), 50_000).len() as u64,
        end - start
    );
    eventually("all are too old", TIMEOUT, || {
        bench.store().retain(&aged(40, 0)).unwrap();
        bench.bounds(partition(0)) == (40, 40)
    });
    assert_eq!(base_of(&bench.append(partition(0), "next")), 40);
}

/// Retention removes only whole segments, so a nearly empty segment must be rolled.
pub(super) fn retention_by_time_rolls_the_active_segment(engine: Engine) {
    let bench = TestStore::with_partition(engine);
    for count in 1..=4 {
        bench.append(partition(0), "a few bytes");
        eventually("it is in a segment", TIMEOUT, || {
            let written = bench.store().written(partition(0));
            written.last().is_some_and(|(end, _)| *end == offset(count))
        });
        eventually("the older records are removed", TIMEOUT, || {
            bench.store().retain(&aged(count - 1, count)).unwrap();
            bench.bounds(partition(0)) == (count - 1, count)
        });
    }
}

/// The broker needs these times to apply retention to records whose age it has not tracked.
pub(super) fn a_store_reports_when_records_were_stored(engine: Engine) {
    let bench = TestStore::with_partition(engine);
    let now = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    for _ in 0..5 {
        bench.append_batch(partition(0), values_at(now, &["a", "b"]));
    }
    eventually("the time is reported", TIMEOUT, || {
        let written = bench.store().written(partition(0));
        let last = written.last().copied();
        last.is_some_and(|(end, at)| {
            end == offset(10) && (at.as_millis() - now).abs() < 60_000 && written.is_sorted()
        })
    });
    assert_eq!(bench.store().written(partition(7)), []);
}

/// The oldest batches are removed as long as the rest still reaches the retention size. The newest batch always stays.
pub(super) fn retention_by_size_removes_the_oldest_batches(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    let limit = 300_000;
    let settings = PartitionSettings {
        retention_bytes: Some(limit),
        ..KEEP
    };
    bench.create(&[partition(0)], settings);
    bench.fill(40, 20_000);
    let most = limit + 2 * KEEP.segment_bytes;
    eventually("retention by size", TIMEOUT, || {
        bench.store().retain(&SortedMap::new()).unwrap();
        bench.store().size(partition(0)).unwrap() <= most
    });
    let (start, _) = bench.bounds(partition(0));
    bench.reopen();
    assert_eq!(bench.bounds(partition(0)), (start, 40));
    let kept = bench.read_all(partition(0), 50_000);
    let kept: usize = kept.iter().map(|batch| batch.bytes().len()).sum();
    assert!(kept as u64 >= limit, "{kept}");

    let settings = PartitionSettings {
        retention_bytes: Some(0),
        ..KEEP
    };
    bench.create(&[partition(0)], settings);
    bench.store().retain(&SortedMap::new()).unwrap();
    assert_eq!(bench.read(partition(0), 39).unwrap().len(), 1);
}

/// Retention by size must be accurate even if the configured segment size is large.
pub(super) fn retention_by_size_is_accurate_with_large_segments(engine: Engine) {
    let bench = TestStore::new(engine);
    let limit = 4 << 20;
    let settings = PartitionSettings {
        retention_bytes: Some(limit),
        ..PartitionSettings::default()
    };
    bench.create(&[partition(0)], settings);
    bench.fill(40, 300_000);
    eventually("retention by size", TIMEOUT, || {
        bench.store().retain(&SortedMap::new()).unwrap();
        bench.store().size(partition(0)).unwrap() <= limit + limit / 4
    });
    assert!(bench.store().size(partition(0)).unwrap() >= limit);
}

pub(super) fn without_retention_everything_stays(engine: Engine) {
    let bench = TestStore::with_partition(engine);
    bench.fill(10, 20_000);
    bench.store().retain(&SortedMap::new()).unwrap();
    assert_eq!(bench.bounds(partition(0)), (0, 10));
    assert_eq!(bench.read_all(partition(0), usize::MAX).len(), 10);
}

fn aged(too_old: u64, ending: u64) -> SortedMap<PartitionId, RetentionCutoff> {
    let aged = RetentionCutoff {
        kept_from: None,
        ignores_size: false,
        too_old: offset(too_old),
        ending: offset(ending),
    };
    [(partition(0), aged)].into()
}
