//! Starts and stops the coordinators of one state topic on this node.

use std::convert::Infallible;
use std::fmt::Debug;
use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_api::error::Outage;
use broker_partitions::node::Node;
use broker_partitions::revision::{RevisionCounter, RevisionWatcher};
use broker_replication::Replication;
use broker_topics::Topics;
use futures_util::future::BoxFuture;
use model::PartitionIndex;
use parking_lot::RwLock;
use sorted::{SortedMap, SortedSet};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::{StateLog, StateTopic};

/// The pseudo partition index of the coordinator of a node's unreplicated local log, which depends on no other node.
pub const LOCAL_PARTITION: PartitionIndex = PartitionIndex(u32::MAX);

/// The pause before a log is replayed again after a failure.
const RELOAD_INTERVAL: Duration = Duration::from_millis(500);
/// The period after a node's first coordinator has started in which requests wait for the node's other coordinators to
/// start.
const START_TIMEOUT: Duration = Duration::from_secs(2);

/// The in-memory state that results from one [`StateLog`], and that answers the requests for that log's keys.
pub trait Coordinator: Debug + Send + Sync + 'static {
    /// Returns false once the coordinator has stopped, or its log is no longer [current](StateLog::is_current).
    fn is_current(&self) -> bool;

    /// Rejects further requests, fails the pending ones, and ends the coordinator's [`CoordinatorTask`]. Idempotent.
    fn stop(&self);

    /// Handles the loss of leadership. The [`CoordinatorTask`] must end, but may first wait for the outcomes of its
    /// writes.
    fn depose(&self) {
        self.stop();
    }
}

/// A coordinator's background task. If it fails, the in-memory state may be ahead of the log, so the log is replayed
/// again.
pub type CoordinatorTask = BoxFuture<'static, Result<(), String>>;

/// The replay of a log, which yields its coordinator.
pub type LoadFuture<C> = BoxFuture<'static, Result<(Arc<C>, CoordinatorTask), String>>;

/// A service with one coordinator for each log.
pub trait CoordinatedService<C>: Send + Sync + 'static {
    /// Replays a log that has no write in flight, and [inserts](CoordinatorHost::insert) its coordinator.
    fn load(self: Arc<Self>, log: StateLog) -> LoadFuture<C>;
}

/// The reason why this node has no coordinator for a partition.
#[derive(Debug)]
pub enum NoCoordinatorReason {
    Stopping,
    NotLeader,
    StillLoading,
    Blocked(Outage),
}

/// The running coordinators of one service.
#[derive(Debug)]
pub struct CoordinatorHost<C> {
    topic: &'static StateTopic,
    node: Arc<Node>,
    topics: Arc<Topics>,
    replication: Arc<Replication>,
    running: RwLock<SortedMap<PartitionIndex, Arc<C>>>,
    /// Advances whenever a coordinator starts, and at shutdown.
    started: RevisionCounter,
    /// The time at which the first coordinator started.
    first_start: OnceLock<Instant>,
    /// Wakes [`Self::run`] when a local log is created. Creating one does not change the catalog, so nothing else would
    /// wake it.
    wanted: Notify,
}

impl<C: Coordinator> CoordinatorHost<C> {
    pub fn new(
        topic: &'static StateTopic,
        node: Arc<Node>,
        topics: Arc<Topics>,
        replication: Arc<Replication>,
    ) -> Arc<Self> {
        Arc::new(Self {
            topic,
            node,
            topics,
            replication,
            running: RwLock::default(),
            started: RevisionCounter::default(),
            first_start: OnceLock::new(),
            wanted: Notify::new(),
        })
    }

    pub fn get(&self, index: PartitionIndex) -> Option<Arc<C>> {
        let running = self.running.read();
        running.get(&index).filter(|it| it.is_current()).cloned()
    }

    pub fn all(&self) -> Vec<Arc<C>> {
        let running = self.running.read();
        let current = running.values().filter(|it| it.is_current());
        current.cloned().collect()
    }

