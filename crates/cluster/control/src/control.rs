//! [`Control`]: a node's identity, its Raft instance, and its replica of the catalog.

mod loaded;

use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use catalog::{Catalog, PeerIdentity, RaftId};
use futures_util::future::BoxFuture;
use model::{BootId, Instant};
use parking_lot::Mutex;
use sorted::SortedSet;
use tasks::LogRateLimiter;
use tokio::sync::watch;

pub use self::loaded::{CatalogObserver, LoadedControl};
use crate::duplicate::DuplicateChecks;
use crate::heartbeat::RaftMembers;
use crate::identity::{Identity, Member};
use crate::install_snapshot::SnapshotReceiver;
use crate::log::LogStore;
use crate::lost_history::LostHistoryCheck;
use crate::raft_types::{self, Raft};
use crate::rpc_client::{ClientFactory, LeaderGate};
use crate::runtime::RuntimeScope;
use crate::state_machine::{AppliedChannels, StateMachine};
use crate::time_scale::TimeScale;
use crate::writer::Writer;
use crate::{ControlDeps, Entropy, OpenError, Status, Store, StoreError, Timings, controller};

/// The timeout for each phase of a graceful shutdown.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A node counts as leaderless once it has had no leader for this multiple of `Timings::quorum_timeout`. That is long
/// enough for an election.
const LEADERLESS_FACTOR: u32 = 3;

/// A handle to this node's member of the Raft group that replicates the catalog. Clones share the state.
///
/// After [`Control::open`], a node does one of three things:
/// - it starts a new cluster with [`Control::found`];
/// - it joins one, by sending [`Control::registration`] to a member and passing the outcome to [`Control::joined`];
/// - if it is already a member, it calls [`Control::register`].
///
/// [`Control::close`] shuts it down.
#[derive(Debug, Clone)]
pub struct Control {
    pub(crate) inner: Arc<Inner>,
}

#[derive(Debug, Clone)]
pub struct ControlOptions {
    pub store: Arc<dyn Store>,
    pub timings: Timings,
    /// The number of log entries between snapshots, or `None` for the default.
    pub snapshot_after: Option<u64>,
    /// The encryption of this node's records. It is encoded in the id that the node generates at each start (its boot
    /// id), which announces it to the cluster.
    pub encryption: catalog::Encryption,
    /// True for an edge node. This is encoded in the boot id too.
    pub is_edge: bool,
    /// The memory that this node has for topics, in bytes. Unless it is zero, it is encoded in the boot id.
    pub topic_memory: usize,
}

pub(crate) struct Inner {
    /// The timings before [`Inner::timings`] scales them to the measured round-trip times.
    base: Timings,
    pub(crate) deps: ControlDeps,
    pub(crate) scope: RuntimeScope,
    pub(crate) boot: BootId,
    pub(crate) views: AppliedChannels,
    pub(crate) gate: LeaderGate,
    pub(crate) engine: OnceLock<RaftNode>,
    pub(crate) snapshot_receiver: Mutex<Option<SnapshotReceiver>>,
    pub(crate) duplicates: DuplicateChecks,
    pub(crate) history: LostHistoryCheck,
    pub(crate) edge_refusal_log: LogRateLimiter,
    pub(crate) transfer_seen: Mutex<Option<Instant>>,
    /// The last time at which this node received a message from the leader, or was itself the leader with a quorum.
    leader_contact: Mutex<tokio::time::Instant>,
    pub(crate) identity: Arc<Mutex<Identity>>,
    snapshot_after: Option<u64>,
    pub(crate) writer: Writer,
    pub(crate) log: LogStore,
    /// The store, for closing it at shutdown. The reference is weak, because the writer task owns the store.
    store: Weak<dyn Store>,
    /// The state machine, until Raft starts and takes it.
    machine: Mutex<Option<StateMachine>>,
    /// Serializes founding, joining and registering.
    pub(crate) registration_lock: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
pub(crate) struct RaftNode {
    pub(crate) raft: Raft,
    pub(crate) me: RaftId,
}

impl Control {
    pub async fn open(options: ControlOptions, deps: ControlDeps) -> Result<Self, OpenError> {
        let loaded = Self::load(options, &*deps.entropy).await?;
        loaded.start(deps).await
    }

    pub fn identity(&self) -> Identity {
        self.inner.identity.lock().clone()
    }

    pub fn boot(&self) -> BootId {
        self.inner.boot
    }

    pub fn is_edge(&self) -> bool {
        catalog::is_edge_boot(self.inner.boot)
    }

    /// Returns the identity that this process presents in handshakes.
    pub fn claim(&self) -> PeerIdentity {
        self.inner.identity.lock().claim(self.inner.boot)
    }

    /// Returns the latest catalog that this node has applied. It may be stale; see [`Self::fresh`].
    #[inline]
    pub fn view(&self) -> Arc<Catalog> {
        self.inner.views.catalog.borrow().clone()
    }

    pub fn watch(&self) -> watch::Receiver<Arc<Catalog>> {
        self.inner.views.catalog.subscribe()
    }

    pub fn status(&self) -> Status {
        Status::of(&self.inner)
    }

