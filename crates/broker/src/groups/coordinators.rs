//! The coordinators of this node: one for each partition of `__groups` that it leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ::groups::{Options, Restoring};
use futures_util::future::join_all;
use model::{LeaderEpoch, PartitionId, PartitionIndex, TopicId, TopicName};
use parking_lot::RwLock;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::Groups;
use super::coordinator::Coordinator;
use super::log::{Log, read_back};
use super::stand_in::STAND_IN;
use crate::api::SilentCoordinator;
use crate::error::{GroupError, Outage};
use crate::replica::Replica;
use crate::revision::{Revision, RevisionWatcher};
use crate::topic::Topic;
use crate::topics::applied::Inventory;
use crate::topics::internal::GROUPS_ID;

/// How often to check whether a partition that this node leads can be served.
const LOOK_INTERVAL: Duration = Duration::from_millis(5);
/// How often it is tried again to read a log that could not be read.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long a coordinator may take to start before its clients are told.
const START_PATIENCE: Duration = Duration::from_secs(5);

/// The coordinators that run, by their partitions.
#[derive(Debug, Default)]
pub(crate) struct Coordinators {
    running: RwLock<BTreeMap<PartitionIndex, Arc<Coordinator>>>,
    /// Changes when one has started.
    started: Revision,
}

/// Whether all coordinators run that should.
enum Appointed {
    All,
    /// Some wait until everything in their partition is committed.
    Soon,
    /// The log of some cannot be read.
    Later,
}

impl Coordinators {
    /// All that run, in the order of their partitions.
    pub(crate) fn all(&self) -> Vec<Arc<Coordinator>> {
        let running = self.running.read();
        let current = running.values().filter(|groups| groups.is_current());
        current.cloned().collect()
    }

    /// How many groups there are.
    pub(crate) fn groups(&self) -> usize {
        self.all().iter().map(|groups| groups.count()).sum()
    }

    /// Tells them how many partitions a topic has now; 0 once it is gone.
    pub(crate) fn partitions_changed(&self, topic: &Topic, count: u32) {
        for groups in self.all() {
            groups.partitions_changed(topic, count);
        }
    }

    /// Forgets consumers that have not been heard of for long.
    pub(crate) fn forget_silent(&self) {
        self.all().iter().for_each(|groups| groups.forget_silent());
    }

    /// Fails all waiting requests.
    pub(crate) fn stop(&self) {
        let running = std::mem::take(&mut *self.running.write());
        running.values().for_each(|groups| groups.stop());
        self.started.advance();
    }

    pub(super) fn begin(&self, index: PartitionIndex, coordinator: &Arc<Coordinator>) {
        self.running.write().insert(index, Arc::clone(coordinator));
    }

    pub(super) fn at(&self, index: PartitionIndex) -> Option<Arc<Coordinator>> {
        let running = self.running.read();
        let groups = running.get(&index);
        groups.filter(|groups| groups.is_current()).cloned()
    }

    /// Ends those that another node has taken over, or this one in a later epoch.
    fn end_deposed(&self) {
        let mut running = self.running.write();
        running.retain(|_, groups| {
            let is_current = groups.is_current();
            if !is_current {
                groups.stop();
            }
            is_current
        });
    }
}

impl Groups {
    /// Starts and ends coordinators as the leadership of their partitions moves, until it is stopped.
    pub(crate) async fn run_coordinators(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut watcher = self.topics.applied.watcher();
        let mut drivers = JoinSet::new();
        loop {
            watcher.mark_seen();
            let again = match self.appoint(&mut drivers).await {
                Appointed::All => Duration::MAX,
                Appointed::Soon => LOOK_INTERVAL,
                Appointed::Later => RETRY_INTERVAL,
            };
            tokio::select! {
                biased;
                () = stopped.changed() => break,
                () = watcher.changed() => {}
                Some(_) = drivers.join_next() => {}
                () = sleep(again) => {}
            }
        }
        self.coordinators.stop();
        while drivers.join_next().await.is_some() {}
    }

    /// The coordinator of a group whose partition this node leads. One that is about to start is waited for.
    pub(crate) async fn local_coordinator(
        &self,
        index: PartitionIndex,
    ) -> Result<Arc<Coordinator>, GroupError> {
        let mut started = self.coordinators.started.watcher();
        let mut changes = self.node.cluster.changes();
        let until = Instant::now() + START_PATIENCE;
        let unavailable = |why| Err(GroupError::CoordinatorUnavailable(why));
        loop {
            started.mark_seen();
            changes.mark_unchanged();
            if let Some(groups) = self.coordinators.at(index) {
                return Ok(groups);
            }
            if self.node.is_closed() {
                return unavailable(Outage::Stopping);
            }
            if !self.leads_groups(index) {
                return unavailable(Outage::CoordinatorMoved);
            }
            if let Some(why) = self.hindrance_of(index) {
                return unavailable(why);
            }
            tokio::select! {
                biased;
                () = started.changed() => {}
                // This node may have handed the group over to another one.
                Ok(()) = changes.changed() => {}
                () = sleep_until(until) => return unavailable(Outage::CoordinatorLoading),
            }
        }
    }

