use seglog::StoreError;
use wire::Batch;

use crate::engines::Engine;
use crate::fixture::{TestStore, acked, assert_err, offset, partition, queue, record_at, values};

const VALUE_BYTES: usize = 20_000;

fn large(word: &str) -> Batch {
    values(&[&word.repeat(VALUE_BYTES / word.len()), word])
}

/// Truncates partition 0 to each offset in turn, appending in between. Checks the remaining batches each time, and
/// after a restart.
fn cut_at(engine: Engine, ends: &[u64]) {
    let mut bench = TestStore::with_partition(engine);
    let mut expected: Vec<Batch> = Vec::new();
    for (round, end) in ends.iter().enumerate() {
        expected.extend((0..40).map(|_| bench.append_batch(partition(0), large("old"))));
        // In every other round, mix flushed and unflushed batches.
        if round % 2 == 1 {
            bench.reopen();
            expected.push(bench.append(partition(0), "not flushed"));
        }
        let bounds = bench.store().set_end(partition(0), offset(*end)).unwrap();
        assert_eq!((bounds.start.get(), bounds.end.get()), (0, *end));
        expected.retain(|batch| batch.header().base_offset < offset(*end));
        assert_eq!(bench.read_all(partition(0), 1 << 20), expected);
        expected.push(bench.append(partition(0), "new"));
        assert_eq!(bench.read_all(partition(0), 1 << 20), expected);
    }
    bench.reopen();
    assert_eq!(bench.read_all(partition(0), 1 << 20), expected);
}

pub(super) fn a_partition_is_truncated_repeatedly(engine: Engine) {
    cut_at(engine, &[78, 40, 40, 2, 0, 0]);
}

pub(super) fn truncating_at_the_end_changes_nothing(engine: Engine) {
    let bench = TestStore::with_partition(engine);
    let batch = bench.append(partition(0), "kept");
    bench.store().set_end(partition(0), offset(1)).unwrap();
    assert_eq!(bench.read(partition(0), 0), Ok(vec![batch]));
}

pub(super) fn an_end_outside_the_bounds_resets_the_partition(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    bench.append(partition(0), "old");
    for (round, end) in [(1, 1000), (2, 500), (3, 2000)] {
        bench.store().set_end(partition(0), offset(end)).unwrap();
        assert_eq!(bench.bounds(partition(0)), (end, end));
        if round == 3 {
            bench.reopen();
        }
        let batch = bench.append(partition(0), "new");
        assert_eq!(batch.header().base_offset, offset(end));
        bench.reopen();
        assert_eq!(bench.bounds(partition(0)), (end, end + 1));
        assert_eq!(bench.read(partition(0), end), Ok(vec![batch]));
    }
}

pub(super) fn an_invalid_end_is_rejected(engine: Engine) {
    let bench = TestStore::with_partition(engine);
    let batch = bench.append_batch(partition(0), values(&["a", "b", "c"]));
    for (id, end) in [(partition(0), 1), (partition(9), 0)] {
        assert_err!(
            bench.store().set_end(id, offset(end)),
            StoreError::Invalid(_)
        );
    }
    assert_eq!(bench.read(partition(0), 0), Ok(vec![batch]));
    let next = record_at(3, "d");
    acked(&queue(bench.store(), partition(0), next).unwrap()).unwrap();
}
