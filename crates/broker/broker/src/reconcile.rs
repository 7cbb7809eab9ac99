//! Applies the catalog to this node: opens, creates and drops topics and their local replicas.
//!
//! One task watches the catalog. Each topic gets a [`Topic`] in memory, and each local replica gets a partition in the
//! store, which `hark.db` records. A partition is created in the store before it is recorded, so after a crash in
//! between it is simply created again. A deleted topic is removed from `hark.db` before the store, and the next boot
//! drops any leftovers.
//!
//! Records are dropped only if the catalog lists their topic as deleted. An unknown topic is kept but not served,
//! because the catalog may be stale or may have been replaced.

mod import;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_access::AccessControl;
use broker_api::TimestampRules;
use broker_api::error::{Corruption, OpenError, TopicError};
use broker_gossip::Gossip;
use broker_groups::{Groups, legacy_log, migrate_legacy_groups};
use broker_partitions::node::Node;
use broker_partitions::revision::RevisionWatcher;
use broker_partitions::topic::duplicates::{DuplicateTracker, duplicates_id};
use broker_partitions::topic::gossiped::GossipState;
use broker_partitions::topic::mode::ModeState;
use broker_partitions::topic::{GossipTopic, Topic};
use broker_schedule::LOCAL_LOG;
use broker_topics::Topics;
use broker_topics::applied::StoreInventory;
use broker_topics::internal::{GROUPS_ID, defaults_of};
use broker_topics::replicas::{PrefillHook, ReplicaOpenError};
use catalog::Catalog;
use model::{NodeId, PartitionIndex, TopicId};
use sorted::SortedSet;
use tokio::time::sleep;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Reconciler {
    pub(crate) node: Arc<Node>,
    pub(crate) access: Arc<AccessControl>,
    pub(crate) topics: Arc<Topics>,
    pub(crate) gossip: Arc<Gossip>,
    pub(crate) groups: Arc<Groups>,
}

