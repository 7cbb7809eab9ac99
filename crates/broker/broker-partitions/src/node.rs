//! The node-wide state that every service uses: store, cluster, clock, registration and memory budget. Imports no
//! service.

pub mod accounts;
pub mod budget;
pub mod counts;
pub mod headroom;
pub mod lines;
pub mod pauses;
pub mod provisional;
pub mod rebuild;
pub mod registration;
pub mod tenants;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use broker_api::environment::{Clock, Cluster, Entropy};
use broker_api::error::{FetchError, StoreFailure, TopicError};
use broker_api::{BrokerOptions, Counters, StoreCondition};
use catalog::{Catalog, Command};
use model::{Instant, LeaderEpoch, NodeId, PartitionId, PartitionIndex, Timestamp};
use parking_lot::Mutex;
use seglog::{Health, Store, StoreError};
use sorted::SortedSet;
use tokio::time::timeout;

use self::budget::NodeBudget;
use self::counts::NodeCounters;
use self::headroom::DiskHeadroom;
use self::pauses::PauseMeter;
use self::provisional::ProvisionalTopics;
use self::rebuild::RebuildState;
use self::registration::RegistrationState;
use self::tenants::Tenants;
use crate::blocking::unblock;
use crate::metadata::MetadataDb;
use crate::writes::WriteProgress;

const EPOCH_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct Node {
    pub store: Arc<dyn Store>,
    pub cluster: Arc<dyn Cluster>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub metadata: MetadataDb,
    pub options: BrokerOptions,
    pub registration: RegistrationState,
    pub provisional: ProvisionalTopics,
    pub budget: NodeBudget,
    pub tenants: Arc<Tenants>,
    pub counts: Arc<NodeCounters>,
    pub headroom: Arc<DiskHeadroom>,
    pub rebuild: RebuildState,
    pub pauses: Arc<PauseMeter>,
    state: State,
}

#[derive(Debug, Default)]
struct State {
    /// Milliseconds to add to the wall clock; 0 unless the clock is known to be wrong.
    clock_correction: AtomicI64,
    is_disk_slow: AtomicBool,
    is_disk_stalled: AtomicBool,
    steps_aside: AtomicBool,
    sick_nodes: Mutex<Arc<SortedSet<NodeId>>>,
    leaving: AtomicBool,
    closed: AtomicBool,
}

#[derive(Debug)]
pub struct Environment {
    pub store: Arc<dyn Store>,
    pub cluster: Arc<dyn Cluster>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
}

impl Node {
    pub fn new(
        environment: Environment,
        options: BrokerOptions,
        metadata: MetadataDb,
        registration: RegistrationState,
    ) -> Arc<Self> {
        Arc::new(Self {
            tenants: Tenants::new(Arc::clone(&environment.cluster)),
            store: environment.store,
            cluster: environment.cluster,
            clock: environment.clock,
            entropy: environment.entropy,
            budget: NodeBudget::new(&options.memory),
            provisional: ProvisionalTopics::default(),
            counts: Arc::default(),
            headroom: Arc::default(),
            rebuild: RebuildState::new(options.rebuild_rate),
            pauses: Arc::default(),
            state: State::default(),
            metadata,
            options,
            registration,
        })
    }

    pub fn id(&self) -> NodeId {
        self.cluster.me()
    }

