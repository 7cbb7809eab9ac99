//! An in-process test cluster: brokers share one catalog behind a lock, and their RPCs are function calls.

mod member;
mod setups;
mod throttle;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use broker::environment::{CallError, Clock, Cluster, OsEntropy, ProposeError};
use broker::{Broker, BrokerOptions};
use bytes::Bytes;
use catalog::{Addresses, Catalog, Command, CommandOutcome, PeerIdentity, Registration};
use links::prelude::*;
use model::limits::PRODUCER_IDS_PER_BLOCK;
use model::{
    BootId, ClusterId, ErrorCode, Incarnation, Instant, NodeId, Site, StorageId, Timestamp,
};
use parking_lot::Mutex;
use seglog::Store;
use sorted::{SortedMap, SortedSet};
use tempfile::TempDir;
use test_broker::{TestClock, data_dir, eventually, until};
use tokio::sync::{Notify, watch};

use self::member::Member;
use self::throttle::Throttle;
use crate::calls::Calls as _;
use crate::fixtures::topic;
use crate::memory::MemoryStore;

/// Responses up to this size are never queued.
const SMALL_BYTES: usize = 64 * 1024;

/// The shared catalog and the simulated network, with injectable faults.
#[derive(Debug)]
pub(crate) struct Hub {
    state: Mutex<State>,
    gone: Notify,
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

#[derive(Debug, Default)]
struct State {
    catalog: Arc<Catalog>,
    controller: Option<NodeId>,
    views: SortedMap<NodeId, watch::Sender<Arc<Catalog>>>,
    brokers: SortedMap<NodeId, Broker>,
    /// Nodes that are isolated from all others.
    cut: SortedSet<NodeId>,
    /// The nodes on one side of a network partition.
    half: SortedSet<NodeId>,
    /// Hung nodes, which accept requests but never handle them.
    mute: SortedSet<NodeId>,
    /// Nodes whose catalog is updated only when they refresh it or propose.
    stale: SortedSet<NodeId>,
    /// The number of each node's next responses to client requests that are lost after it has handled them.
    lost_answers: SortedMap<NodeId, usize>,
    /// The number of each node's next responses that fail with [`CallError::Rerouted`].
    rerouted_answers: SortedMap<NodeId, usize>,
    /// Nodes that handle requests, but whose responses never arrive.
    paused: SortedSet<NodeId>,
    minority: SortedSet<NodeId>,
    unregistered: SortedSet<NodeId>,
    /// Edge nodes that skip their own checks of clients, as a changed program would.
    unchecked: SortedSet<NodeId>,
    /// Nodes whose large responses are queued until the test releases them.
    congested: SortedSet<NodeId>,
    throttle: Option<Arc<Throttle>>,
    queued: Vec<Bytes>,
    queued_bytes_max: usize,
    answer_bytes: usize,
    calls: usize,
    catalog_reads: usize,
    /// The bytes of requests and responses that each node has sent and received.
    traffic: SortedMap<NodeId, (usize, usize)>,
    /// The number of times that each node was cut off.
    cuts: SortedMap<NodeId, u64>,
    withholds_producer_ids: bool,
    failure_grace: Duration,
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
        let (used_bytes, free_bytes) = (0, 1 << 40);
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
        let mut catalog = Catalog::default();
        let cluster = ClusterId::from_bytes([name; 16]);
        catalog.apply(&Command::Found { cluster }).unwrap();
        Arc::new(Self {
            state: Mutex::new(State {
                catalog: Arc::new(catalog),
                controller: Some(NodeId(0)),
                ..State::default()
            }),
            gone: Notify::new(),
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

    pub(crate) fn member(self: &Arc<Self>, me: NodeId) -> Arc<dyn Cluster> {
        let mut state = self.state.lock();
        let newest = Arc::clone(&state.catalog);
        state
            .views
            .entry(me)
            .or_insert_with(|| watch::Sender::new(newest));
        Arc::new(Member {
            me,
            hub: Arc::clone(self),
        })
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
        self.state.lock().brokers.insert(id, broker.clone());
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
        Arc::clone(&self.state.lock().catalog)
    }

    pub(crate) fn set_clock(&self, id: NodeId, ahead: Duration) {
        self.clocks.lock().insert(id, ahead);
    }

    pub(crate) fn cut(&self, id: NodeId, is_cut: bool) {
        let mut state = self.state.lock();
        if is_cut {
            state.cut.insert(id);
            *state.cuts.entry(id).or_default() += 1;
        } else {
            state.cut.remove(&id);
            state.push_catalog(id);
        }
    }

    /// Partitions the network between `half` and all other nodes. An empty `half` heals it.
    pub(crate) fn part(&self, half: impl IntoIterator<Item = NodeId>) {
        self.state.lock().half = half.into_iter().collect();
    }

    /// Removes a node's broker, as if its process had exited.
    pub(crate) fn forget(&self, id: NodeId) {
        let mut state = self.state.lock();
        state.brokers.remove(&id);
        state.views.remove(&id);
    }

    pub(crate) fn mute(&self, id: NodeId) {
        self.state.lock().mute.insert(id);
    }

    pub(crate) fn set_stale(&self, id: NodeId, is_late: bool) {
        let mut state = self.state.lock();
        if is_late {
            state.stale.insert(id);
        } else {
            state.stale.remove(&id);
            state.push_catalog(id);
        }
    }

    pub(crate) fn lose_answers(&self, id: NodeId, count: usize) {
        self.state.lock().lost_answers.insert(id, count);
    }

    /// Fails a node's next `count` responses to client requests, as if the link had been cut and rerouted.
    pub(crate) fn reroute_answers(&self, id: NodeId, count: usize) {
        self.state.lock().rerouted_answers.insert(id, count);
    }

    /// Withholds all further responses of a node, including those to pings and to calls in flight.
    pub(crate) fn pause(&self, id: NodeId) {
        self.state.lock().paused.insert(id);
    }

    /// Refuses all reservations of producer ids, which nodes otherwise make shortly after they start.
    pub(crate) fn withhold_producer_ids(&self) {
        self.state.lock().withholds_producer_ids = true;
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

    pub(crate) fn move_to_minority(&self, id: NodeId) {
        self.state.lock().minority.insert(id);
    }

    pub(crate) fn return_to_majority(&self, id: NodeId) {
        self.state.lock().minority.remove(&id);
    }

    pub(crate) fn set_unregistered(&self, id: NodeId, waits: bool) {
        let mut state = self.state.lock();
        if waits {
            state.unregistered.insert(id);
        } else {
            state.unregistered.remove(&id);
        }
    }

    pub(crate) fn set_unchecked(&self, id: NodeId, is_unchecked: bool) {
        let mut state = self.state.lock();
        if is_unchecked {
            state.unchecked.insert(id);
        } else {
            state.unchecked.remove(&id);
        }
    }

    pub(crate) fn set_failure_grace(&self, grace: Duration) {
        self.state.lock().failure_grace = grace;
    }

    pub(crate) fn congest(&self, id: NodeId) {
        self.state.lock().congested.insert(id);
    }

    pub(crate) fn release_queued(&self) -> usize {
        let gone = std::mem::take(&mut self.state.lock().queued);
        let bytes = gone.iter().map(Bytes::len).sum();
        drop(gone);
        self.gone.notify_waiters();
        bytes
    }

    pub(crate) fn queued_bytes_max(&self) -> usize {
        self.state.lock().queued_bytes_max
    }

    pub(crate) fn answer_bytes(&self) -> usize {
        self.state.lock().answer_bytes
    }

    /// Delivers a copy of a response, as a connection would, after waiting in the queue if the node is congested.
    async fn send(&self, from: NodeId, answer: Bytes) -> Bytes {
        let copy = Bytes::copy_from_slice(&answer);
        let gone = self.gone.notified();
        let is_queued = self.state.lock().push(from, answer);
        if is_queued {
            gone.await;
        }
        copy
    }

    /// Returns the number of calls between brokers, except clock comparisons.
    pub(crate) fn catalog_reads(&self) -> usize {
        self.state.lock().catalog_reads
    }

    pub(crate) fn calls(&self) -> usize {
        self.state.lock().calls
    }

    /// Returns the bytes that a node has sent and received since the last call.
    pub(crate) fn take_traffic(&self, id: NodeId) -> (usize, usize) {
        self.state.lock().traffic.remove(&id).unwrap_or_default()
    }

    pub(crate) fn fence(&self, id: NodeId, fenced: bool) {
        let incarnation = self.catalog().node(id).unwrap().incarnation;
        let fence = Command::Fence {
            id,
            incarnation,
            fenced,
        };
        self.agree(&fence).unwrap();
    }

    /// Isolates and fences a node, or brings it back.
    pub(crate) fn set_down(&self, id: NodeId, is_down: bool) {
        self.cut(id, is_down);
        self.fence(id, is_down);
    }

    pub(crate) fn agree(&self, command: &Command) -> Result<CommandOutcome, ProposeError> {
        let mut state = self.state.lock();
        let mut catalog = Catalog::clone(&state.catalog);
        let outcome = catalog.apply(command)?;
        state.catalog = Arc::new(catalog);
        let ids: Vec<NodeId> = state.views.keys().copied().collect();
        for id in ids {
            let is_reached = !state.cut.contains(&id) && !state.minority.contains(&id);
            if is_reached && !state.stale.contains(&id) {
                state.push_catalog(id);
            }
        }
        Ok(outcome)
    }
}

impl State {
    fn push_catalog(&mut self, id: NodeId) {
        if let Some(view) = self.views.get(&id) {
            view.send_replace(Arc::clone(&self.catalog));
        }
    }

    fn reached(&self, from: NodeId, to: NodeId) -> Result<Broker, CallError> {
        let broker = self.brokers.get(&to).cloned();
        let is_parted = self.half.contains(&from) != self.half.contains(&to);
        let are_edges = self.catalog.is_edge(from) && self.catalog.is_edge(to);
        let is_cut = is_parted || are_edges || self.cut.contains(&from) || self.cut.contains(&to);
        let broker = broker.filter(|_| !is_cut);
        broker.ok_or_else(|| CallError::Unreachable(format!("node {to} is cut off")))
    }

    /// Queues a response if it is large and its node is congested. Returns whether it was queued.
    fn push(&mut self, from: NodeId, answer: Bytes) -> bool {
        self.answer_bytes += answer.len();
        if answer.len() <= SMALL_BYTES || !self.congested.contains(&from) {
            return false;
        }
        self.queued.push(answer);
        let bytes = self.queued.iter().map(Bytes::len).sum();
        self.queued_bytes_max = self.queued_bytes_max.max(bytes);
        true
    }
}

fn newest_boot(random: [u8; 16]) -> BootId {
    catalog::new_boot_id(random, catalog::Encryption::Off)
}

/// Uses up one of the faults that are left for a node. Returns false if there is none.
fn take_fault(faults: &mut SortedMap<NodeId, usize>, node: NodeId) -> bool {
    let left = faults.entry(node).or_default();
    std::mem::replace(left, left.saturating_sub(1)) > 0
}
