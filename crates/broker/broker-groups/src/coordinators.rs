//! Restores and finds this node's coordinators: one for each partition of `__groups` that it leads.

use std::sync::Arc;
use std::time::Duration;

use broker_api::UnreachableCoordinator;
use broker_api::error::{GroupError, Outage};
use broker_coordinator::{
    CoordinatedService, CoordinatorTask, LoadFuture, NoCoordinatorReason, StateLog,
};
use broker_partitions::revision::RevisionWatcher;
use broker_partitions::topic::Topic;
use broker_topics::applied::StoreInventory;
use futures_util::FutureExt as _;
use groups::Options;
use model::{PartitionIndex, TopicId, TopicName};
use tasks::join_all;

use super::Groups;
use super::clock::CoordinatorClock;
use super::coordinator::Coordinator;
use super::fallback::FALLBACK_PARTITION;
use super::log::{Log, StateLoaders};
use super::queues::QueueTable;
use super::usage::CoordinatorUsage;

const START_TIMEOUT: Duration = Duration::from_secs(5);

impl CoordinatedService<Coordinator> for Groups {
    fn load(self: Arc<Self>, log: StateLog) -> LoadFuture<Coordinator> {
        Box::pin(async move {
            let loaders = StateLoaders::at(self.node.clock.wall());
            let replayed = log.replay(
                (
                    loaders,
                    Arc::clone(&self.node),
                    Arc::clone(&self.queues.usage),
                ),
                |(it, node, usage), _, record| it.apply(&record, node, &usage.holders),
            );
            let replayed = replayed.await?;
            let index = log.index();
            // A queue would skip to outdated marks if this node has stored the queue's reset, but not read it yet.
            self.exchange.read_progress().await;
            // Hold the lock so that no topic is created or deleted before the coordinator can receive notifications
            // about topics.
            let inventory = self.topics.applied.inventory.lock().await;
            let log = Log::new(Some(log), replayed.bytes, self.new_clock());
            let coordinator = self.restored(replayed.state.0, &inventory, log);
            self.coordinators.insert(index, &coordinator);
            let driver: CoordinatorTask = Box::pin(Arc::clone(&coordinator).drive().map(Ok));
            Ok((coordinator, driver))
        })
    }
}

impl Groups {
    pub async fn run_coordinators(self: Arc<Self>, stopped: RevisionWatcher) {
        self.coordinators.run(self.clone(), stopped).await;
    }

    pub fn stop_coordinators(&self) {
        self.coordinators.stop();
    }

    /// Returns the number of groups and queues that this node coordinates.
    pub fn count(&self) -> usize {
        self.coordinators.all().iter().map(|it| it.count()).sum()
    }

    /// Reports a topic's new partition count to all coordinators; 0 means that the topic was deleted.
    pub fn partitions_changed(&self, topic: &Topic, count: u32) {
        for coordinator in self.coordinators.all() {
            coordinator.partitions_changed(topic, count);
        }
    }

    pub fn forget_silent(&self) {
        for coordinator in self.coordinators.all() {
            coordinator.forget_silent();
        }
        self.visits.forget_silent(self.node.time());
    }

    /// Returns the coordinator of a partition that this node leads, waiting for it to start if necessary.
    pub(crate) async fn local_coordinator(
        &self,
        index: PartitionIndex,
    ) -> Result<Arc<Coordinator>, GroupError> {
        let blocker = || self.partition_blocked_reason(index);
        let found = self.coordinators.wait_for(index, START_TIMEOUT, &blocker);
        found.await.map_err(|absence| {
            GroupError::CoordinatorUnavailable(match absence {
                NoCoordinatorReason::Stopping => Outage::Stopping,
                NoCoordinatorReason::NotLeader => Outage::CoordinatorMoved,
                NoCoordinatorReason::StillLoading => Outage::CoordinatorLoading,
                NoCoordinatorReason::Blocked(why) => why,
            })
        })
    }