    /// Returns the newest catalog that this node has, with its provisional topics.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.provisional.view(self.cluster.catalog())
    }

    /// Returns true if the cluster has registered this start of the node, and a majority of the voters is believed to
    /// be reachable.
    pub fn can_propose(&self) -> bool {
        self.registration.check().is_ok() && self.cluster.has_majority()
    }

    pub fn random_bytes<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.entropy.fill(&mut bytes);
        bytes
    }

    pub fn now(&self) -> Instant {
        self.clock.now()
    }

    /// Returns the other nodes of the cluster, including those that are down.
    pub fn others(&self) -> Vec<NodeId> {
        let catalog = self.catalog();
        let all = catalog.nodes().map(|node| node.id);
        all.filter(|id| *id != self.id()).collect()
    }

    /// Returns the other nodes that are not edge nodes, including those that are down.
    pub fn other_hubs(&self) -> Vec<NodeId> {
        let catalog = self.catalog();
        let hubs = catalog.hubs().map(|node| node.id);
        hubs.filter(|id| *id != self.id()).collect()
    }

    /// Returns the other hubs that are not known to be down.
    pub fn live_hubs(&self) -> Vec<NodeId> {
        let mut hubs = self.other_hubs();
        hubs.retain(|id| self.is_up(*id));
        hubs
    }

    pub fn is_controller(&self) -> bool {
        self.cluster.overview().controller == Some(self.id())
    }

    /// Returns whether the newest catalog names this node as the partition's leader.
    pub fn leads(&self, partition: PartitionId) -> bool {
        let catalog = self.catalog();
        let state = catalog.partition(partition);
        state.is_some_and(|state| state.is_led_by(self.id()))
    }

    /// Returns whether this node or `other` is an edge node.
    pub fn is_edge_link(&self, other: NodeId) -> bool {
        self.cluster.is_edge() || self.cluster.catalog().is_edge(other)
    }

    pub fn begin_close(&self) {
        self.state.closed.store(true, Ordering::SeqCst);
    }

    /// Waits for all disk reads, then closes the store, which completes the accepted appends. Returns false if it was
    /// already closed.
    pub async fn close_store(&self) -> bool {
        let all = u32::try_from(self.options.memory.disk_reads).unwrap_or(u32::MAX);
        let Ok(_no_read) = self.budget.disk_reads.acquire_many(all).await else {
            return false;
        };
        self.budget.disk_reads.close();
        let store = Arc::clone(&self.store);
        if unblock(move || store.close()).await.is_err() {
            tracing::error!("the store did not close cleanly");
        }
        true
    }

    pub fn is_closed(&self) -> bool {
        self.state.closed.load(Ordering::SeqCst)
    }

    /// Returns true once the node has begun to transfer its leaderships for a shutdown.
    pub fn is_leaving(&self) -> bool {
        self.state.leaving.load(Ordering::SeqCst)
    }

    pub fn begin_leave(&self) {
        self.state.leaving.store(true, Ordering::SeqCst);
    }

    /// Returns whether the node can store users' records.
    pub fn health(&self) -> Health {
        match self.store.health() {
            _ if self.is_closed() => Health::Failed("the node was stopped".to_owned()),
            Health::Ok if self.headroom.is_reached() => Health::Full,
            health => health,
        }
    }

    /// Returns true if the node can write to its internal topics, which may use the [`DiskHeadroom`].
    pub fn can_write_state(&self) -> bool {
        !self.is_closed() && self.store.health() == Health::Ok
    }

    pub fn condition(&self) -> StoreCondition {
        match self.health() {
            Health::Ok if self.state.is_disk_slow.load(Ordering::Relaxed) => {
                StoreCondition::DiskSlow
            }
            health => StoreCondition::from(&health),
        }
    }

    /// Returns true while this node's disk is slow, and enough other hubs are healthy to take over its work.
    pub fn steps_aside(&self) -> bool {
        self.state.steps_aside.load(Ordering::Relaxed)
    }

    /// Returns the live nodes whose disks are slow, full or broken, including this one. Their replicas may fall behind.
    pub fn sick_nodes(&self) -> Arc<SortedSet<NodeId>> {
        Arc::clone(&self.state.sick_nodes.lock())
    }

    pub fn set_sick_nodes(&self, nodes: SortedSet<NodeId>) {
        *self.state.sick_nodes.lock() = Arc::new(nodes);
    }

    /// Returns true while writes hang. After they resume, [`Self::condition`] still reports a slow disk for some time.
    pub fn is_disk_stalled(&self) -> bool {
        self.state.is_disk_stalled.load(Ordering::Relaxed)
    }

    pub fn set_disk_speed(&self, is_slow: bool, is_stalled: bool, steps_aside: bool) {
        self.state.is_disk_slow.store(is_slow, Ordering::Relaxed);
        self.state
            .is_disk_stalled
            .store(is_stalled, Ordering::Relaxed);
        self.state.steps_aside.store(steps_aside, Ordering::Relaxed);
    }

    /// Returns the progress of the appends to the store and of the work on `hark.db`, together.
    pub fn write_progress(&self) -> WriteProgress {
        WriteProgress::sum([&self.counts.appends, &self.metadata.jobs])
    }

    pub fn counters(&self) -> Counters {
        self.counts.snapshot(self.budget.in_flight() as u64)
    }

    /// Runs a blocking read on the blocking pool, with a limit on concurrent reads.
    pub async fn on_disk<T: Send + 'static>(
        &self,
        read: impl FnOnce(&dyn Store) -> T + Send + 'static,
    ) -> Result<T, FetchError> {
        let stopping = || FetchError::Io(StoreFailure::Stopping);
        let permit = Arc::clone(&self.budget.disk_reads).acquire_owned().await;
        let permit = permit.map_err(|_| stopping())?;
        let store = Arc::clone(&self.store);
        let done = unblock(move || {
            let answer = read(&*store);
            drop(store);
            // Release the permit last. `close_store` acquires all permits to be sure that no read still uses the store.
            drop(permit);
            answer
        });
        done.await.map_err(|_| stopping())
    }

    pub async fn try_on_disk<T: Send + 'static, E: ToString + Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Store) -> Result<T, E> + Send + 'static,
    ) -> Result<T, String> {
        let done = self.on_disk(work).await.map_err(|it| it.to_string())?;
        done.map_err(|error| error.to_string())
    }

    pub async fn change_store(
        &self,
        change: impl FnOnce(&dyn Store) -> Result<(), StoreError> + Send + 'static,
    ) -> Result<(), TopicError> {
        let store = Arc::clone(&self.store);
        match unblock(move || change(&*store)).await {
            Ok(result) => result.map_err(TopicError::from),
            Err(_) => Err(TopicError::Stopped(StoreFailure::Stopping)),
        }
    }

    /// Returns the wall-clock time. If this machine's clock is wrong and enough other nodes agree, returns their time
    /// instead.
    pub fn time(&self) -> Timestamp {
        let correction = self.state.clock_correction.load(Ordering::Relaxed);
        let by = Duration::from_millis(correction.unsigned_abs());
        let wall = self.clock.wall();
        match correction {
            ..0 => wall.before(by),
            0.. => wall.after(by),
        }
    }

    pub fn correct_clock(&self, millis: i64) {
        self.state.clock_correction.store(millis, Ordering::Relaxed);
    }

    pub fn is_up(&self, id: NodeId) -> bool {
        id == self.cluster.me() || !self.cluster.is_down(id)
    }

    /// Returns the partition index of this node's origin logs.
    pub fn own_slot(&self) -> Option<PartitionIndex> {
        let catalog = self.cluster.catalog();
        let me = catalog.node(self.cluster.me());
        me.map(|node| PartitionIndex(node.slot.0))
    }

    pub fn round_trip(&self, node: NodeId) -> Duration {
        self.cluster.round_trip(node)
    }

    pub fn farthest(&self) -> Duration {
        let catalog = self.cluster.catalog();
        let farthest = catalog.hubs().map(|it| self.round_trip(it.id)).max();
        farthest.unwrap_or_default()
    }

    /// Proposes a command with a timeout. The error is text, for callers that only log it.
    pub async fn propose_within(&self, limit: Duration, command: Command) -> Result<(), String> {
        match timeout(limit, self.cluster.propose(command)).await {
            Ok(outcome) => outcome.map(drop).map_err(|error| error.to_string()),
            Err(_) => Err("the cluster did not answer in time".to_owned()),
        }
    }

    /// Returns true if a linearizable read of the catalog confirms that `epoch` is the partition's current leader
    /// epoch.
    pub async fn is_epoch_now(&self, partition: PartitionId, epoch: LeaderEpoch) -> bool {
        let Ok(Ok(now)) = timeout(EPOCH_CHECK_TIMEOUT, self.cluster.fresh()).await else {
            return false;
        };
        let state = now.partition(partition);
        state.is_some_and(|state| state.leader_epoch == epoch)
    }

    /// Returns an in-sync replica that is down, and that this node cannot remove from the ISR for lack of a majority.
    pub fn blocking_replica(&self, partition: PartitionId) -> Option<NodeId> {
        let catalog = self.catalog();
        let mut others = catalog.partition(partition)?.isr.iter().copied();
        let down = others.find(|node| *node != self.id() && self.cluster.is_down(*node))?;
        (!self.cluster.has_majority()).then_some(down)
    }
}

/// Waits for the next change of the catalog, but no longer than `limit`.
pub async fn until_catalog_change(cluster: &dyn Cluster, limit: Duration) {
    let mut changes = cluster.changes();
    changes.mark_unchanged();
    let _ = timeout(limit, changes.changed()).await;
}
