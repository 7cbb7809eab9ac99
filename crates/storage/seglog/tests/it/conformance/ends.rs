use model::LeaderEpoch;
use seglog::StoreError;
use wire::Batch;

use crate::engines::Engine;
use crate::fixture::{Bench, acked, offset, partition, queue, values};

/// So large that every few of them fill a segment.
const VALUE_BYTES: usize = 20_000;

fn large(word: &str) -> Batch {
    values(&[&word.repeat(VALUE_BYTES / word.len()), word])
}

/// Lets partition 0 end at each of these offsets in turn, with more batches in between; what is left must be
/// what was there before each of them, also after a start.
fn cut_at(engine: Engine, ends: &[u64]) {
    let mut bench = Bench::with_partition(engine);
    let mut expected: Vec<Batch> = Vec::new();
    for (round, end) in ends.iter().enumerate() {
        expected.extend((0..40).map(|_| bench.append_batch(partition(0), large("old"))));
        // Some of it is flushed, and some has not.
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

pub(super) fn an_end_moves_back_again_and_again(engine: Engine) {
    cut_at(engine, &[78, 40, 40, 2, 0, 0]);
}

pub(super) fn an_end_that_stays_changes_nothing(engine: Engine) {
    let bench = Bench::with_partition(engine);
    let batch = bench.append(partition(0), "kept");
    bench.store().set_end(partition(0), offset(1)).unwrap();
    assert_eq!(bench.read(partition(0), 0), Ok(vec![batch]));
}

pub(super) fn a_partition_begins_where_it_is_told(engine: Engine) {
    let mut bench = Bench::with_partition(engine);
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

pub(super) fn an_end_that_cannot_be_is_refused(engine: Engine) {
    let bench = Bench::with_partition(engine);
    let batch = bench.append_batch(partition(0), values(&["a", "b", "c"]));
    for (id, end) in [(partition(0), 1), (partition(9), 0)] {
        let error = bench.store().set_end(id, offset(end)).unwrap_err();
        assert!(matches!(error, StoreError::Invalid(_)), "{error}");
    }
    assert_eq!(bench.read(partition(0), 0), Ok(vec![batch]));
    let next = values(&["d"]).placed_at(offset(3), LeaderEpoch(0));
    acked(&queue(bench.store(), partition(0), next).unwrap()).unwrap();
}