    /// All coordinators of this node; those that are about to start are waited for.
    pub(crate) async fn local_coordinators(&self) -> Vec<Arc<Coordinator>> {
        let topic = self.topics.any_by_id(GROUPS_ID);
        let partitions = topic.iter().flat_map(|topic| topic.partitions.iter());
        let mine = partitions.filter(|partition| self.leads_groups(partition.index));
        // All at once: without a majority none may start.
        let found = join_all(mine.map(|partition| self.local_coordinator(partition.index))).await;
        let mut all = Vec::new();
        for found in found {
            match found {
                Ok(groups) => all.push(groups),
                Err(error) => tracing::warn!(%error, "some groups are missing in a list"),
            }
        }
        all.extend(self.coordinators.at(STAND_IN));
        all
    }

    /// This node, if some of its coordinators have not started.
    pub(crate) fn late_coordinators(&self) -> Option<SilentCoordinator> {
        let topic = self.topics.any_by_id(GROUPS_ID)?;
        let is_late = |index| self.leads_groups(index) && self.coordinators.at(index).is_none();
        let is_any_late = topic.indexes().any(is_late);
        is_any_late.then(|| SilentCoordinator {
            node: Some(self.node.id()),
            reason: Outage::CoordinatorLoading.to_string(),
        })
    }

    fn leads_groups(&self, index: PartitionIndex) -> bool {
        let catalog = self.node.catalog();
        let topic = catalog.topic_by_id(GROUPS_ID);
        let state = topic.and_then(|topic| topic.partition(index));
        state.is_some_and(|state| state.is_led_by(self.node.id()))
    }

    async fn appoint(&self, drivers: &mut JoinSet<()>) -> Appointed {
        self.coordinators.end_deposed();
        let Some(topic) = self.topics.any_by_id(GROUPS_ID) else {
            return Appointed::All;
        };
        let mut appointed = Appointed::All;
        for partition in topic.partitions.iter() {
            let is_mine = partition.agreed().is_led_by(self.node.id());
            if !is_mine || self.node.is_closed() || self.coordinators.at(partition.index).is_some()
            {
                continue;
            }
            let Some(replica) = partition.led() else {
                appointed = Appointed::Soon;
                continue;
            };
            match self.start_coordinator(replica).await {
                Ok(groups) => drop(drivers.spawn(groups.drive())),
                Err(why) => {
                    tracing::error!(partition = %partition.index, why, "groups cannot be read back; tried again soon");
                    appointed = Appointed::Later;
                }
            }
        }
        appointed
    }

    /// Restores the groups of a partition that this node has begun to lead.
    async fn start_coordinator(&self, replica: Arc<Replica>) -> Result<Arc<Coordinator>, String> {
        let (id, epoch) = (replica.id, replica.leader_epoch());
        let (records, bytes) = self.read_back_groups(id).await?;
        // So that no topic is made or deleted between the look at them and the start.
        let inventory = self.topics.applied.inventory.lock().await;
        let groups = self.restored(records, &inventory, epoch, Log::new(replica, bytes));
        self.coordinators.begin(id.index, &groups);
        drop(inventory);
        self.coordinators.started.advance();
        Ok(groups)
    }

    /// A coordinator that begins with these records.
    pub(super) fn restored(
        &self,
        records: Restoring,
        inventory: &Inventory,
        epoch: LeaderEpoch,
        log: Log,
    ) -> Arc<Coordinator> {
        let mut seed = [0; 8];
        self.node.entropy.fill(&mut seed);
        let options = Options {
            initial_rebalance_delay: self.node.options.initial_rebalance_delay,
            commit_retention: self.node.options.commit_retention,
            ..Options::default()
        };
        let catalog = self.node.catalog();
        // The catalog of a node that was away may be behind: only what it says was deleted is lost.
        let coordinator = records.start_keeping(
            self.node.now(),
            options,
            u64::from_ne_bytes(seed),
            self.known_topics(inventory),
            |topic| catalog.is_deleted(topic),
        );
        Arc::new(Coordinator::new(
            coordinator,
            epoch,
            log,
            Arc::clone(&self.node),
            Arc::clone(&self.progress),
        ))
    }

    async fn read_back_groups(&self, id: PartitionId) -> Result<(Restoring, u64), String> {
        loop {
            let read = self.node.on_disk(move |store| {
                let mut records = Restoring::new();
                let read = read_back(store, id, |record| records.apply(record))?;
                Ok::<_, String>((records, read))
            });
            let (records, read) = read.await.map_err(|error| error.to_string())??;
            let mut is_repaired = false;
            for at in read.damaged {
                is_repaired |= self.replication.repair(id, at).await;
            }
            if !is_repaired {
                return Ok((records, read.bytes));
            }
        }
    }

    /// Topics that groups may read: those of the catalog, and those in the store that it does not know yet.
    fn known_topics(&self, inventory: &Inventory) -> Vec<(TopicId, TopicName, u32)> {
        let catalog = self.node.catalog();
        let agreed = catalog.topics().filter(|topic| topic.name.is_of_users());
        let agreed = agreed.map(|topic| {
            (
                topic.id,
                topic.name.clone(),
                self.topics.partitions_of(topic),
            )
        });
        let rows = inventory.rows.values();
        let unknown = rows.filter(|row| !catalog.is_id_used(row.id));
        let unknown = unknown.map(|row| (row.id, row.name.clone(), row.partitions));
        agreed.chain(unknown).collect()
    }
}
