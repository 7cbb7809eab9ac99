//! Saves snapshots of the tables of producers and transactions, so that a restart need not replay whole logs.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use broker_api::error::PublishError;
use broker_partitions::metadata::SavedProducers;
use broker_partitions::replica::Replica;
use broker_partitions::replica::producers::ProducerTable;
use broker_partitions::revision::RevisionWatcher;
use broker_partitions::topic::duplicates::duplicates_id;
use futures_util::future::BoxFuture;
use model::Offset;
use model::limits::PRODUCER_REPLAY_BYTES_MAX;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;
use wire::Batch;

use super::Topics;

const SAVE_INTERVAL: Duration = Duration::from_secs(5);
/// The size at which the snapshots collected so far are written, so that they are never all in memory at once.
const WRITE_BYTES: usize = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct SnapshotTracker {
    /// The replicas that idempotent producers write to.
    pub(super) replicas: WeakReplicaList,
    pub(super) transactional: WeakReplicaList,
    /// The replicas that have had message ids.
    pub(super) with_ids: WeakReplicaList,
    /// The bytes that a restart would have to replay.
    unsaved_bytes: AtomicU64,
    save_now: Notify,
    /// Held while snapshots are saved, because each snapshot of transactions builds on the previous one.
    pub(super) saving: tokio::sync::Mutex<()>,
}

/// A list that does not keep its replicas open.
#[derive(Debug, Default)]
pub(super) struct WeakReplicaList(Mutex<Vec<Weak<Replica>>>);

impl WeakReplicaList {
    pub(super) fn add(&self, replica: &Arc<Replica>) {
        self.0.lock().push(Arc::downgrade(replica));
    }

    pub(super) fn live(&self) -> Vec<Arc<Replica>> {
        let mut replicas = self.0.lock();
        replicas.retain(|replica| replica.strong_count() > 0);
        replicas.iter().filter_map(Weak::upgrade).collect()
    }
}

impl Topics {
    pub async fn save_regularly(self: Arc<Self>, mut stopped: RevisionWatcher) {
        loop {
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                () = self.snapshots.save_now.notified() => {}
                () = sleep(SAVE_INTERVAL) => {}
            }
            let now = self.node.now();
            self.save_producers_if(&|it| it.sweep_producers(now)).await;
            for replica in self.transactional_replicas() {
                self.recount_hidden(&replica).await;
            }
            self.advance_id_windows().await;
        }
    }

    /// Prepares for a batch of an idempotent producer. Ensures that the partition has a snapshot to replay from, and
    /// triggers new snapshots once a restart would have to replay `PRODUCER_REPLAY_BYTES_MAX`.
    pub async fn note_producer(
        &self,
        replica: &Arc<Replica>,
        batch: &Batch,
    ) -> Result<(), PublishError> {
        let size = batch.bytes().len() as u64;
        let unsaved = &self.snapshots.unsaved_bytes;
        if unsaved.fetch_add(size, Ordering::Relaxed) + size >= PRODUCER_REPLAY_BYTES_MAX {
            self.snapshots.save_now.notify_one();
        }
        self.begin_snapshots(replica).await
    }

    pub(super) async fn begin_snapshots(&self, replica: &Arc<Replica>) -> Result<(), PublishError> {
        if replica.snapshot.has_producers.load(Ordering::Acquire) {
            return Ok(());
        }
        let up_to = replica.end();
        let mark = SavedProducers {
            partition: replica.id,
            up_to,
            table: ProducerTable::default().encode(up_to),
        };
        Box::pin(self.node.metadata.run(move |db| db.save_producers(&[mark]))).await?;
        self.has_producers(replica);
        Ok(())
    }

    /// Registers a replica for periodic producer snapshots.
    pub fn has_producers(&self, replica: &Arc<Replica>) {
        if !replica.snapshot.has_producers.swap(true, Ordering::AcqRel) {
            self.snapshots.replicas.add(replica);
        }
    }

    /// Saves the producer tables that changed since the last snapshot. Returns false if the write failed.
    pub fn save_producers(&self) -> BoxFuture<'_, bool> {
        Box::pin(
            self.save_producers_if(&|it| it.snapshot.unsaved_bytes.load(Ordering::Relaxed) > 0),
        )
    }

    async fn save_producers_if(&self, is_due: &(dyn Fn(&Replica) -> bool + Sync)) -> bool {
        let _saving = self.snapshots.saving.lock().await;
        self.snapshots.unsaved_bytes.store(0, Ordering::Relaxed);
        let mut replicas = self.snapshots.replicas.live();
        replicas.retain(|it| is_due(it));

        let mut saved = self.changed_duplicates();
        let mut bytes = 0;
        let mut rest = replicas.iter();
        while !saved.is_empty() || rest.len() > 0 {
            let mut transactional = Vec::new();
            while bytes < WRITE_BYTES
                && let Some(replica) = rest.next()
            {
                if let Some((table, up_to)) = replica.saved_producers() {
                    let transactions = replica.saved_transactions();
                    bytes += table.len() + transactions.as_ref().map_or(0, |it| it.state.len());
                    transactional.extend(transactions.map(|it| (replica, it)));
                    let partition = replica.id;
                    saved.push(SavedProducers {
                        partition,
                        up_to,
                        table,
                    });
                }
            }

            let written = self
                .node
                .metadata
                .run(move |db| db.save_producers(&saved))
                .await;
            if let Err(error) = written.and(self.save_transactions(transactional).await) {
                tracing::warn!(%error, "could not save the producer snapshots; the next start replays more of the logs");
                // Mark the replicas as dirty again.
                for replica in &replicas {
                    let unsaved = &replica.snapshot.unsaved_bytes;
                    unsaved.fetch_add(1, Ordering::Relaxed);
                }
                return false;
            }

            saved = Vec::new();
            bytes = 0;
        }
        true
    }

    fn changed_duplicates(&self) -> Vec<SavedProducers> {
        let changed = self.gossip_topics().into_iter().filter_map(|topic| {
            // Read the ends before encoding, so that a concurrent append is replayed rather than missed.
            let ends = topic.synced_ends().into_iter();
            Some(SavedProducers {
                partition: duplicates_id(topic.id),
                up_to: Offset::ZERO,
                table: topic.gossip.duplicates.encode_if_changed(ends)?,
            })
        });
        changed.collect()
    }
}
