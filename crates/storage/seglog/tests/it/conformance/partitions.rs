use model::PartitionId;
use seglog::{AppendError, PartitionSettings, ReadError, StoreError};

use crate::engines::Engine;
use crate::fixture::{
    KEEP, TestStore, acked, assert_err, at, offset, partition, queue, record_at, texts, values,
};

pub(super) fn unknown_partitions_are_reported(engine: Engine) {
    let bench = TestStore::with_partition(engine);
    let store = bench.store();
    let unknown = partition(9);
    assert_eq!(
        queue(store, unknown, values(&["x"])).unwrap_err(),
        AppendError::NoPartition
    );
    assert_eq!(bench.read(unknown, 0), Err(ReadError::NoPartition));
    assert_eq!(store.bounds(unknown), Err(ReadError::NoPartition));
    assert_eq!(store.find_time(unknown, at(0)), Err(ReadError::NoPartition));
    assert_eq!(store.size(unknown), Err(ReadError::NoPartition));
    assert_err!(
        store.delete_before(unknown, offset(0)),
        StoreError::Invalid(_)
    );
    store.drop_partitions(&[unknown]).unwrap();
}

pub(super) fn create_is_idempotent_and_changes_settings_only(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    let batch = bench.append(partition(0), "kept");
    let settings = PartitionSettings {
        retention_bytes: Some(1),
        ..KEEP
    };
    bench.create(&[partition(0), partition(1)], settings);
    bench.create(&[], settings);
    assert_eq!(bench.read(partition(0), 0), Ok(vec![batch.clone()]));
    assert_eq!(bench.bounds(partition(1)), (0, 0));
    bench.reopen();
    assert_eq!(bench.read(partition(0), 0), Ok(vec![batch]));
    assert_eq!(bench.store().partitions(), [partition(0), partition(1)]);
}

pub(super) fn a_dropped_partition_is_empty_when_created_again(engine: Engine) {
    let mut bench = TestStore::new(engine);
    let ids = [partition(0), partition(1), partition(2)];
    bench.create(&ids, KEEP);
    for id in ids {
        bench.append(id, "old");
    }
    bench
        .store()
        .drop_partitions(&[ids[0], partition(9), ids[2]])
        .unwrap();
    assert_eq!(bench.store().partitions(), [ids[1]]);
    assert_eq!(bench.read(ids[0], 0), Err(ReadError::NoPartition));
    bench.create(&[ids[0]], KEEP);
    assert_eq!(bench.bounds(ids[0]), (0, 0));
    bench.append(ids[0], "new");
    bench.before_and_after_reopening(|bench| {
        assert_eq!(bench.store().partitions(), ids[..2]);
        assert_eq!(texts(&bench.read(ids[0], 0).unwrap()[0]), ["new"]);
        assert_eq!(texts(&bench.read(ids[1], 0).unwrap()[0]), ["old"]);
    });
}

pub(super) fn a_hundred_partitions_are_created_in_one_call(engine: Engine) {
    let mut bench = TestStore::new(engine);
    let ids: Vec<PartitionId> = (0..100).map(partition).collect();
    bench.create(&ids, KEEP);
    let mut waiting = Vec::new();
    for id in &ids {
        let batch = record_at(0, &id.to_string());
        waiting.push(queue(bench.store(), *id, batch).unwrap());
    }
    waiting.iter().for_each(|receiver| acked(receiver).unwrap());
    bench.reopen();
    let mut found = bench.store().partitions();
    found.sort();
    assert_eq!(found, ids);
    for id in ids {
        assert_eq!(texts(&bench.read(id, 0).unwrap()[0]), [id.to_string()]);
    }
}
