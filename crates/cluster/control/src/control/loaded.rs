//! The startup phase between loading the store and starting Raft.

use std::fmt;
use std::sync::{Arc, OnceLock, Weak};

use catalog::{Catalog, PeerIdentity};
use model::{BootId, StorageId};
use parking_lot::Mutex;
use tasks::LogRateLimiter;
use tokio::sync::watch;

use super::{
    AppliedChannels, Control, ControlOptions, DuplicateChecks, Inner, LeaderGate, LogStore,
    RuntimeScope, StateMachine, Writer, draw,
};
use crate::lost_history::LostHistoryCheck;
use crate::{
    Change, ControlDeps, Entropy, Identity, Key, Member, OpenError, SavedState, Store, StoreError,
    Timings,
};

/// The state loaded from the store. It sends no messages before [`Self::start`].
pub struct LoadedControl {
    observer: CatalogObserver,
    timings: Timings,
    snapshot_after: Option<u64>,
    log: LogStore,
    machine: StateMachine,
    store: Weak<dyn Store>,
    scope: RuntimeScope,
    views: AppliedChannels,
    writer: Writer,
}

/// A read-only handle to a node's identity and catalog. It does not keep [`Control`] alive.
#[derive(Debug, Clone)]
pub struct CatalogObserver {
    identity: Arc<Mutex<Identity>>,
    boot: BootId,
    catalog: watch::Receiver<Arc<Catalog>>,
}

impl Control {
    /// Loads the stored state, which is the first half of [`Self::open`]. It is a separate step because Raft needs the
    /// network layer, and the network layer needs this node's identity and catalog.
    pub async fn load(
        options: ControlOptions,
        entropy: &dyn Entropy,
    ) -> Result<LoadedControl, OpenError> {
        let scope = RuntimeScope::new(u64::from_be_bytes(draw(entropy)));
        let saved = options.store.load().await?;
        let store = Arc::downgrade(&options.store);
        let writer = Writer::start(options.store, &scope);
        let identity = read_identity(&saved, entropy, &writer).await?;

        let views = AppliedChannels::default();
        let boot = catalog::new_boot_id(draw(entropy), options.encryption);
        let boot = catalog::with_topic_memory(boot, options.topic_memory);
        let log = LogStore::new(&saved, writer.clone())?;

        Ok(LoadedControl {
            observer: CatalogObserver {
                identity: Arc::new(Mutex::new(identity)),
                boot: if options.is_edge {
                    catalog::edge_boot_id(boot)
                } else {
                    boot
                },
                catalog: views.catalog.subscribe(),
            },
            timings: options.timings,
            snapshot_after: options.snapshot_after,
            machine: StateMachine::new(&saved, views.clone(), log.clone())?,
            log,
            store,
            scope,
            views,
            writer,
        })
    }
}

impl LoadedControl {
    /// Returns a handle that stays current after [`Self::start`].
    pub fn observer(&self) -> CatalogObserver {
        self.observer.clone()
    }

    /// Creates the [`Control`], and starts Raft if this node is already a member.
    pub async fn start(self, deps: ControlDeps) -> Result<Control, OpenError> {
        let inner = Inner {
            base: self.timings,
            boot: self.observer.boot,
            gate: LeaderGate::default(),
            engine: OnceLock::new(),
            snapshot_receiver: Mutex::default(),
            duplicates: DuplicateChecks::default(),
            history: LostHistoryCheck::default(),
            edge_refusal_log: LogRateLimiter::default(),
            transfer_seen: Mutex::default(),
            leader_contact: Mutex::new(tokio::time::Instant::now()),
            snapshot_after: self.snapshot_after,
            log: self.log,
            machine: Mutex::new(Some(self.machine)),
            registration_lock: tokio::sync::Mutex::default(),
            identity: self.observer.identity,
            store: self.store,
            deps,
            scope: self.scope,
            views: self.views,
            writer: self.writer,
        };
        let control = Control {
            inner: Arc::new(inner),
        };

        if let Some(member) = control.identity().member {
            control.start_engine(member).await?;
        }
        Ok(control)
    }
}

impl fmt::Debug for LoadedControl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoadedControl").finish_non_exhaustive()
    }
}

// Every call to another node uses the `#[inline]` methods, and this crate is not optimised.
impl CatalogObserver {
    pub fn member(&self) -> Option<Member> {
        self.identity.lock().member
    }

    #[inline]
    pub fn is_edge(&self) -> bool {
        catalog::is_edge_boot(self.boot)
    }

    /// Returns true if this node was an edge node the last time that the cluster confirmed its registration.
    pub fn was_edge(&self) -> bool {
        let confirmed = self.identity.lock().confirmed;
        confirmed.is_some_and(|it| catalog::is_edge_boot(it.boot))
    }

    #[inline]
    pub fn claim(&self) -> PeerIdentity {
        self.identity.lock().claim(self.boot)
    }

    #[inline]
    pub fn view(&self) -> Arc<Catalog> {
        self.catalog.borrow().clone()
    }
}

async fn read_identity(
    saved: &SavedState,
    entropy: &dyn Entropy,
    writer: &Writer,
) -> Result<Identity, StoreError> {
    if let Some(bytes) = saved.values.get(&Key::Identity) {
        let damaged = |_| StoreError::Damaged("the identity".to_owned());
        return Identity::decode(bytes.clone()).map_err(damaged);
    }
    let identity = Identity::new(StorageId::from_bytes(draw(entropy)));
    let change = Change::Put(Key::Identity, identity.encode());
    writer.write(vec![change]).await?;
    Ok(identity)
}