impl Reconciler {
    pub(crate) async fn follow_catalog(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut changes = self.node.cluster.changes();
        let mut provisional = self.node.provisional.changes();
        let mut has_logged_unknown = false;
        loop {
            let catalog = Arc::clone(&changes.borrow_and_update());
            self.access.on_catalog_change(&catalog);
            let is_reconciled = self.reconcile(catalog).await;
            // Wait for registration: before it, a stale catalog could make existing topics look unknown.
            if !has_logged_unknown && self.node.registration.check().is_ok() {
                has_logged_unknown = true;
                self.log_unknown_topics(&self.node.catalog()).await;
            }
            let is_done = is_reconciled && has_logged_unknown;
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                changed = changes.changed() => if changed.is_err() { return },
                () = provisional.changed() => {}
                () = sleep(RETRY_INTERVAL), if !is_done => {}
            }
        }
    }

    /// Applies one catalog to this node. Returns false if a step failed and must be retried.
    pub(crate) async fn reconcile(&self, agreed: Arc<Catalog>) -> bool {
        let mut inventory = self.topics.applied.inventory.lock().await;
        let catalog = &*self.node.provisional.view(agreed);
        if self.node.is_closed() {
            return true;
        }
        self.topics.shared.rollback.set(catalog.rolled_back_at());
        let is_imported = self.import(catalog, &mut inventory).await;
        let due = self.topics_due(catalog, &inventory);
        let mut has_followers = self.follows_any(&due);
        self.withdraw(catalog, &due, &mut inventory).await;
        for agreed in due.iter().filter_map(|id| catalog.topic_by_id(*id)) {
            let applied = self.apply_topic(agreed, &mut inventory).await;
            self.record_outcome(agreed, applied);
        }
        has_followers |= self.follows_any(&due);
        self.add_slots(&mut inventory);
        self.topics.applied.done.raise(catalog.revision());
        if has_followers {
            self.topics.applied.followed.add(&due);
        }
        is_imported && inventory.undropped.is_empty() && self.topics.applied.is_complete()
    }

    /// Returns the topics that have changed or failed since the last pass, or all topics if the changes are unknown.
    fn topics_due(&self, catalog: &Catalog, inventory: &StoreInventory) -> SortedSet<TopicId> {
        let before = self.topics.applied.done.get();
        let touched = catalog.touched_since(before).filter(|_| before > 0);
        let mut due: SortedSet<TopicId> = match touched {
            Some(touched) => touched.collect(),
            None => {
                let known = self.topics.with_internal();
                let known = known.iter().map(|topic| topic.id);
                let agreed = catalog.topics().map(|topic| topic.id);
                agreed
                    .chain(known)
                    .chain(inventory.rows.keys().copied())
                    .collect()
            }
        };
        due.extend(self.topics.applied.failures.lock().keys());
        due.extend(&inventory.undropped);
        due.extend(self.node.provisional.ids());
        due
    }

    fn follows_any(&self, topics: &SortedSet<TopicId>) -> bool {
        let me = self.node.id();
        let is_followed = |topic: Arc<Topic>| {
            let mut states = topic.partitions.iter().map(|partition| partition.agreed());
            states.any(|state| state.is_held_by(me) && !state.is_led_by(me))
        };
        let mut topics = topics.iter().filter_map(|id| self.topics.any_by_id(*id));
        topics.any(is_followed)
    }

    fn record_outcome(&self, agreed: &catalog::Topic, applied: Result<(), ReplicaOpenError>) {
        let mut failures = self.topics.applied.failures.lock();
        match applied {
            Ok(()) => {
                failures.remove(&agreed.id);
            }
            Err(failure) => {
                tracing::warn!(topic = %agreed.name, %failure, "could not create this node's replicas of a topic; retrying");
                failures.insert(agreed.id, failure);
            }
        }
    }

    /// Closes the `due` topics that the catalog no longer lists, and drops the deleted ones from disk.
    async fn withdraw(
        &self,
        catalog: &Catalog,
        due: &SortedSet<TopicId>,
        inventory: &mut StoreInventory,
    ) {
        let is_gone = |id: &&TopicId| catalog.topic_by_id(**id).is_none();
        for topic in due.iter().filter(is_gone) {
            if let Some(topic) = self.topics.any_by_id(*topic) {
                if self.node.provisional.contains(topic.id) {
                    drain(&topic).await;
                }
                self.close_topic(&topic, catalog.is_deleted(topic.id));
            }
        }
        for id in due.iter().filter(|id| catalog.is_deleted(**id)) {
            // A provisional topic, which was created without a majority, counts as deleted if another topic has taken
            // its name. Its logs stay until `TopicAdopter` has merged them into that topic.
            let is_done = !inventory.rows.contains_key(id)
                || !self.node.provisional.contains(*id) && self.drop_topic(*id, inventory).await;
            if is_done {
                inventory.undropped.remove(id);
            } else {
                inventory.undropped.insert(*id);
            }
        }
    }

    /// Unregisters a topic, so that requests no longer find it.
    fn close_topic(&self, topic: &Arc<Topic>, is_deleted: bool) {
        // The messages of a provisional topic are not discarded, but merged into the topic that has taken its name.
        let is_discarded = is_deleted && !self.node.provisional.contains(topic.id);
        if let Some(topic) = topic.as_gossip().filter(|_| is_discarded) {
            self.gossip.on_topic_deleted(&topic);
        }
        self.topics.remove(topic);
        topic.delete();
        self.topics.applied.failures.lock().remove(&topic.id);
        if is_deleted {
            self.groups.partitions_changed(topic, 0);
            tracing::debug!(topic = %topic.name, id = %topic.id, "topic is gone");
        } else {
            tracing::error!(
                topic = %topic.name, id = %topic.id,
                "the catalog does not know this topic any more; its records are kept and not served"
            );
        }
    }

    /// Drops a deleted topic from `hark.db` and the store. Returns false if that must be retried.
    pub(crate) async fn drop_topic(&self, id: TopicId, inventory: &mut StoreInventory) -> bool {
        if let Err(error) = self.node.metadata.run(move |db| db.delete_topic(id)).await {
            tracing::warn!(%id, %error, "could not remove a deleted topic from hark.db; retrying");
            return false;
        }
        let Some(row) = inventory.rows.remove(&id) else {
            return true;
        };
        inventory
            .saved_producers
            .retain(|partition, _| partition.topic != id);
        inventory.copies.retain(|partition| partition.topic != id);
        let ids = row.held_ids();
        let dropped = self
            .node
            .change_store(move |store| store.drop_partitions(&ids));
        if let Err(error) = dropped.await {
            // The topic is already unreachable, and the next boot frees its disk space.
            tracing::warn!(topic = %row.name, %error, "records of a deleted topic are still on disk");
        }
        true
    }

    /// Drops the partitions that interrupted deletions and moves left in the store.
    pub(crate) async fn drop_orphaned_partitions(
        &self,
        catalog: &Catalog,
    ) -> Result<(), TopicError> {
        let inventory = self.topics.applied.inventory.lock().await;
        let mut deleted = self.node.store.partitions();
        deleted.retain(|id| {
            let row = inventory.rows.get(&id.topic);
            let is_held = row.is_some_and(|row| row.held.contains(&id.index));
            // A partition that `hark.db` does not list is left over from an interrupted creation, move or deletion.
            !is_held && *id != legacy_log() && catalog.is_id_used(id.topic)
        });
        if deleted.is_empty() {
            return Ok(());
        }
        tracing::info!(
            partitions = deleted.len(),
            "dropping partitions left by deleted topics and moved replicas"
        );
        self.node
            .change_store(move |store| store.drop_partitions(&deleted))
            .await
    }
    async fn log_unknown_topics(&self, catalog: &Catalog) {
        let inventory = self.topics.applied.inventory.lock().await;
        let stored = self.node.store.partitions().into_iter();
        let stored =
            stored.filter(|id| ![legacy_log(), LOCAL_LOG, broker_mqtt::LOCAL_LOG].contains(id));
        let stored = stored.map(|id| id.topic);
        let stored: SortedSet<TopicId> = stored.chain(inventory.rows.keys().copied()).collect();
        for id in stored.iter().filter(|id| !catalog.is_id_used(**id)) {
            let name = inventory.rows.get(id).map(|row| row.name.as_str());
            tracing::error!(
                %id, name,
                "the catalog does not know this topic; its records are kept and not served"
            );
        }
    }

    /// Updates one topic from its catalog entry, and opens its missing local replicas.
    pub(super) async fn apply_topic(
        &self,
        agreed: &Arc<catalog::Topic>,
        inventory: &mut StoreInventory,
    ) -> Result<(), ReplicaOpenError> {
        let existing = self.topics.any_by_id(agreed.id);
        if let Some(topic) = &existing
            && (Arc::ptr_eq(&topic.agreed(), agreed) || topic.agreed() == *agreed)
            && self.topics.applied.failure(agreed.id).is_none()
        {
            return Ok(());
        }

        let topic = existing
            .clone()
            .unwrap_or_else(|| self.new_topic(agreed, inventory));
        if agreed.name.is_predecessor() && !topic.is_closed() {
            topic.state.closed.store(true, Ordering::SeqCst);
            self.topics.retire(&topic);
        }

        // Update the leaders before opening replicas, so that no partition accepts a batch under an old leader epoch.
        let copies = self.node.catalog().replication_of(agreed.id);
        let me = self.node.id();
        let now = self.node.now();
        let is_hidden = self.node.catalog().restoring(agreed.id).is_some();
        let has_grown = agreed.partitions.len() > topic.partitions.len();
        topic.set_timestamp_rules(TimestampRules::of(
            self.node.catalog().properties_of(agreed.id),
        ));
        topic.agree(Arc::clone(agreed), copies, me, now);
        topic.set_deletes_consumed(self.node.catalog().deletes_consumed(agreed.id));
        if existing.is_some() {
            self.topics.index_replicas(&topic);
        }

        let gossip_topic = topic.as_gossip();
        let mine = match &gossip_topic {
            Some(topic) => self.unopened_logs(topic, inventory),
            None => missing_replicas(&self.node.catalog(), &topic, inventory, me),
        };
        let prefill = (topic.id == GROUPS_ID).then_some(migrate_legacy_groups as PrefillHook);
        let opened = self
            .topics
            .open_replicas(&topic, agreed, &mine, inventory, prefill)
            .await;
        self.topics.apply_offsets(&topic);

        if existing.is_none() {
            self.topics.insert(&topic, is_hidden);
            self.topics.index_replicas(&topic);
            if let Some(topic) = &gossip_topic {
                self.gossip.register_topic(topic);
            }

            let partitions = self.topics.partitions_of(agreed);
            if !topic.name.is_internal() {
                self.groups.partitions_changed(&topic, partitions);
                self.topics.expected.notify(&topic.name);
                if self.gossip.has_subscription(&topic.name) {
                    self.gossip.interests.changed.notify_one();
                }
            }
            tracing::debug!(topic = %topic.name, id = %topic.id, partitions, "topic is known");
        } else {
            let was_hidden =
                !is_hidden && topic.is_listed() && self.topics.by_name(&topic.name).is_none();
            if was_hidden {
                self.reveal(&topic);
            }

            // Waiting readers may now find a local replica.
            topic.waiters.notify_all();
            if has_grown || agreed.name.is_predecessor() {
                // Notify the groups, so that they assign the added partitions. Groups that are still reading a
                // predecessor also need its new internal name.
                let partitions = self.topics.partitions_of(agreed);
                self.groups.partitions_changed(&topic, partitions);
            }
        }

        opened
    }

    /// Makes a topic that was hidden during its restore visible under its name.
    fn reveal(&self, topic: &Arc<Topic>) {
        self.topics.insert(topic, false);
        self.topics.expected.notify(&topic.name);
        self.gossip.interests.changed.notify_one();
    }

    fn new_topic(
        &self,
        agreed: &Arc<catalog::Topic>,
        inventory: &mut StoreInventory,
    ) -> Arc<Topic> {
        let saved = inventory.saved_producers.remove(&duplicates_id(agreed.id));
        let duplicates = saved.and_then(|saved| DuplicateTracker::decode(&saved.table));
        let name = self.node.catalog().public_name(agreed);
        let is_signed = self.node.catalog().is_signed(agreed.id);
        let memory = self.node.budget.duplicates.share();
        let gossip = || GossipState::new(is_signed, duplicates.unwrap_or_default().within(memory));
        let mut topic = Topic::new(
            Arc::clone(agreed),
            name,
            ModeState::new(agreed.mode, gossip),
            self.node.id(),
            defaults_of(&agreed.name, &self.node.options),
            self.topics.shared.waiters(),
        );
        topic.may_stamp = self.topics.may_stamp(&topic);
        Arc::new(topic)
    }

    fn unopened_logs(
        &self,
        topic: &GossipTopic,
        inventory: &StoreInventory,
    ) -> Vec<PartitionIndex> {
        let slots = self.node.catalog().slots();
        let held = inventory.rows.get(&topic.id).map(|row| &row.held);
        let held: Vec<PartitionIndex> = held.into_iter().flatten().copied().collect();
        let last = held.last().map(|PartitionIndex(last)| last + 1);
        topic.grow(slots.max(last.unwrap_or_default()));
        let is_missing = |index: &PartitionIndex| {
            topic
                .partition(*index)
                .is_some_and(|partition| partition.replica().is_none())
        };
        held.into_iter().filter(is_missing).collect()
    }

    /// Grows each gossip topic to one partition per slot. Each node that joins gets a new slot, which is the index of
    /// its origin log.
    fn add_slots(&self, inventory: &mut StoreInventory) {
        let slots = self.node.catalog().slots();
        if std::mem::replace(&mut inventory.slots, slots) == slots {
            return;
        }
        for topic in self.topics.gossip_topics() {
            topic.grow(slots);
            self.topics.apply_offsets(&topic);
            if !topic.name.is_internal() {
                self.groups.partitions_changed(&topic, slots);
            }
        }
    }

    /// Opens the topics of the local catalog at startup. Replicas that cannot be created are retried later, but an
    /// unreadable existing replica fails the startup.
    pub(crate) async fn open_topics(&self) -> Result<(), OpenError> {
        let catalog = self.node.cluster.catalog();
        let dropped = self.drop_orphaned_partitions(&catalog).await;
        dropped.map_err(|error| OpenError::Corrupt(Corruption::Unreadable(error.to_string())))?;
        self.reconcile(catalog).await;
        let restored = self.gossip.restore_progress().await;
        restored.map_err(|error| OpenError::Corrupt(Corruption::Unreadable(error.to_string())))?;
        // The first pass may have imported topics from before this node joined the cluster.
        self.reconcile(self.node.cluster.catalog()).await;
        self.topics.applied.check()
    }
}

/// Rejects further batches, and waits until the accepted ones are on disk or have failed.
async fn drain(topic: &Topic) {
    topic.state.closed.store(true, Ordering::SeqCst);
    let is_written = || topic.replicas().all(|log| log.is_written());
    topic.waiters.changes.until(is_written).await;
}

/// Returns the replicas to create. A partition of a successor gets no replica until its start offset is known.
fn missing_replicas(
    catalog: &Catalog,
    topic: &Topic,
    inventory: &StoreInventory,
    me: NodeId,
) -> Vec<PartitionIndex> {
    let missing = topic.partitions.iter().filter(|partition| {
        let id = topic.partition_id(partition.index);
        partition.replica().is_none()
            && (inventory.copies.contains(&id) || partition.agreed().is_held_by(me))
            && !catalog.span(id).is_pending()
    });
    missing.map(|partition| partition.index).collect()
}
