//! The cluster of these tests: brokers on a scripted `simcluster`, in which nothing takes time.

mod faults;
mod intercept;
mod setups;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use broker::environment::{Clock, Cluster, OsEntropy, ProposeError};
use broker::{Broker, BrokerOptions};
use catalog::{Addresses, Catalog, Command, CommandOutcome, PeerIdentity, Registration};
use links::prelude::*;
use model::limits::PRODUCER_IDS_PER_BLOCK;
use model::{
    BootId, ClusterId, ErrorCode, Incarnation, Instant, NodeId, Site, StorageId, Timestamp,
};
use parking_lot::Mutex;
use seglog::Store;
use simcluster::{ClusterState, Machine, SimCluster, machine_of};
use sorted::SortedMap;
use tempfile::TempDir;
use test_broker::{TestClock, data_dir, eventually, until};
use tokio::sync::Notify;

use self::intercept::Interceptor;
use crate::calls::Calls as _;
use crate::fixtures::topic;
use crate::memory::MemoryStore;

/// The most nodes that a test may have.
const MACHINES: usize = 16;

/// The shared catalog and the simulated network, with injectable faults.
#[derive(Debug)]
pub(crate) struct Hub {
    cluster: Mutex<ClusterState>,
    /// The machines on one side of a network partition.
    half: Mutex<Vec<Machine>>,
    interceptor: Mutex<Interceptor>,
    /// Notified when the test releases the queued responses.
    released: Notify,
    /// The true time, and the amount by which each node's wall clock is ahead of it.
    clock: Arc<TestClock>,
    clocks: Mutex<SortedMap<NodeId, Duration>>,
}

#[derive(Debug)]
struct HubClock {
    monotonic: Arc<TestClock>,
    me: NodeId,
    hub: Arc<Hub>,
}

impl Clock for HubClock {
    fn now(&self) -> Instant {
        self.monotonic.now()
    }

    fn wall(&self) -> Timestamp {
        let ahead = self.hub.clocks.lock().get(&self.me).copied();
        self.hub.clock.wall().after(ahead.unwrap_or_default())
    }
}

pub(crate) struct ClusterNode {
    pub(crate) id: NodeId,
    pub(crate) broker: Broker,
    pub(crate) store: Arc<MemoryStore>,
    pub(crate) dir: TempDir,
}

impl ClusterNode {
    /// Gives the disk a size, with ample room. Only nodes that know their disk's size report their health.
    pub(crate) fn report_health(&self) {
        let used_bytes = 0;
        let free_bytes = 1 << 40;
        self.store.set_space(seglog::DiskSpace {
            used_bytes,
            free_bytes,
        });
    }
}

impl Deref for ClusterNode {
    type Target = Broker;

    fn deref(&self) -> &Broker {
        &self.broker
    }
}

/// The files and the store of a node that has crashed.
pub(crate) struct CrashedNode {
    pub(crate) id: NodeId,
    pub(crate) dir: TempDir,
    pub(crate) store: Arc<MemoryStore>,
}

/// Returns the number of reads that wait on all nodes together.
pub(crate) fn polls_waiting(nodes: &[ClusterNode]) -> u64 {
    nodes.iter().map(|node| node.polls_waiting()).sum()
}

/// Waits until the nodes have applied the current catalog.
pub(crate) async fn until_applied(nodes: &[ClusterNode]) {
    let absent = topic("absent");
    for node in nodes {
        // A node calls a topic unknown only after it has caught up.
        let look_up = async || node.broker.topic_progress(&absent).await.unwrap_err();
        until(look_up, |it| it.code() == ErrorCode::UnknownTopic).await;
    }
}

impl Hub {
    pub(crate) fn new(name: u8) -> Arc<Self> {
        let id = ClusterId::from_bytes([name; 16]);
        Arc::new(Self {
            cluster: Mutex::new(ClusterState::scripted(MACHINES, id)),
            half: Mutex::default(),
            interceptor: Mutex::default(),
            released: Notify::new(),
            clock: TestClock::running(),
            clocks: Mutex::default(),
        })
    }

    pub(crate) fn register(&self, id: NodeId) {
        self.register_with(id, None, newest_boot);
    }

    pub(crate) fn register_in_rack(&self, id: NodeId, rack: &str) {
        self.register_with(id, Some(rack), newest_boot);
    }

    pub(crate) fn register_edge(&self, id: NodeId) {
        self.cluster.lock().nodes[machine_of(id)].is_edge = true;
        self.register_with(id, None, |random| {
            catalog::edge_boot_id(newest_boot(random))
        });
    }

    /// Registers a node that announces 16 MiB for topics.
    pub(crate) fn register_small(&self, id: NodeId) {
        self.register_with(id, None, |random| {
            catalog::with_topic_memory(newest_boot(random), 16 << 20)
        });
    }

    /// Registers a node of a release that announces no version.
    pub(crate) fn register_older(&self, id: NodeId) {
        self.register_with(id, None, BootId::from_bytes);
    }

