//! What a node holds of the agreement: who it is, the engine once it is a member, the catalog.

mod loaded;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use catalog::{Catalog, Claim, RaftId};
use model::{BootId, Instant};
use parking_lot::Mutex;
use tokio::sync::watch;

pub use self::loaded::{Loaded, Observer};
use crate::duplicate::Duplicates;
use crate::engine::{self, Raft};
use crate::identity::{Identity, Member};
use crate::incoming::Incoming;
use crate::log::LogStore;
use crate::machine::{Machine, Views};
use crate::network::{Gate, Ways};
use crate::pace::Pace;
use crate::quiet::Roster;
use crate::runtime::Scope;
use crate::writer::Writer;
use crate::{Entropy, OpenError, Seams, Store, StoreError, Timings};
use crate::{Status, controller};

/// How long a node that closes waits for what is under way.
const CLOSE_PATIENCE: Duration = Duration::from_secs(5);

/// How many times as long as a leader may be deaf a node may be without one, and count as led. An election is over by then.
const LEADERLESS: u32 = 3;

/// A node's part in the agreement on the catalog. Clones are the same.
///
/// A life goes [`Control::open`]; then, on a new data directory, [`Control::found`] or, after another
/// node has taken [`Control::registration`], [`Control::joined`]; on one that is a member already
/// [`Control::register`]; and [`Control::close`].
#[derive(Debug, Clone)]
pub struct Control {
    pub(crate) inner: Arc<Inner>,
}

/// How control is opened.
#[derive(Debug, Clone)]
pub struct ControlOptions {
    /// Where it keeps what must survive.
    pub store: Arc<dyn Store>,
    /// How long things take.
    pub timings: Timings,
    /// Entries of the log between two snapshots; the default when not given.
    pub snapshot_after: Option<u64>,
}

pub(crate) struct Inner {
    /// Among nodes in one place. See [`Inner::timings`].
    near: Timings,
    pub(crate) seams: Seams,
    pub(crate) scope: Scope,
    /// This start.
    pub(crate) boot: BootId,
    pub(crate) views: Views,
    pub(crate) gate: Gate,
    pub(crate) engine: OnceLock<Running>,
    pub(crate) incoming: Mutex<Option<Incoming>>,
    pub(crate) duplicates: Duplicates,
    /// When a leader last said that it hands over.
    pub(crate) transfer_seen: Mutex<Option<Instant>>,
    /// When this node last led a quorum, or heard a controller.
    led: Mutex<tokio::time::Instant>,
    pub(crate) identity: Arc<Mutex<Identity>>,
    snapshot_after: Option<u64>,
    pub(crate) writer: Writer,
    pub(crate) log: LogStore,
    /// The writer's.
    store: Weak<dyn Store>,
    /// Until the engine takes it.
    machine: Mutex<Option<Machine>>,
    /// One step of a node's life at a time.
    pub(crate) life: tokio::sync::Mutex<()>,
}

/// The engine of a member.
#[derive(Clone)]
pub(crate) struct Running {
    pub(crate) raft: Raft,
    pub(crate) me: RaftId,
}

impl Control {
    /// Opens what the store holds. A member takes part in the agreement from here on.
    pub async fn open(options: ControlOptions, seams: Seams) -> Result<Self, OpenError> {
        let loaded = Self::load(options, &*seams.entropy).await?;
        loaded.start(seams).await
    }

    /// Who this node is.
    #[must_use]
    pub fn identity(&self) -> Identity {
        self.inner.identity.lock().clone()
    }

    /// This start of it.
    #[must_use]
    pub fn boot(&self) -> BootId {
        self.inner.boot
    }

    /// What this process says of itself to those it talks to.
    #[must_use]
    pub fn claim(&self) -> Claim {
        self.inner.identity.lock().claim(self.inner.boot)
    }

    /// The newest catalog that this node has applied.
    #[must_use]
    pub fn view(&self) -> Arc<Catalog> {
        self.inner.views.catalog.borrow().clone()
    }