    /// Returns the coordinator of a partition that this node leads, waiting for it if it is still loading. `blocker`
    /// returns the reason why loading cannot finish, if there is one.
    pub async fn wait_for(
        &self,
        index: PartitionIndex,
        timeout: Duration,
        blocker: &(dyn Fn() -> Option<Outage> + Sync),
    ) -> Result<Arc<C>, NoCoordinatorReason> {
        if let Some(coordinator) = self.serving(index).await {
            return Ok(coordinator);
        }

        let mut started = self.started.watcher();
        let mut changes = self.node.cluster.changes();
        let until = Instant::now() + timeout;
        loop {
            started.mark_seen();
            changes.mark_unchanged();

            if let Some(coordinator) = self.serving(index).await {
                return Ok(coordinator);
            }
            if self.node.is_closed() {
                return Err(NoCoordinatorReason::Stopping);
            }
            if !self.leads(index) {
                return Err(NoCoordinatorReason::NotLeader);
            }
            if let Some(why) = blocker() {
                return Err(NoCoordinatorReason::Blocked(why));
            }

            self.wanted.notify_one();
            tokio::select! {
                biased;
                () = started.changed() => {}
                // Leadership may have moved to another node.
                Ok(()) = changes.changed() => {}
                () = sleep_until(until) => return Err(NoCoordinatorReason::StillLoading),
            }
        }
    }

    /// Returns a running coordinator. Shortly after the node has started, first waits for the node's other coordinators
    /// to load, because quotas count the state of all of them.
    async fn serving(&self, index: PartitionIndex) -> Option<Arc<C>> {
        let until = *self.first_start.get()? + START_TIMEOUT;
        if index != LOCAL_PARTITION && Instant::now() < until && self.get(index).is_some() {
            let is_loaded = |it: &PartitionIndex| self.get(*it).is_some();
            let is_over = || self.node.is_closed() || self.led_partitions().iter().all(is_loaded);
            let _ = timeout_at(until, self.started.until(is_over)).await;
        }
        self.get(index)
    }

    /// Returns the partitions of the topic that this node leads in its newest catalog.
    pub fn led_partitions(&self) -> Vec<PartitionIndex> {
        let catalog = self.node.catalog();
        let states = (0..).map(PartitionIndex).zip(self.topic.states(&catalog));
        let led = states.filter(|(_, state)| state.is_led_by(self.node.id()));
        led.map(|(index, _)| index).collect()
    }

    pub fn has_local_log(&self) -> bool {
        let log = self.topic.local_log;
        log.is_some_and(|log| self.node.store.bounds(log).is_ok())
    }

    pub fn insert(&self, index: PartitionIndex, coordinator: &Arc<C>) {
        self.first_start.get_or_init(Instant::now);
        self.running.write().insert(index, Arc::clone(coordinator));
        self.started.advance();
    }

    /// Forgets a coordinator, unless another one has replaced it.
    pub fn remove(&self, coordinator: &Arc<C>) {
        let mut running = self.running.write();
        running.retain(|_, it| !Arc::ptr_eq(it, coordinator));
    }

    pub fn stop(&self) {
        let running = std::mem::take(&mut *self.running.write());
        running.values().for_each(|it| it.stop());
        self.started.advance();
    }

    /// Runs one task for each log that this node is responsible for, until shutdown.
    pub async fn run(
        self: &Arc<Self>,
        service: Arc<dyn CoordinatedService<C>>,
        mut stopped: RevisionWatcher,
    ) {
        let mut applied = self.topics.applied.watcher();
        let shutdown = RevisionCounter::default();
        let mut served = SortedSet::new();
        let mut tasks = JoinSet::new();

        loop {
            applied.mark_seen();
            let topic = self.topics.any_by_id(self.topic.id);
            let indexes = topic.iter().flat_map(|topic| topic.indexes());
            for index in indexes.chain([LOCAL_PARTITION]) {
                if self.is_assigned(index) && served.insert(index) {
                    let host = self.clone();
                    let service = service.clone();
                    let shutdown = shutdown.clone();
                    tasks.spawn(async move {
                        host.serve(&service, index, &shutdown).await;
                        index
                    });
                }
            }

            tokio::select! {
                biased;
                () = stopped.changed() => break,
                Some(Ok(index)) = tasks.join_next() => drop(served.take(&index)),
                () = applied.changed() => {}
                () = self.wanted.notified() => {}
            }
        }

        shutdown.advance();
        self.stop();
        while tasks.join_next().await.is_some() {}
    }

