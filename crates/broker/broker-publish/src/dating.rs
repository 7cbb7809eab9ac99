//! Adjusts the timestamp of a new record in a gossip topic, so that it is later than the stored records of its key. This works
//! even if a wrong clock has dated those records in the future.

use std::sync::Arc;
use std::time::Duration;

use broker_partitions::replica::ids::marker::is_marked;
use broker_partitions::topic::Topic;
use broker_partitions::topic::clock::FutureKeys;
use model::{Record, Timestamp};
use tokio::sync::OwnedMutexGuard;
use wire::{Batch, BatchBuilder};

use crate::PublishService;

/// A publisher's timestamp that is within this distance of the node's time is treated as a reading of the publisher's
/// clock, and may be adjusted. Any other timestamp is treated as application data, and is never changed.
const CLOCK_READING_DISTANCE_MAX: Duration = Duration::from_secs(60);

impl PublishService {
    /// Gives a later timestamp to each record that would otherwise not supersede the stored records of its key. `now` is the
    /// default timestamp.
    pub(crate) async fn date_records(&self, topic: &Topic, records: &mut [Record], now: Timestamp) {
        if records.iter().any(|it| it.key.is_some())
            && let Some(guard) = self.future_keys(topic, now).await
            && let Some(keys) = &*guard
        {
            for record in records {
                date(record, keys, now);
            }
        }
    }

    /// Like [`Self::date_records`], for a client's batch. Rebuilds it only if a timestamp changes.
    pub(crate) async fn date_batch(&self, topic: &Topic, batch: Batch, now: Timestamp) -> Batch {
        if is_marked(&batch) || batch.header().is_control {
            return batch;
        }
        let Some(guard) = self.future_keys(topic, now).await else {
            return batch;
        };
        let original = batch.clone();
        let rebuild = move |_: &_| rebuilt(&original, guard.as_ref()?, now);
        self.node
            .on_disk(rebuild)
            .await
            .ok()
            .flatten()
            .unwrap_or(batch)
    }

    /// Locks and returns the keys that have records dated after `now`. Returns `None` if the topic has no such record.
    async fn future_keys(
        &self,
        topic: &Topic,
        now: Timestamp,
    ) -> Option<OwnedMutexGuard<Option<FutureKeys>>> {
        let clock = topic.clock().filter(|it| it.may_have_later(now))?;
        let mut guard = Arc::clone(&clock.future_keys).lock_owned().await;
        let logs = Vec::from_iter(topic.replicas());
        let keys =
            guard.get_or_insert_with(|| FutureKeys::new(self.node.budget.duplicates.share()));
        if !keys.covers(&logs, now) {
            let search = self.node.on_disk(move |store| {
                guard.iter_mut().for_each(|it| it.search(store, &logs, now));
                guard
            });
            guard = search.await.ok()?;
        }
        clock.recover(guard.as_ref()?);
        guard.take_if(|_| !clock.may_have_later(now));
        guard.is_some().then_some(guard)
    }
}

/// Moves a record's timestamp past the stored records of its key, if needed. Returns true if the timestamp has changed.
fn date(record: &mut Record, keys: &FutureKeys, now: Timestamp) -> bool {
    let time = record.timestamp.unwrap_or(now);
    let readings = now.before(CLOCK_READING_DISTANCE_MAX)..=now.after(CLOCK_READING_DISTANCE_MAX);
    let earliest = record.key.as_deref().map(|key| keys.time_after(key));
    let later = earliest.filter(|it| *it > time.max(now) && readings.contains(&time));
    record.timestamp = later.or(record.timestamp);
    later.is_some()
}

/// Rebuilds a batch with adjusted timestamps. Returns `None` if the batch needs no change, or cannot be rebuilt.
fn rebuilt(batch: &Batch, keys: &FutureKeys, now: Timestamp) -> Option<Batch> {
    let records = || Some(compress::records(batch).ok()?.map_while(Result::ok));
    records()?.position(|(_, mut it)| date(&mut it, keys, now))?;
    let header = batch.header();
    let mut builder = BatchBuilder::new(now);
    for (_, mut record) in records()? {
        date(&mut record, keys, now);
        builder.push(&record).ok()?;
    }
    let batch = compress::build(builder, header.compression)?;
    let batch = Some(batch).filter(|it| it.header().record_count == header.record_count)?;
    Some(header.producer.into_iter().fold(batch, Batch::produced_by))
}
