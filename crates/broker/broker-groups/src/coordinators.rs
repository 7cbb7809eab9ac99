//! Starts and stops this node's coordinators: one for each partition of `__groups` that it leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_api::SilentCoordinator;
use broker_api::error::{GroupError, Outage};
use broker_partitions::replica::Replica;
use broker_partitions::revision::{Revision, RevisionWatcher};
use broker_partitions::topic::Topic;
use broker_topics::applied::Inventory;
use broker_topics::internal::GROUPS_ID;
use futures_util::future::join_all;
use groups::Options;
use model::{LeaderEpoch, PartitionId, PartitionIndex, TopicId, TopicName};
use parking_lot::RwLock;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::Groups;
use super::coordinator::Coordinator;
use super::fallback::FALLBACK_PARTITION;
use super::log::{Loaders, Log, replay_log};
use super::queues::Queues;

const CHECK_INTERVAL: Duration = Duration::from_millis(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const START_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub struct Coordinators {
    running: RwLock<BTreeMap<PartitionIndex, Arc<Coordinator>>>,
    /// Advances whenever a coordinator starts.
    started: Revision,
}

enum StartOutcome {
    All,
    /// This node leads a partition whose inherited log is not fully committed yet.
    Soon,
    /// Some logs could not be read.
    Later,
}

impl Coordinators {
    pub(crate) fn all(&self) -> Vec<Arc<Coordinator>> {
        let running = self.running.read();
        let current = running.values().filter(|groups| groups.is_current());
        current.cloned().collect()
    }

    pub fn groups(&self) -> usize {
        self.all().iter().map(|groups| groups.count()).sum()
    }

    /// Reports a topic's new partition count to all coordinators; 0 means that the topic was deleted.
    pub fn partitions_changed(&self, topic: &Topic, count: u32) {
        for groups in self.all() {
            groups.partitions_changed(topic, count);
        }
    }

    pub fn forget_silent(&self) {
        self.all().iter().for_each(|groups| groups.forget_silent());
    }

    pub fn stop(&self) {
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

    fn stop_deposed(&self) {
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
    pub async fn run_coordinators(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut watcher = self.topics.applied.watcher();
        let mut drivers = JoinSet::new();
        loop {
            watcher.mark_seen();
            let again = match self.start_missing(&mut drivers).await {
                StartOutcome::All => Duration::MAX,
                StartOutcome::Soon => CHECK_INTERVAL,
                StartOutcome::Later => RETRY_INTERVAL,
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

    /// Returns the coordinator of a partition that this node leads, waiting for it to start if necessary.
    pub(crate) async fn local_coordinator(
        &self,
        index: PartitionIndex,
    ) -> Result<Arc<Coordinator>, GroupError> {
        let mut started = self.coordinators.started.watcher();
        let mut changes = self.node.cluster.changes();
        let until = Instant::now() + START_TIMEOUT;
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
            if let Some(why) = self.partition_blocked_reason(index) {
                return unavailable(why);
            }
            tokio::select! {
                biased;
                () = started.changed() => {}
                // Leadership may have moved to another node.
                Ok(()) = changes.changed() => {}
                () = sleep_until(until) => return unavailable(Outage::CoordinatorLoading),
            }
        }
    }

    /// Returns all coordinators of this node, waiting for those that are starting.
    pub async fn local_coordinators(&self) -> Vec<Arc<Coordinator>> {
        let topic = self.topics.any_by_id(GROUPS_ID);
        let partitions = topic.iter().flat_map(|topic| topic.partitions.iter());
        let mine = partitions.filter(|partition| self.leads_groups(partition.index));
        // Wait concurrently: without a majority, every wait may time out.
        let found = join_all(mine.map(|partition| self.local_coordinator(partition.index))).await;
        let mut all = Vec::new();
        for found in found {
            match found {
                Ok(groups) => all.push(groups),
                Err(error) => {
                    tracing::warn!(%error, "a coordinator is unavailable; its groups are missing from the list");
                }
            }
        }
        all.extend(self.coordinators.at(FALLBACK_PARTITION));
        all
    }

    /// Reports this node as unresponsive if some of its coordinators have not started.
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

    async fn start_missing(&self, drivers: &mut JoinSet<()>) -> StartOutcome {
        self.coordinators.stop_deposed();
        let Some(topic) = self.topics.any_by_id(GROUPS_ID) else {
            return StartOutcome::All;
        };
        let mut outcome = StartOutcome::All;
        for partition in topic.partitions.iter() {
            let is_mine = partition.agreed().is_led_by(self.node.id());
            if !is_mine || self.node.is_closed() || self.coordinators.at(partition.index).is_some()
            {
                continue;
            }
            let Some(replica) = partition.led() else {
                outcome = StartOutcome::Soon;
                continue;
            };
            match self.start_coordinator(replica).await {
                Ok(groups) => drop(drivers.spawn(groups.drive())),
                Err(why) => {
                    tracing::error!(partition = %partition.index, why, "could not restore the groups of a partition; retrying");
                    outcome = StartOutcome::Later;
                }
            }
        }
        outcome
    }

    async fn start_coordinator(&self, replica: Arc<Replica>) -> Result<Arc<Coordinator>, String> {
        let (id, epoch) = (replica.id, replica.leader_epoch());
        let (records, bytes) = self.replay_groups(id).await?;
        // Hold the lock so that no topic is created or deleted before the coordinator can be notified of it.
        let inventory = self.topics.applied.inventory.lock().await;
        let groups = self.restored(records, &inventory, epoch, Log::new(replica, bytes));
        self.coordinators.begin(id.index, &groups);
        drop(inventory);
        self.coordinators.started.advance();
        Ok(groups)
    }

    pub(super) fn restored(
        &self,
        Loaders {
            groups: mut records,
            queues,
        }: Loaders,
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
        for (topic, succession) in catalog.successions() {
            records.supersede(topic, succession.next);
        }
        // The local catalog may be stale, so drop commits only for topics that it lists as deleted.
        let coordinator = records.start_keeping(
            self.node.now(),
            options,
            u64::from_ne_bytes(seed),
            self.known_topics(inventory),
            |topic| catalog.is_deleted(topic),
        );
        let log = Arc::new(log);
        let queues = Queues::restored(Arc::clone(&self.queue_services), Arc::clone(&log), queues);
        Arc::new(Coordinator::new(
            coordinator,
            queues,
            epoch,
            log,
            Arc::clone(&self.node),
            Arc::clone(&self.progress),
        ))
    }

    async fn replay_groups(&self, id: PartitionId) -> Result<(Loaders, u64), String> {
        loop {
            let read = self.node.on_disk(move |store| {
                let mut records = Loaders::default();
                let read = replay_log(store, id, |record| records.apply(&record))?;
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

    /// Returns the topics that groups may read: those in the catalog, and stored ones that it does not list yet.
    fn known_topics(&self, inventory: &Inventory) -> Vec<(TopicId, TopicName, u32)> {
        let catalog = self.node.catalog();
        let agreed = catalog
            .topics()
            .filter(|topic| topic.name.holds_user_records());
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