    /// Serves a log for as long as it is assigned to this node.
    async fn serve(
        &self,
        service: &Arc<dyn CoordinatedService<C>>,
        index: PartitionIndex,
        shutdown: &RevisionCounter,
    ) {
        let topic = self.topic.name;
        let mut pause = Duration::ZERO;
        loop {
            let mut reused_names = self.node.tenants.reused_names.watcher();
            let loaded = tokio::select! {
                biased;
                () = shutdown.reached(1) => return,
                loaded = self.load(service, index, pause) => loaded,
            };
            let (coordinator, driver) = match loaded {
                None => return,
                Some(Ok(loaded)) => loaded,
                Some(Err(why)) => {
                    tracing::error!(topic, partition = %index, why, "could not load the state of a coordinator; retrying");
                    pause = RELOAD_INTERVAL;
                    continue;
                }
            };

            let outcome = tokio::select! {
                biased;
                // A deleted user's name was reused. Reload the coordinator, because only a replay of the log can
                // separate the deleted account's state from the new account's.
                () = reused_names.changed() => Err("a deleted user's name was reused".to_owned()),
                outcome = driver => outcome,
                never = self.end_in_time(&coordinator, shutdown) => match never {},
            };

            self.remove(&coordinator);
            coordinator.stop();
            pause = Duration::ZERO;
            if let Err(why) = outcome {
                tracing::debug!(topic, partition = %index, why, "a coordinator replays its log again");
                pause = RELOAD_INTERVAL;
            }
        }
    }

    /// Loads a log once all its records are committed. Returns `None` if it is no longer assigned to this node.
    async fn load(
        &self,
        service: &Arc<dyn CoordinatedService<C>>,
        index: PartitionIndex,
        pause: Duration,
    ) -> Option<Result<(Arc<C>, CoordinatorTask), String>> {
        if !pause.is_zero() {
            sleep(pause).await;
        }
        let mut log = None;
        let is_ready = || {
            log = self.is_assigned(index).then(|| self.open_log(index));
            !matches!(log, Some(None))
        };
        let topic = self.topics.any_by_id(self.topic.id);
        let changes = topic
            .as_ref()
            .map_or(&self.topics.applied.done, |it| &it.waiters.changes);
        changes.until(is_ready).await;
        Some(Arc::clone(service).load(log??).await)
    }

    /// Deposes a coordinator when its log gets another leader, and stops it at shutdown.
    async fn end_in_time(&self, coordinator: &C, shutdown: &RevisionCounter) -> Infallible {
        let mut applied = self.topics.applied.watcher();
        let depose = async {
            while coordinator.is_current() {
                applied.changed().await;
            }
            coordinator.depose();
            pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = shutdown.reached(1) => coordinator.stop(),
            () = depose => {}
        }
        pending().await
    }

    fn open_log(&self, index: PartitionIndex) -> Option<StateLog> {
        let node = self.node.clone();
        let replication = self.replication.clone();
        if index == LOCAL_PARTITION {
            return Some(StateLog::local(node, replication, self.topic.local_log?));
        }
        let replica = self.topics.any_by_id(self.topic.id)?.led(index)?;
        let is_committed = replica.is_written() && replica.is_drained();
        is_committed.then(|| StateLog::replicated(node, replication, replica))
    }

    /// Returns whether this node leads a partition according to the newest catalog, which the node may not have applied
    /// yet.
    fn leads(&self, index: PartitionIndex) -> bool {
        let catalog = self.node.catalog();
        match self.topic.state(&catalog, index) {
            Some(state) => state.is_led_by(self.node.id()),
            None => index == LOCAL_PARTITION && self.has_local_log(),
        }
    }

    /// Returns whether this node must run the coordinator of a partition, according to the catalog that the node has
    /// applied.
    fn is_assigned(&self, index: PartitionIndex) -> bool {
        if self.node.is_closed() {
            return false;
        }
        if index == LOCAL_PARTITION {
            return self.has_local_log();
        }
        let topic = self.topics.any_by_id(self.topic.id);
        let partition = topic.as_ref().and_then(|topic| topic.partition(index));
        partition.is_some_and(|it| it.agreed().is_led_by(self.node.id()))
    }
}
