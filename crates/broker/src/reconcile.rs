//! Makes this node what the catalog says it is: which topics there are, and which of their partitions
//! lie here.
//!
//! One task follows the catalog. For each topic of it there is a [`Topic`] in memory, and for each
//! partition that has a copy here one in the store; `hark.db` remembers which those are. A partition is
//! made in the store first and noted in `hark.db` then, so a crash in between leaves one that is simply
//! made again. A topic that was deleted leaves `hark.db` first and the store then; what a crash leaves
//! behind is dropped at the next start.
//!
//! Records go only when the catalog says that their topic was deleted. A topic that it does not know is
//! kept and not served: the catalog may be behind, or another one than it was.

mod import;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catalog::Catalog;
use model::{NodeId, PartitionIndex, TopicId};
use tokio::time::sleep;

use crate::access::Access;
use crate::error::{Corruption, OpenError, TopicError};
use crate::gossip::Gossip;
use crate::groups::{Groups, carry_over, old_log};
use crate::node::Node;
use crate::revision::RevisionWatcher;
use crate::topic::duplicates::{Duplicates, duplicates_id};
use crate::topic::gossiped::GossipState;
use crate::topic::mode::Kind;
use crate::topic::{GossipedTopic, Topic};
use crate::topics::Topics;
use crate::topics::applied::Inventory;
use crate::topics::internal::{GROUPS_ID, defaults_of};
use crate::topics::replicas::{Failure, Prefill};

/// How long after a failure it is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const DRAIN_INTERVAL: Duration = Duration::from_millis(2);

/// Applies the catalog to this node, and tells gossip and groups what has changed.
#[derive(Debug)]
pub(crate) struct Reconciler {
    pub(crate) node: Arc<Node>,
    pub(crate) access: Arc<Access>,
    pub(crate) topics: Arc<Topics>,
    pub(crate) gossip: Arc<Gossip>,
    pub(crate) groups: Arc<Groups>,
}

