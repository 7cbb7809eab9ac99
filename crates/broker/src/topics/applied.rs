//! How far this node has applied the catalog, and which replicas its store holds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{PartitionId, TopicId};
use parking_lot::Mutex;

use super::Topics;
use super::replicas::Failure;
use crate::error::{Corruption, OpenError, TopicError};
use crate::metadata::{SavedProducers, TopicRow};
use crate::revision::{News, Revision};
use crate::topic::Topic;

/// A revision that no catalog reaches: nobody reconciles any more.
const NEVER_AGAIN: u64 = u64::MAX;

/// How far this node is what the catalog says.
#[derive(Debug)]
pub(crate) struct Applied {
    /// Held while anything is made or dropped.
    pub(crate) inventory: tokio::sync::Mutex<Inventory>,
    /// The revision that this node's topics are of.
    pub(crate) done: Revision,
    /// Grows when a topic has changed of which this node copies something from another one.
    pub(crate) copies: Revision,
    /// Topics whose part here is not made, and why.
    pub(crate) failures: Mutex<BTreeMap<TopicId, Failure>>,
}

/// What is in the store, as `hark.db` says.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    pub(crate) rows: BTreeMap<TopicId, TopicRow>,
    /// Of partitions that were not opened yet.
    pub(crate) saved_producers: BTreeMap<PartitionId, SavedProducers>,
    /// Whether topics that were made before there was a cluster have yet to be told to it.
    pub(crate) is_import_due: bool,
    /// Deleted topics of which something is left here, because `hark.db` did not take the change.
    pub(crate) undropped: BTreeSet<TopicId>,
    /// For how many nodes the gossiped topics have a partition.
    pub(crate) slots: u32,
}

impl Topics {
    /// Drops replicas that the catalog has moved to other nodes. Call it once this start is registered: an older
    /// catalog may not know yet what belongs here.
    pub(crate) async fn drop_moved(&self) {
        let mut inventory = self.applied.inventory.lock().await;
        let (catalog, me) = (self.node.catalog(), self.node.id());
        for row in inventory.rows.values_mut() {
            let mut moved = row.held_ids();
            moved.retain(|id| catalog.partition(*id).is_some_and(|it| !it.is_held_by(me)));
            if !moved.is_empty()
                && !self.node.is_closed()
                && let Some(topic) = self.any_by_id(row.id)
            {
                self.drop_replicas(&topic, row, moved.into()).await;
            }
        }
    }

    /// Removes replicas from `hark.db`, then from the store. The next start drops what a failure leaves.
    pub(crate) async fn drop_replicas(
        &self,
        topic: &Topic,
        row: &mut TopicRow,
        ids: Arc<[PartitionId]>,
    ) {
        for id in ids.iter() {
            row.held.remove(&id.index);
            topic.partition(id.index).inspect(|it| it.drop_copy());
        }
        let (released, partitions) = (Arc::clone(&ids), ids.len());
        let dropped = async {
            self.node
                .metadata
                .run(move |db| db.release(&released))
                .await?;
            self.node
                .change_store(move |it| it.drop_partitions(&ids))
                .await
        };
        let topic = &topic.name;
        match dropped.await {
            Ok(()) => tracing::info!(%topic, partitions, "dropped copies that other nodes keep"),
            Err(error) => tracing::warn!(%topic, %error, "could not drop unneeded copies"),
        }
    }
}

impl Applied {
    pub(crate) fn new(inventory: Inventory) -> Self {
        Self {
            inventory: tokio::sync::Mutex::new(inventory),
            done: Revision::default(),
            copies: Revision::default(),
            failures: Mutex::default(),
        }
    }

    /// Waits until this node's topics are at least as new as this revision of the catalog, or nobody
    /// sees to it any more.
    pub(crate) async fn reached(&self, revision: u64) {
        self.done.reached(revision).await;
    }

    /// Signals whenever this node's topics have changed.
    pub(crate) fn news(&self) -> News {
        self.done.news()
    }

    /// Signals when this node may have to copy something else than before: to find out costs a look at all topics.
    pub(crate) fn news_of_copies(&self) -> News {
        self.copies.news()
    }

    /// The revision that this node's topics are of.
    pub(crate) fn revision(&self) -> u64 {
        self.done.get()
    }

    /// Why this node's part of a topic is not made, if it is not.
    pub(crate) fn failure(&self, topic: TopicId) -> Option<TopicError> {
        let failures = self.failures.lock();
        failures.get(&topic).cloned().map(TopicError::from)
    }

    /// Ends all waits.
    pub(crate) fn stop(&self) {
        self.done.raise(NEVER_AGAIN);
    }

    /// What stopped a broker that was just opened from serving what it has.
    pub(crate) fn check(&self) -> Result<(), OpenError> {
        let failures = self.failures.lock();
        let mut unreadable = failures.values().filter_map(|failure| match failure {
            Failure::Unreadable(why) => Some(why.clone()),
            Failure::Topic(_) => None,
        });
        unreadable.next().map_or(Ok(()), |why| {
            Err(OpenError::Corrupt(Corruption::Unreadable(why)))
        })
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.failures.lock().is_empty()
    }
}