    /// Returns whether this node is the leader or has recently heard from one. Without a leader, the catalog may be
    /// stale and proposals fail.
    pub fn is_led(&self) -> bool {
        let timeout = self.inner.timings().quorum_timeout * LEADERLESS_FACTOR;
        self.inner.has_leader_contact(timeout)
    }

    /// Shuts down Raft, and closes the store.
    ///
    /// Each step has a timeout of 5 s. Aborting a step is as safe as a power failure, because a pending write has not
    /// been acknowledged yet.
    pub async fn close(&self) {
        if let Some(running) = self.inner.engine.get()
            && tokio::time::timeout(CLOSE_TIMEOUT, running.raft.shutdown())
                .await
                .is_err()
        {
            tracing::warn!("Raft did not end in time; aborting its tasks");
        }
        let store = self.inner.store.upgrade();
        self.inner.scope.end();
        if let Some(store) = store
            && tokio::time::timeout(CLOSE_TIMEOUT, store.close())
                .await
                .is_err()
        {
            tracing::warn!("the control database did not close in time");
        }
    }

    /// Aborts all tasks, to simulate a power failure.
    #[cfg(any(test, feature = "testing"))]
    pub fn crash(&self) {
        self.inner.scope.end();
    }

    /// Returns a switch that freezes this node's tasks, like `SIGSTOP`. Tasks that call into this node are not
    /// affected, and need their own [`PauseSwitch`](crate::testing::PauseSwitch).
    #[cfg(any(test, feature = "testing"))]
    pub fn pause(&self) -> crate::testing::PauseSwitch {
        self.inner.scope.pause()
    }

    /// Starts Raft. The future is boxed, so that openraft is compiled at this crate's level of optimisation.
    pub(crate) fn start_engine(&self, member: Member) -> BoxFuture<'_, Result<(), OpenError>> {
        Box::pin(async move {
            let inner = &self.inner;
            let Some(machine) = inner.machine.lock().take() else {
                return Ok(());
            };

            let me = member.raft_id;
            let config = raft_types::config(&inner.base, inner.snapshot_after)?;
            let members = RaftMembers::default();
            let factory = ClientFactory {
                members: members.clone(),
                timings: inner.base.clone(),
                scope: inner.scope.clone(),
                me,
                network: inner.deps.network.clone(),
                gate: inner.gate.clone(),
                views: inner.views.clone(),
            };

            let raft = Raft::new(me.0, Arc::new(config), factory, inner.log.clone(), machine);
            let raft =
                inner
                    .scope
                    .run(raft)
                    .await
                    .map_err(|error| match inner.views.failure.get() {
                        Some(cause) => OpenError::Store(cause.clone()),
                        None => OpenError::Engine(error.to_string()),
                    })?;

            members.set(raft.server_metrics());
            let _ = inner.engine.set(RaftNode { raft, me });
            inner.scope.spawn(controller::run(Arc::downgrade(inner)));
            Ok(())
        })
    }
}

impl Inner {
    pub(crate) fn record_leader_contact(&self) {
        *self.leader_contact.lock() = tokio::time::Instant::now();
    }

    /// Returns whether the last contact with a leader was within `timeout` plus [`Timings::failure_grace`].
    pub(crate) fn has_leader_contact(&self, timeout: Duration) -> bool {
        self.leader_contact.lock().elapsed() < timeout + self.base.failure_grace
    }

    /// Returns the timings, scaled for the measured round-trip times.
    pub(crate) fn timings(&self) -> Timings {
        self.base.at(self.scope.time_scale())
    }

    /// Returns the timeout for a call to `node`: `base` plus two round trips.
    pub(crate) fn timeout(&self, node: RaftId, base: Duration) -> Duration {
        let round_trip = self.deps.network.round_trip(node);
        base + round_trip.unwrap_or_default() * 2
    }

    /// Rescales Raft's timeouts to the longest round-trip times to voters and learners.
    pub(crate) fn update_time_scale(
        &self,
        voters: &SortedSet<RaftId>,
        learners: &SortedSet<RaftId>,
    ) {
        let farthest = |nodes: &SortedSet<RaftId>| {
            // Ignore edge nodes here: a distant edge node must not slow down failure detection among the other nodes.
            let catalog = self.views.catalog.borrow().clone();
            let round_trips = nodes.iter().filter(|node| !catalog.is_edge(node.node()));
            let round_trips = round_trips.filter_map(|node| self.deps.network.round_trip(*node));
            round_trips.max().unwrap_or_default()
        };
        let time_scale = TimeScale::of(&self.base, farthest(voters), farthest(learners));
        if self.scope.set_time_scale(time_scale) != time_scale {
            let heartbeat_ms = time_scale.stretch(self.base.heartbeat).as_millis();
            tracing::debug!(
                heartbeat_ms,
                "scaled the Raft timeouts to the round-trip times"
            );
        }
    }

    pub(crate) fn store_failure(&self) -> Option<StoreError> {
        self.writer.failure()
    }

    pub(crate) fn draw<const N: usize>(&self) -> [u8; N] {
        draw(&*self.deps.entropy)
    }
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inner")
            .field("boot", &self.boot)
            .field("identity", &*self.identity.lock())
            .finish_non_exhaustive()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.scope.end();
    }
}

fn draw<const N: usize>(entropy: &dyn Entropy) -> [u8; N] {
    let mut bytes = [0; N];
    entropy.fill(&mut bytes);
    bytes
}
