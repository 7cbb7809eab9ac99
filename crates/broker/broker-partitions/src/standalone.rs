//! A single-node cluster without Raft, for tests and for brokers embedded in another program.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use broker_api::environment::{
    CallError, Clock, Cluster, ClusterError, ClusterOverview, Entropy, Liveness, NodeOverview,
    ProposeError, RaftRole,
};
use broker_api::error::{Corruption, OpenError};
use bytes::Bytes;
use catalog::{Addresses, Catalog, Command, CommandOutcome, PeerIdentity, Registration};
use futures_util::future::BoxFuture;
use model::{ClusterId, Incarnation, NodeId, Site, StorageId, Timestamp};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::blocking::unblock;
use crate::storage_identity::{STANDALONE_CLUSTER, bind};

const ME: NodeId = NodeId(0);
const FILE: &str = "alone.catalog";

/// A [`Cluster`] of one node, which applies commands immediately. The catalog is stored in `alone.catalog` in the data
/// directory, as the bytes of [`Catalog::encode`]. The file is replaced atomically and synced before a command returns.
#[derive(Debug)]
pub struct StandaloneCluster {
    since: Timestamp,
    agreed: Arc<CatalogFile>,
}

#[derive(Debug)]
struct CatalogFile {
    data: PathBuf,
    newest: watch::Sender<Arc<Catalog>>,
    apply_lock: Mutex<()>,
}

impl StandaloneCluster {
    /// The cluster id of every standalone node. A node that later joins a real cluster imports its topics there.
    pub const CLUSTER: ClusterId = STANDALONE_CLUSTER;

    /// Opens or creates the catalog in `data`, and [binds](bind) the `hark.db` in the same directory.
    pub async fn open(
        data: &Path,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> Result<Arc<Self>, OpenError> {
        let data = data.to_owned();
        let opened = unblock(move || {
            let catalog = match read(&data)? {
                Some(catalog) => {
                    bind(&data, &claim(&catalog)?)?;
                    catalog
                }
                None => bootstrap(&data, &*entropy, clock.wall())?,
            };
            let agreed = CatalogFile {
                data,
                newest: watch::Sender::new(Arc::new(catalog)),
                apply_lock: Mutex::new(()),
            };
            Ok(Arc::new(Self {
                since: clock.wall(),
                agreed: Arc::new(agreed),
            }))
        });
        match opened.await {
            Ok(opened) => opened,
            Err(_) => Err(OpenError::Corrupt(Corruption::Interrupted)),
        }
    }
}

impl CatalogFile {
    /// Applies and persists a command. Blocks, and runs to completion even if the caller is cancelled.
    fn apply(&self, command: &Command) -> Result<CommandOutcome, ProposeError> {
        let _turn = self.apply_lock.lock();
        let mut catalog = Catalog::clone(&self.newest.borrow());
        let outcome = catalog.apply(command)?;
        let written = files::durable::replace(&self.data.join(FILE), &catalog.encode(), 0o600);
        written.map_err(|error| ProposeError::Unavailable(format!("{FILE}: {error}")))?;
        self.newest.send_replace(Arc::new(catalog));
        Ok(outcome)
    }
}

impl Cluster for StandaloneCluster {
    fn me(&self) -> NodeId {
        ME
    }

    fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.agreed.newest.borrow())
    }

    fn changes(&self) -> watch::Receiver<Arc<Catalog>> {
        self.agreed.newest.subscribe()
    }

    fn fresh(&self) -> BoxFuture<'_, Result<Arc<Catalog>, ClusterError>> {
        Box::pin(async { Ok(self.catalog()) })
    }

    fn propose(&self, command: Command) -> BoxFuture<'_, Result<CommandOutcome, ProposeError>> {
        let agreed = Arc::clone(&self.agreed);
        Box::pin(async move {
            let done = unblock(move || agreed.apply(&command)).await;
            let stopping = || ProposeError::Unavailable("the node is stopping".to_owned());
            done.map_err(|_| stopping())?
        })
    }

    fn call(&self, to: NodeId, _: Bytes, _: Duration) -> BoxFuture<'_, Result<Bytes, CallError>> {
        let why = format!("there is no node {to}: this one stands alone");
        Box::pin(async { Err(CallError::Unreachable(why)) })
    }

    fn overview(&self) -> ClusterOverview {
        let catalog = self.catalog();
        let nodes = catalog.nodes().map(|node| NodeOverview {
            id: node.id,
            registered: Arc::clone(node),
            liveness: Liveness::Alive,
            since: self.since,
            round_trip: None,
            release: None,
            neighbours: Vec::new(),
            role: RaftRole::Voter,
            is_controller: true,
        });
        ClusterOverview {
            cluster: catalog.cluster(),
            me: ME,
            controller: Some(ME),
            term: 0,
            revision: catalog.revision(),
            voters_changing: false,
            has_majority: true,
            silent_voters: Vec::new(),
            nodes: nodes.collect(),
        }
    }
}

fn bootstrap(data: &Path, entropy: &dyn Entropy, at: Timestamp) -> Result<Catalog, OpenError> {
    let mut catalog = Catalog::default();
    let mut storage = [0; 16];
    let mut boot = [0; 16];
    entropy.fill(&mut storage);
    entropy.fill(&mut boot);

    let registration = Registration {
        id: Some(ME),
        site: Site::EVERYWHERE,
        storage: StorageId::from_bytes(storage),
        boot: catalog::new_boot_id(boot, catalog::Encryption::Off),
        known_boots: Vec::new(),
        addresses: Addresses::default(),
        rack: None,
        holder_is_alive: false,
        at,
    };

    let commands = [
        Command::Found {
            cluster: StandaloneCluster::CLUSTER,
        },
        Command::Register(registration),
    ];
    for command in &commands {
        catalog.apply(command).map_err(corrupt)?;
    }

    let never_registered = PeerIdentity {
        incarnation: Incarnation(0),
        ..claim(&catalog)?
    };
    bind(data, &never_registered)?;
    files::durable::replace(&data.join(FILE), &catalog.encode(), 0o600).map_err(corrupt)?;
    Ok(catalog)
}

/// Returns the identity of a standalone node, which keeps the same boot id across restarts.
fn claim(catalog: &Catalog) -> Result<PeerIdentity, OpenError> {
    let me = catalog.node(ME);
    let me = me.ok_or_else(|| corrupt("it does not hold its own node"))?;
    Ok(PeerIdentity {
        cluster: catalog.cluster(),
        id: Some(ME),
        storage: me.storage,
        boot: me.boot,
        known_boots: Vec::new(),
        incarnation: me.incarnation,
    })
}

fn read(data: &Path) -> Result<Option<Catalog>, OpenError> {
    match std::fs::read(data.join(FILE)) {
        Ok(bytes) => Catalog::decode(&bytes).map(Some).map_err(corrupt),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(corrupt(error)),
    }
}

fn corrupt(why: impl std::fmt::Display) -> OpenError {
    OpenError::Corrupt(Corruption::Unreadable(format!("{FILE}: {why}")))
}
