use seglog::{AppendError, Health, StoreError};
use wire::Batch;

use crate::engines::Engine;
use crate::fixture::{KEEP, TestStore, assert_err, blob, offset, partition, queue, record_at};

pub(super) fn a_reopened_store_has_everything(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    bench.create(&[partition(1)], KEEP);
    let mut stored: Vec<Batch> = Vec::new();
    for round in 0..4 {
        for seed in 0..5 {
            stored.push(bench.append_batch(partition(0), blob(10_000, 10 * round + seed)));
        }
        bench.append(partition(1), "one each round");
        bench.reopen();
        assert_eq!(bench.read_all(partition(0), 30_000), stored);
        assert_eq!(bench.bounds(partition(1)), (0, round as u64 + 1));
        assert_eq!(bench.store().health(), Health::Ok);
    }
}

pub(super) fn a_second_open_is_locked_out(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    let error = engine.open_at_once(bench.path(), None).unwrap_err();
    assert!(matches!(&error, StoreError::Locked(_)), "{error}");
    assert!(error.to_string().contains("--data"), "{error}");
    bench.append(partition(0), "the first is unharmed");
    bench.shut();
    drop(engine.open(bench.path()).unwrap());
    bench.open();
    assert_eq!(bench.bounds(partition(0)), (0, 1));
}

pub(super) fn a_closed_store_refuses_appends_and_changes(engine: Engine) {
    let bench = TestStore::with_partition(engine);
    bench.append(partition(0), "x");
    let store = bench.store();
    store.close();
    store.close();
    let next = record_at(1, "y");
    assert_err!(queue(store, partition(0), next), AppendError::Stopped(_));
    let created = store.create_partitions(&[partition(1)], KEEP);
    assert_err!(created, StoreError::Stopped(_));
    let dropped = store.drop_partitions(&[partition(0)]);
    assert_err!(dropped, StoreError::Stopped(_));
    let deleted = store.delete_before(partition(0), offset(1));
    assert_err!(deleted, StoreError::Stopped(_));
    assert!(matches!(store.health(), Health::Failed(_)));
}

pub(super) fn close_finishes_what_is_queued(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    let waiting: Vec<_> = (0..100)
        .map(|n| queue(bench.store(), partition(0), record_at(n, "x")).unwrap())
        .collect();
    bench.store().close();
    for receiver in waiting {
        assert_eq!(
            receiver.try_recv(),
            Ok(Ok(())),
            "close returned before the last ack"
        );
    }
    bench.reopen();
    assert_eq!(bench.bounds(partition(0)), (0, 100));
    bench.append(partition(0), "x");
}
