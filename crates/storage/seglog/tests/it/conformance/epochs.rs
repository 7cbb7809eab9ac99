use model::{LeaderEpoch, OFFSETS_PER_EPOCH, Offset};
use seglog::AppendError;
use wire::Batch;

use crate::engines::Engine;
use crate::fixture::{
    TestStore, acked, at, offset, partition, queue, record_at, values, values_at,
};

fn begin(bench: &TestStore, epoch: u64, value: &str) -> Batch {
    let base = offset(epoch * OFFSETS_PER_EPOCH);
    let batch = values_at(epoch as i64, &[value]).placed_at(base, LeaderEpoch(0));
    acked(&queue(bench.store(), partition(0), batch.clone()).unwrap()).unwrap();
    batch
}

pub(super) fn a_later_epoch_skips_offsets(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    let mut expected = vec![bench.append(partition(0), "before")];
    for epoch in [1, 5, 6, 1_000_000] {
        expected.push(begin(&bench, epoch, "first"));
        expected.push(bench.append_batch(partition(0), values(&["second", "third"])));
        assert_eq!(bench.read_all(partition(0), 1 << 20), expected, "{epoch}");
        if epoch > 1 {
            bench.reopen();
            assert_eq!(bench.read_all(partition(0), 1), expected, "{epoch} again");
        }
    }
    let end = 1_000_000 * OFFSETS_PER_EPOCH + 3;
    assert_eq!(bench.bounds(partition(0)), (0, end));
    // A read between two epochs continues with the next epoch.
    let from = 2 * OFFSETS_PER_EPOCH + 7;
    assert_eq!(bench.read(partition(0), from), Ok(expected[3..].to_vec()));
    let found = bench.store().find_time(partition(0), at(4)).unwrap();
    assert!(found.is_some_and(|at| at <= offset(5 * OFFSETS_PER_EPOCH)));
}

pub(super) fn offsets_may_be_skipped_only_up_to_the_start_of_an_epoch(engine: Engine) {
    let bench = TestStore::with_partition(engine);
    let end = bench.append(partition(0), "a").header().last_offset;
    for base in [end, offset(2), offset(OFFSETS_PER_EPOCH + 1)] {
        let batch = values(&["b"]).placed_at(base, LeaderEpoch(0));
        let refused = queue(bench.store(), partition(0), batch);
        let expected = AppendError::OutOfOrder {
            expected: offset(1),
            given: base,
        };
        assert_eq!(refused.map(drop), Err(expected));
    }
    begin(&bench, 3, "c");
    let back = record_at(OFFSETS_PER_EPOCH, "d");
    assert!(queue(bench.store(), partition(0), back).is_err());
}

pub(super) fn an_epoch_can_be_deleted(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    bench.append(partition(0), "a");
    let kept = begin(&bench, 2, "b");
    let between = offset(OFFSETS_PER_EPOCH);
    bench.store().delete_before(partition(0), between).unwrap();
    for _ in 0..2 {
        assert_eq!(
            bench.read(partition(0), between.get()),
            Ok(vec![kept.clone()])
        );
        assert!(bench.read(partition(0), Offset::ZERO.get()).is_err());
        bench.reopen();
    }
}