    /// Returns all coordinators of this node, waiting for those that are starting.
    pub async fn local_coordinators(&self) -> Vec<Arc<Coordinator>> {
        let led = self.coordinators.led_partitions().into_iter();
        // Wait concurrently: without a majority, every wait may time out.
        let found = join_all(led.map(|index| self.local_coordinator(index))).await;
        let mut all = Vec::new();
        for found in found {
            match found {
                Ok(groups) => all.push(groups),
                Err(error) => {
                    tracing::warn!(%error, "a coordinator is unavailable; its groups are missing from the list");
                }
            }
        }
        all.extend(self.coordinators.get(FALLBACK_PARTITION));
        all
    }

    /// Returns this node's coordinators, without the fallback coordinator. Fails while some are still being restored.
    pub(crate) async fn loaded_coordinators(&self) -> Result<Vec<Arc<Coordinator>>, GroupError> {
        let mut coordinators = self.local_coordinators().await;
        if self.late_coordinators().is_some() {
            return Err(GroupError::CoordinatorUnavailable(
                Outage::CoordinatorLoading,
            ));
        }
        coordinators.retain(|it| !it.log.is_discarding());
        Ok(coordinators)
    }

    /// If some of this node's coordinators have not started yet, returns an entry that reports the node as
    /// unresponsive.
    pub(crate) fn late_coordinators(&self) -> Option<UnreachableCoordinator> {
        let mut led = self.coordinators.led_partitions().into_iter();
        let is_any_late = led.any(|index| self.coordinators.get(index).is_none());
        is_any_late.then(|| UnreachableCoordinator {
            node: Some(self.node.id()),
            reason: Outage::CoordinatorLoading.to_string(),
        })
    }

    pub(super) fn new_clock(&self) -> CoordinatorClock {
        CoordinatorClock::new(Arc::clone(&self.node.clock), Arc::clone(&self.node.pauses))
    }

    pub(super) fn restored(
        &self,
        loaders: StateLoaders,
        inventory: &StoreInventory,
        log: Log,
    ) -> Arc<Coordinator> {
        let mut records = loaders.groups;
        let queues = loaders.queues;
        let seed = u64::from_ne_bytes(self.node.random_bytes());
        let options = Options {
            initial_rebalance_delay: self.node.options.initial_rebalance_delay,
            commit_retention: self.node.options.commit_retention,
            ..Options::default()
        };

        let catalog = self.node.catalog();
        for current in catalog.topics().filter(|it| !it.name.is_internal()) {
            for &[topic, next] in catalog.ids_of(current.id).array_windows() {
                records.supersede(topic, next);
            }
        }

        // The local catalog may be stale, so drop commits only for topics that it lists as deleted.
        let now = log.clock.now();
        let topics = self.known_topics(inventory);
        let is_deleted = |topic| catalog.is_deleted(topic);
        let mut coordinator = records.start_keeping(now, options, seed, topics, is_deleted);

        for (group, tenant) in &loaders.tenants {
            coordinator.adopt(group, tenant);
        }
        for ((group, member), user) in loaders.users {
            coordinator.restore_user(&group, member, user);
        }
        coordinator.set_waiting_topics(self.waiting_topics());

        let log = Arc::new(log);
        let queues = QueueTable::restored(Arc::clone(&self.queues), Arc::clone(&log), queues);
        let node = Arc::clone(&self.node);
        let progress = Arc::clone(&self.progress);
        let usage = CoordinatorUsage::new(
            Arc::clone(&self.queues.usage),
            Arc::clone(&node.budget.groups),
        );
        Arc::new(Coordinator::new(
            coordinator,
            queues,
            log,
            node,
            progress,
            usage,
        ))
    }

    /// Returns the topics that groups may read: those in the catalog, and stored ones that it does not list yet.
    fn known_topics(&self, inventory: &StoreInventory) -> Vec<(TopicId, TopicName, u32)> {
        let catalog = self.node.catalog();
        let agreed = catalog.topics().filter(|it| it.name.holds_user_records());
        let agreed = agreed.map(|it| (it.id, it.name.clone(), self.topics.partitions_of(it)));
        let rows = inventory.rows.values();
        let unknown = rows.filter(|row| !catalog.is_id_used(row.id));
        let unknown = unknown.map(|row| (row.id, row.name.clone(), row.partitions));
        agreed.chain(unknown).collect()
    }
}