    /// The same, and a notification of the next.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Arc<Catalog>> {
        self.inner.views.catalog.subscribe()
    }

    /// What this node knows of the agreement.
    #[must_use]
    pub fn status(&self) -> Status {
        Status::of(&self.inner)
    }

    /// Whether this node is the controller, or has heard one lately. Without one it learns nothing new, and nothing can be
    /// agreed on from here.
    #[must_use]
    pub fn is_led(&self) -> bool {
        self.inner.led.lock().elapsed() < self.inner.timings().deaf * LEADERLESS
    }

    /// Takes no part any more and leaves everything on disk.
    ///
    /// After 5 s it ends everything where it stands, as a loss of power would. What is given up then was
    /// acknowledged to nobody: a write that is under way may yet reach the disk or not, and the position up
    /// to which the log is agreed on may be an older one, which costs the next start one message.
    pub async fn close(&self) {
        if tokio::time::timeout(CLOSE_PATIENCE, self.end())
            .await
            .is_err()
        {
            tracing::warn!("control did not end in time and is ended where it stands");
        }
        let store = self.inner.store.upgrade();
        self.inner.scope.end();
        if let Some(store) = store
            && tokio::time::timeout(CLOSE_PATIENCE, store.close())
                .await
                .is_err()
        {
            tracing::warn!("the control database did not close in time");
        }
    }

    async fn end(&self) {
        if let Some(running) = self.inner.engine.get() {
            let _ = running.raft.shutdown().await;
        }
        if let Err(error) = self.inner.log.flush().await {
            tracing::warn!(%error, "the last agreed position is not written down");
        }
    }

    /// Ends everything where it stands, as a loss of power would.
    #[cfg(any(test, feature = "testing"))]
    pub fn crash(&self) {
        self.inner.scope.end();
    }

    /// What stops everything that this node does by itself for a while, as `SIGSTOP` does with a process.
    /// A task that calls its methods meanwhile must be stopped by another one.
    #[cfg(any(test, feature = "testing"))]
    #[must_use]
    pub fn pause(&self) -> crate::testing::Pause {
        self.inner.scope.pause()
    }

    pub(crate) async fn start_engine(&self, member: Member) -> Result<(), OpenError> {
        let inner = &self.inner;
        let Some(machine) = inner.machine.lock().take() else {
            return Ok(());
        };
        let me = member.raft_id;
        let config = engine::config(&inner.near, inner.snapshot_after)?;
        let roster = Roster::default();
        let ways = Ways {
            roster: roster.clone(),
            timings: inner.near.clone(),
            scope: inner.scope.clone(),
            me,
            network: inner.seams.network.clone(),
            gate: inner.gate.clone(),
        };
        let raft = Raft::new(me.0, Arc::new(config), ways, inner.log.clone(), machine);
        let raft = inner.scope.run(raft).await;
        let raft = raft.map_err(|error| OpenError::Engine(error.to_string()))?;
        roster.set(raft.server_metrics());
        let _ = inner.engine.set(Running { raft, me });
        inner.scope.spawn(controller::run(Arc::downgrade(inner)));
        Ok(())
    }
}

impl Inner {
    /// There is a controller just now.
    pub(crate) fn note_led(&self) {
        *self.led.lock() = tokio::time::Instant::now();
    }

    /// How long things take, as far apart as the nodes are.
    pub(crate) fn timings(&self) -> Timings {
        self.near.at(self.scope.pace())
    }

    /// How long an answer of this node is waited for that would have `near` to come from one in the same place.
    pub(crate) fn patience(&self, node: RaftId, near: Duration) -> Duration {
        let round_trip = self.seams.network.round_trip(node);
        near + round_trip.unwrap_or_default() * 2
    }

    /// Takes the pace that suits the distances to the others.
    pub(crate) fn keep_pace(&self, voters: &BTreeSet<RaftId>, learners: &BTreeSet<RaftId>) {
        let farthest = |nodes: &BTreeSet<RaftId>| {
            let round_trips = nodes.iter();
            let round_trips = round_trips.filter_map(|node| self.seams.network.round_trip(*node));
            round_trips.max().unwrap_or_default()
        };
        let pace = Pace::of(&self.near, farthest(voters), farthest(learners));
        if self.scope.set_pace(pace) != pace {
            let heartbeat_ms = pace.stretch(self.near.heartbeat).as_millis();
            tracing::debug!(heartbeat_ms, "the consensus adapts to the round-trip times");
        }
    }

    /// Why nothing is written any more, if so.
    pub(crate) fn store_failure(&self) -> Option<StoreError> {
        self.writer.failure()
    }

    /// Random bytes from the seam.
    pub(crate) fn draw<const N: usize>(&self) -> [u8; N] {
        draw(&*self.seams.entropy)
    }

    /// Waits until the catalog of this node holds everything up to `index`.
    pub(crate) async fn wait_applied(&self, index: u64, patience: Duration) -> bool {
        let mut applied = self.views.applied.subscribe();
        let arrival = applied.wait_for(|applied| applied.is_some_and(|applied| applied >= index));
        let arrival = tokio::time::timeout(patience, arrival).await;
        matches!(arrival, Ok(Ok(_)))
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
