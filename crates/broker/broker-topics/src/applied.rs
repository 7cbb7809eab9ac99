//! Tracks the catalog revision that this node has applied, and the replicas in its store.

use std::collections::HashMap;
use std::sync::Arc;

use broker_api::error::{Corruption, OpenError, TopicError};
use broker_partitions::metadata::{SavedProducers, TopicRow};
use broker_partitions::revision::{RevisionCounter, RevisionWatcher};
use broker_partitions::topic::Topic;
use futures_util::future::BoxFuture;
use model::{Offset, PartitionId, TopicId};
use parking_lot::Mutex;
use sorted::{SortedMap, SortedSet};

use super::Topics;
use super::followed::FollowedTopicChanges;
use super::replicas::ReplicaOpenError;

/// A revision that no catalog reaches. Set at shutdown to release all waiters.
const NEVER_AGAIN: u64 = u64::MAX;

#[derive(Debug, Default)]
pub struct AppliedCatalog {
    /// Locked while replicas are created or dropped.
    pub inventory: tokio::sync::Mutex<StoreInventory>,
    /// The catalog revision that this node has applied.
    pub done: RevisionCounter,
    pub followed: FollowedTopicChanges,
    /// Topics whose local replicas could not be opened, with the cause.
    pub failures: Mutex<SortedMap<TopicId, ReplicaOpenError>>,
}

/// The contents of the store according to `hark.db`.
#[derive(Debug, Default)]
pub struct StoreInventory {
    pub rows: SortedMap<TopicId, TopicRow>,
    /// The partitions of leader-mode predecessors of gossip topics that this node has copied, although the catalog does
    /// not list it as one of their replicas.
    pub copies: SortedSet<PartitionId>,
    /// The producer snapshots of partitions that are not open yet.
    pub saved_producers: HashMap<PartitionId, SavedProducers>,
    /// The offsets from which message ids are replayed for deduplication, for partitions that are not open yet.
    pub id_windows: HashMap<PartitionId, Offset>,
    /// True while `hark.db` has topics from before this node was in a cluster that the catalog has yet to import.
    pub is_import_due: bool,
    /// Deleted topics whose local data remains, because updating `hark.db` failed.
    pub undropped: SortedSet<TopicId>,
    /// The number of origin logs (one per node slot) for which the open gossip topics have partitions.
    pub slots: u32,
}

impl Topics {
    /// Drops replicas that the catalog has moved to other nodes. Call it only after this process has registered with
    /// the cluster. Until then, its catalog may be stale and lack assignments to this node.
    pub async fn drop_moved(&self) {
        let StoreInventory { rows, copies, .. } = &mut *self.applied.inventory.lock().await;
        let catalog = self.node.catalog();
        let me = self.node.id();
        for row in rows.values_mut() {
            let mut moved = row.held_ids();
            moved.retain(|id| !copies.contains(id));
            moved.retain(|id| catalog.partition(*id).is_some_and(|it| !it.is_held_by(me)));
            if !moved.is_empty()
                && !self.node.is_closed()
                && let Some(topic) = self.any_by_id(row.id)
            {
                self.drop_replicas(&topic, row, moved.into()).await;
            }
        }
    }

    /// Removes replicas from `hark.db`, then from the store. After a failure, the next start drops the leftovers.
    pub fn drop_replicas<'a>(
        &'a self,
        topic: &'a Topic,
        row: &'a mut TopicRow,
        ids: Arc<[PartitionId]>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            for id in ids.iter() {
                row.held.remove(&id.index);
                topic.partition(id.index).inspect(|it| it.drop_replica());
            }
            let released = Arc::clone(&ids);
            let partitions = ids.len();
            let dropped = async {
                let node = &self.node;
                node.metadata.run(move |db| db.release(&released)).await?;
                node.change_store(move |it| it.drop_partitions(&ids)).await
            };
            let topic = &topic.name;
            match dropped.await {
                Ok(()) => tracing::info!(%topic, partitions, "dropped unneeded replicas"),
                Err(error) => tracing::warn!(%topic, %error, "could not drop unneeded replicas"),
            }
        })
    }
}

impl AppliedCatalog {
    pub(crate) fn new(inventory: StoreInventory) -> Self {
        Self {
            inventory: tokio::sync::Mutex::new(inventory),
            ..Self::default()
        }
    }

    /// Waits until this node has applied `revision`, or is shutting down.
    pub async fn reached(&self, revision: u64) {
        self.done.reached(revision).await;
    }

    pub fn watcher(&self) -> RevisionWatcher {
        self.done.watcher()
    }

    pub fn revision(&self) -> u64 {
        self.done.get()
    }

    pub fn failure(&self, topic: TopicId) -> Option<TopicError> {
        let failures = self.failures.lock();
        failures.get(&topic).cloned().map(TopicError::from)
    }

    pub fn stop(&self) {
        self.done.raise(NEVER_AGAIN);
    }

    /// Fails if any stored partition was unreadable at startup.
    pub fn check(&self) -> Result<(), OpenError> {
        for failure in self.failures.lock().values() {
            if let ReplicaOpenError::Unreadable(why) = failure {
                return Err(OpenError::Corrupt(Corruption::Unreadable(why.clone())));
            }
        }
        Ok(())
    }

    pub fn is_complete(&self) -> bool {
        self.failures.lock().is_empty()
    }
}