    fn register_with(&self, id: NodeId, rack: Option<&str>, boot: fn([u8; 16]) -> BootId) {
        let [low, high] = id.0.to_be_bytes();
        let identity = [low, high, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1];
        let registration = Registration {
            id: Some(id),
            site: Site::EVERYWHERE,
            storage: StorageId::from_bytes(identity),
            boot: boot(identity),
            known_boots: Vec::new(),
            addresses: Addresses {
                peer: format!("node-{id}:7946"),
                http: format!("node-{id}:7070"),
            },
            rack: rack.map(str::to_owned),
            holder_is_alive: false,
            at: Timestamp::from_millis(0).unwrap(),
        };
        self.agree(&Command::Register(registration)).unwrap();
    }

    /// Returns the cluster as a node sees it. Starts the node's process, with the newest catalog, unless it has one.
    pub(crate) fn member(self: &Arc<Self>, id: NodeId) -> Arc<dyn Cluster> {
        let machine = machine_of(id);
        {
            let mut cluster = self.cluster.lock();
            if cluster.nodes[machine].process.is_none() {
                let newest = cluster.catalog();
                cluster.start(machine, newest);
                cluster.update_edge_connections();
            }
        }
        SimCluster::new(self.clone()).member(machine).unwrap()
    }

    pub(crate) async fn start(self: &Arc<Self>, id: NodeId, options: BrokerOptions) -> ClusterNode {
        let started = self.start_on(id, data_dir(), MemoryStore::new(), options);
        started.await.unwrap()
    }

    pub(crate) async fn start_on(
        self: &Arc<Self>,
        id: NodeId,
        dir: TempDir,
        store: Arc<MemoryStore>,
        options: BrokerOptions,
    ) -> Result<ClusterNode, broker::OpenError> {
        let broker = self.open(id, &dir, store.clone(), options).await?;
        Ok(ClusterNode {
            id,
            broker,
            store,
            dir,
        })
    }

    pub(crate) async fn open(
        self: &Arc<Self>,
        id: NodeId,
        dir: &TempDir,
        store: Arc<dyn Store>,
        options: BrokerOptions,
    ) -> Result<Broker, broker::OpenError> {
        let registered = self.claim(id);
        let claim = PeerIdentity {
            incarnation: Incarnation(0),
            ..registered
        };
        broker::bind(dir.path(), &claim)?;
        self.open_bound(id, dir, store, options).await
    }

    pub(crate) async fn open_bound(
        self: &Arc<Self>,
        id: NodeId,
        dir: &TempDir,
        store: Arc<dyn Store>,
        options: BrokerOptions,
    ) -> Result<Broker, broker::OpenError> {
        let clock = Arc::new(HubClock {
            monotonic: TestClock::running(),
            me: id,
            hub: Arc::clone(self),
        });
        let entropy = Arc::new(OsEntropy);
        let member = self.member(id);
        let broker = Broker::open(dir.path(), store, member, options, clock, entropy).await?;
        self.cluster.lock().serve(machine_of(id), broker.clone());
        Ok(broker)
    }

    /// Returns a claim that matches the node's registration and lists no earlier boots.
    pub(crate) fn claim(&self, id: NodeId) -> PeerIdentity {
        let catalog = self.catalog();
        let node = catalog.node(id).unwrap();
        PeerIdentity {
            cluster: catalog.cluster(),
            id: Some(id),
            storage: node.storage,
            boot: node.boot,
            known_boots: Vec::new(),
            incarnation: node.incarnation,
        }
    }

    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.cluster.lock().catalog()
    }

    /// Commits a command, and sends the catalog to the nodes.
    pub(crate) fn agree(&self, command: &Command) -> Result<CommandOutcome, ProposeError> {
        let mut cluster = self.cluster.lock();
        let outcome = cluster.commit(command)?;
        cluster.send_catalogs();
        Ok(outcome)
    }

    /// Ends a node's process.
    pub(crate) fn forget(&self, id: NodeId) {
        let process = self.cluster.lock().kill(machine_of(id));
        // Outside the lock, because a broker may use its cluster when it is dropped.
        drop(process);
        self.cluster.lock().update_edge_connections();
    }

    /// Waits until every node of a new cluster has allocated its first block of producer ids.
    pub(crate) async fn until_ids_allocated(&self, nodes: &[ClusterNode]) {
        let taken = |first| Ok(CommandOutcome::ProducerIds { first, count: 1 });
        let each = u64::from(PRODUCER_IDS_PER_BLOCK);
        eventually("all have taken producer ids", || {
            let mut next = (*self.catalog()).clone();
            let command = Command::TakeProducerIds { count: 1 };
            next.apply(&command) == taken(each * nodes.len() as u64)
        })
        .await;
    }

    /// Waits until all predecessors are closed, and the nodes have applied that.
    pub(crate) async fn until_switched(&self, nodes: &[ClusterNode]) {
        eventually("all predecessors are closed", || {
            let catalog = self.catalog();
            catalog.successions().all(|(_, it)| it.is_complete())
        })
        .await;
        until_applied(nodes).await;
    }
}

fn newest_boot(random: [u8; 16]) -> BootId {
    catalog::new_boot_id(random, catalog::Encryption::Off)
}