impl Reconciler {
    /// Follows the catalog until it is stopped.
    pub(crate) async fn follow_catalog(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut changes = self.node.cluster.changes();
        let mut provisional = self.node.provisional.changes();
        let mut has_told = false;
        loop {
            let catalog = Arc::clone(&changes.borrow_and_update());
            self.access.follow(&catalog);
            let is_reconciled = self.reconcile(catalog).await;
            // The last changes before a crash are in the catalog once this start is.
            if !has_told && self.node.registration.check().is_ok() {
                has_told = true;
                self.tell_unknown(&self.node.catalog()).await;
            }
            let is_done = is_reconciled && has_told;
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                changed = changes.changed() => if changed.is_err() { return },
                () = provisional.changed() => {}
                () = sleep(RETRY_INTERVAL), if !is_done => {}
            }
        }
    }

    /// Makes this node what the catalog says. False when something could not be done and is to be
    /// tried again.
    pub(crate) async fn reconcile(&self, agreed: Arc<Catalog>) -> bool {
        let mut inventory = self.topics.applied.inventory.lock().await;
        let catalog = &*self.node.provisional.view(agreed);
        if self.node.is_closed() {
            return true;
        }
        let is_imported = self.import(catalog, &mut inventory).await;
        let due = self.topics_due(catalog, &inventory);
        let mut has_copies = self.copies_any(&due);
        self.withdraw(catalog, &due, &mut inventory).await;
        for agreed in due.iter().filter_map(|id| catalog.topic_by_id(*id)) {
            let applied = self.apply_topic(agreed, &mut inventory).await;
            self.note(agreed, applied);
        }
        has_copies |= self.copies_any(&due);
        self.add_slots(&mut inventory);
        self.topics.applied.done.raise(catalog.revision());
        if has_copies {
            self.topics.applied.copies.advance();
        }
        is_imported && inventory.undropped.is_empty() && self.topics.applied.is_complete()
    }

    /// The topics that may be other here than in the catalog: those that have changed since the last time, and those
    /// with which something went wrong. All, if it is not known which have changed.
    fn topics_due(&self, catalog: &Catalog, inventory: &Inventory) -> BTreeSet<TopicId> {
        let before = self.topics.applied.done.get();
        let touched = catalog.touched_since(before).filter(|_| before > 0);
        let mut due: BTreeSet<TopicId> = match touched {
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

    /// Whether this node copies a partition of one of these topics from another one.
    fn copies_any(&self, topics: &BTreeSet<TopicId>) -> bool {
        let me = self.node.id();
        let is_replicated = |topic: Arc<Topic>| {
            let mut states = topic.partitions.iter().map(|partition| partition.agreed());
            states.any(|state| state.is_held_by(me) && !state.is_led_by(me))
        };
        let mut topics = topics.iter().filter_map(|id| self.topics.any_by_id(*id));
        topics.any(is_replicated)
    }

    fn note(&self, agreed: &catalog::Topic, applied: Result<(), Failure>) {
        let mut failures = self.topics.applied.failures.lock();
        match applied {
            Ok(()) => {
                failures.remove(&agreed.id);
            }
            Err(failure) => {
                tracing::warn!(topic = %agreed.name, %failure, "could not create this node's part of a topic");
                failures.insert(agreed.id, failure);
            }
        }
    }

    /// Takes away those of these topics that the catalog does not have any more.
    async fn withdraw(
        &self,
        catalog: &Catalog,
        due: &BTreeSet<TopicId>,
        inventory: &mut Inventory,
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
            // The logs of a provisional topic stay until `adoption` has merged them.
            let is_done = !inventory.rows.contains_key(id)
                || !self.node.provisional.contains(*id) && self.drop_topic(*id, inventory).await;
            if is_done {
                inventory.undropped.remove(id);
            } else {
                inventory.undropped.insert(*id);
            }
        }
    }

    /// From now on nobody finds the topic.
    fn close_topic(&self, topic: &Topic, is_deleted: bool) {
        self.topics.remove(topic);
        topic.delete();
        self.topics.applied.failures.lock().remove(&topic.id);
        if is_deleted {
            self.groups.coordinators.partitions_changed(topic, 0);
            tracing::debug!(topic = %topic.name, id = %topic.id, "topic is gone");
        } else {
            tracing::error!(
                topic = %topic.name, id = %topic.id,
                "the catalog does not know this topic any more; its records are kept and not served"
            );
        }
    }

    /// Drops what this node has of a deleted topic.
    async fn drop_topic(&self, id: TopicId, inventory: &mut Inventory) -> bool {
        if let Err(error) = self.node.metadata.run(move |db| db.delete_topic(id)).await {
            tracing::warn!(%id, %error, "a deleted topic still stands in hark.db; tried again later");
            return false;
        }
        let Some(row) = inventory.rows.remove(&id) else {
            return true;
        };
        inventory
            .saved_producers
            .retain(|partition, _| partition.topic != id);
        let ids = row.held_ids();
        let dropped = self
            .node
            .change_store(move |store| store.drop_partitions(&ids));
        if let Err(error) = dropped.await {
            // The topic is gone for everybody; its bytes go at the next start.
            tracing::warn!(topic = %row.name, %error, "records of a deleted topic are still on disk");
        }
        true
    }

    /// Drops what earlier deletions left in the store.
    pub(crate) async fn drop_strays(&self, catalog: &Catalog) -> Result<(), TopicError> {
        let inventory = self.topics.applied.inventory.lock().await;
        let mut deleted = self.node.store.partitions();
        deleted.retain(|id| {
            let row = inventory.rows.get(&id.topic);
            let is_held = row.is_some_and(|row| row.held.contains(&id.index));
            // Of a known topic: a start or a move that broke off.
            !is_held && *id != old_log() && catalog.is_id_used(id.topic)
        });
        if deleted.is_empty() {
            return Ok(());
        }
        tracing::info!(
            partitions = deleted.len(),
            "dropping what deleted topics and moved copies left"
        );
        self.node
            .change_store(move |store| store.drop_partitions(&deleted))
            .await
    }
    /// Says which topics are on this disk and in no catalog.
    async fn tell_unknown(&self, catalog: &Catalog) {
        let inventory = self.topics.applied.inventory.lock().await;
        let stored = self.node.store.partitions().into_iter();
        let stored = stored.filter(|id| *id != old_log()).map(|id| id.topic);
        let stored: BTreeSet<TopicId> = stored.chain(inventory.rows.keys().copied()).collect();
        for id in stored.iter().filter(|id| !catalog.is_id_used(**id)) {
            let name = inventory.rows.get(id).map(|row| row.name.as_str());
            tracing::error!(
                %id, name,
                "the catalog does not know this topic; its records are kept and not served"
            );
        }
    }

    /// Makes this node's part of a topic what the catalog says.
    pub(super) async fn apply_topic(
        &self,
        agreed: &Arc<catalog::Topic>,
        inventory: &mut Inventory,
    ) -> Result<(), Failure> {
        let known = self.topics.any_by_id(agreed.id);
        if let Some(topic) = &known
            && (Arc::ptr_eq(&topic.agreed(), agreed) || topic.agreed() == *agreed)
            && self.topics.applied.failure(agreed.id).is_none()
        {
            return Ok(());
        }
        let topic = known
            .clone()
            .unwrap_or_else(|| self.new_topic(agreed, inventory));
        if agreed.name.is_former() && !topic.is_former() {
            topic.state.superseded.store(true, Ordering::SeqCst);
            self.topics.retire(&topic);
        }
        // Before anything is made, so that no partition takes a batch under an old leader epoch.
        let copies = self.node.catalog().copies_of(agreed.id);
        let (me, now) = (self.node.id(), self.node.now());
        topic.agree(Arc::clone(agreed), copies, me, now);
        if known.is_some() {
            self.topics.index_replicas(&topic);
        }
        let gossiped = topic.gossiped();
        let mine = match &gossiped {
            Some(topic) => self.known_logs(topic, inventory),
            None => missing_replicas(&topic, me),
        };
        let prefill = (topic.id == GROUPS_ID).then_some(carry_over as Prefill);
        let opened = self
            .topics
            .open_replicas(&topic, agreed, &mine, inventory, prefill)
            .await;
        if known.is_none() {
            self.topics.insert(&topic);
            self.topics.index_replicas(&topic);
            if let Some(topic) = &gossiped {
                self.gossip.enter_topic(topic);
            }
            let partitions = self.topics.partitions_of(agreed);
            if !topic.name.is_internal() {
                self.groups
                    .coordinators
                    .partitions_changed(&topic, partitions);
                self.topics.expected.notify(&topic.name);
                if self.gossip.has_subscription(&topic.name) {
                    self.gossip.interests.changed.notify_one();
                }
            }
            tracing::debug!(topic = %topic.name, id = %topic.id, partitions, "topic is known");
        } else {
            // Who waits may find a partition where there was none.
            topic.waiters.notify_all();
            if agreed.name.is_former() {
                // Groups that have not read all of it know it by its other name.
                let partitions = self.topics.partitions_of(agreed);
                self.groups
                    .coordinators
                    .partitions_changed(&topic, partitions);
            }
        }
        opened
    }

    fn new_topic(&self, agreed: &Arc<catalog::Topic>, inventory: &mut Inventory) -> Arc<Topic> {
        let saved = inventory.saved_producers.remove(&duplicates_id(agreed.id));
        let duplicates = saved.and_then(|saved| Duplicates::decode(&saved.table));
        let name = self.node.catalog().public_name(agreed);
        let is_signed = self.node.catalog().is_signed(agreed.id);
        let gossip = || GossipState::new(is_signed, duplicates.unwrap_or_default());
        Arc::new(Topic::new(
            Arc::clone(agreed),
            name,
            Kind::new(agreed.mode, gossip),
            self.node.id(),
            defaults_of(&agreed.name, &self.node.options),
            self.topics.shared.waiters(),
        ))
    }

    /// The logs of a topic that are on this disk and not open.
    fn known_logs(&self, topic: &GossipedTopic, inventory: &Inventory) -> Vec<PartitionIndex> {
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

    /// Gives each gossiped topic a partition for every node that has joined.
    fn add_slots(&self, inventory: &mut Inventory) {
        let slots = self.node.catalog().slots();
        if std::mem::replace(&mut inventory.slots, slots) == slots {
            return;
        }
        for topic in self.topics.gossiped() {
            topic.grow(slots);
            if !topic.name.is_internal() {
                self.groups.coordinators.partitions_changed(&topic, slots);
            }
        }
    }

    /// Serves what the catalog says, as far as this node knows it. What cannot be made now is made
    /// later; what is there and cannot be read stops the start.
    pub(crate) async fn open_topics(&self) -> Result<(), OpenError> {
        let catalog = self.node.cluster.catalog();
        let dropped = self.drop_strays(&catalog).await;
        dropped.map_err(|error| OpenError::Corrupt(Corruption::Unreadable(error.to_string())))?;
        self.reconcile(catalog).await;
        // What was made before this node belonged to the cluster is in the catalog only now.
        self.reconcile(self.node.cluster.catalog()).await;
        self.topics.applied.check()
    }
}

/// Refuses further batches, and waits until the accepted ones are on disk or lost.
async fn drain(topic: &Topic) {
    topic.state.superseded.store(true, Ordering::SeqCst);
    while !topic.replicas().all(|log| log.is_written()) {
        sleep(DRAIN_INTERVAL).await;
    }
}

/// The partitions that are to be on this node and are not.
fn missing_replicas(topic: &Topic, me: NodeId) -> Vec<PartitionIndex> {
    let partitions = topic.partitions.iter();
    let missing = partitions.filter(|partition| {
        partition.replica().is_none() && partition.agreed().replicas.contains(&me)
    });
    missing.map(|partition| partition.index).collect()
}
