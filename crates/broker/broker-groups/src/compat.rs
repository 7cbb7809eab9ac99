//! Migrates group state from earlier releases, in which each node kept its groups in one log outside any topic.
//!
//! That log is left unchanged, so that a cluster that is rolled back finds its groups as they were before the upgrade.

use std::sync::mpsc;

use broker_coordinator::LogChunk;
use bytes::Bytes;
use groups::StateRecord;
use model::{LeaderEpoch, Offset, PartitionId, PartitionIndex, Timestamp, TopicId};
use seglog::{ReadError, Store, StoreError};
use sorted::SortedMap;

use broker_coordinator::batches;

use super::log::{decode, encode};

/// Returns the id of the legacy groups log, which is the same in every data directory.
pub const fn legacy_log() -> PartitionId {
    PartitionId {
        topic: TopicId::from_bytes(*b"hark-__groups-v1"),
        index: PartitionIndex(0),
    }
}

/// Copies group state from the legacy log into newly created partitions of `__groups` that this node leads. Safe to
/// repeat after a crash. `count` is the topic's partition count. Blocks on the disk.
pub fn migrate_legacy_groups(
    store: &dyn Store,
    created: &[(PartitionId, LeaderEpoch)],
    count: u32,
    now: Timestamp,
) -> Result<(), StoreError> {
    if created.is_empty() || !store.partitions().contains(&legacy_log()) {
        return Ok(());
    }
    let mut latest = read_legacy_log(store).map_err(StoreError::Damaged)?;
    latest.retain(|_, record| record.value().is_some());
    for (id, epoch) in created {
        let is_local = |record: &&StateRecord| {
            wire::partition_for_key(record.group().as_str().as_bytes(), count) == id.index
        };
        let records = latest.values().filter(is_local).cloned();
        fill(store, *id, *epoch, now, records)?;
    }
    Ok(())
}

/// Returns the newest record of each key.
fn read_legacy_log(store: &dyn Store) -> Result<SortedMap<Bytes, StateRecord>, String> {
    let bounds = store.bounds(legacy_log()).map_err(|it| it.to_string())?;
    let mut latest = SortedMap::new();
    let mut next = bounds.start;
    while next < bounds.end {
        next = match LogChunk::read(store, legacy_log(), next..bounds.end) {
            Ok(chunk) => {
                for (_, record) in chunk.records {
                    let record = decode(&record)?;
                    latest.insert(record.key(), record);
                }
                chunk.next
            }
            Err(ReadError::Damaged { at, resume_at }) => {
                tracing::error!(%at, %resume_at, "skipped damaged records in the groups log");
                resume_at
            }
            Err(error) => return Err(error.to_string()),
        };
    }
    Ok(latest)
}

fn fill(
    store: &dyn Store,
    id: PartitionId,
    epoch: LeaderEpoch,
    now: Timestamp,
    records: impl Iterator<Item = StateRecord>,
) -> Result<(), StoreError> {
    let invalid = |error: &dyn std::fmt::Display| StoreError::Invalid(error.to_string());
    let batches = batches(now, records.map(|it| encode(&it))).map_err(|error| invalid(&error))?;
    if batches.is_empty() {
        return Ok(());
    }
    store.set_end(id, Offset::ZERO)?;
    let mut next = Offset::ZERO;
    let (done, results) = mpsc::channel();
    for batch in batches {
        let batch = batch.placed_at(next, epoch);
        next = batch.next_offset();
        let done = done.clone();
        let appended = store.append(id, batch, Box::new(move |result| drop(done.send(result))));
        appended.map_err(|error| invalid(&error))?;
    }
    drop(done);
    results
        .into_iter()
        .try_for_each(|result| result.map_err(|error| invalid(&error)))
}
