//! Gossip topics: every node accepts records at any time, even during a network partition, and the records eventually
//! reach all replicas.
//!
//! ```text
//! publish ─► this node's own log ─► on disk ─► receipt
//!                                      └─► Spread ─► one member of each part of the cube ─► on its disk ─► …
//! ```
//!
//! The [`Disseminator`] state machine decides which records go to which node, and this crate performs its I/O.
//! `interest` determines which nodes store a topic. Consumers read all origin logs from their local node.
//!
//! A node's *origin log* holds the records that it has accepted for a topic. *Hubs* are all nodes except edge nodes.
//! The hubs that store a topic form a hypercube, and records spread along a broadcast tree within it. Edge nodes are
//! not part of the hypercube; see `edges`.
//!
//! 1. `own_log.rs` decides where this node's origin log continues.
//! 2. `overlay::spread` chooses the recipients of a batch, and `pushing.rs` sends it. Large batches travel as
//!    `fragments.rs`.
//! 3. On the other node, `serving.rs` writes the batch to disk, acknowledges it, and forwards it.
//! 4. `pulling.rs` fetches the records that a node has missed. Until then, `behind.rs` names them to readers.
//!
//! # Retries in two origin logs
//! `pairing.rs` pairs the two copies of a batch before the later one is stored, and
//! `broker-partitions/topic/duplicates` keeps the pairs. The read loop skips a copy as the request's `DuplicatePolicy`
//! says. See `docs/decisions/2027-01-04-copies.md`.
//!
//! # In sync
//! For `/readyz`, `broker/admin/health.rs` reads the ISRs from a fresh catalog. Then `in_sync/checking.rs` compares the
//! origin logs with all hubs, and waits for the missing records. Other hubs fetch that verdict (`reports.rs`), and
//! `Gossip::is_in_sync` applies it to health and metrics. See `docs/decisions/2027-01-04-in-sync.md`.
//!
//! # Edge nodes
//! `node/edge.rs` keeps a connection to each hub, over which the hub calls back (`peer/callbacks.rs`). `edges` attaches
//! each topic to one hub, and `overlay::feeds` decides what crosses the link. Hubs check each message of an edge node
//! against `catalog/edge`, and `control/applied.rs` withholds the credentials of other users from it. See
//! `docs/decisions/2026-12-30-edge-nodes.md` and `docs/decisions/2027-01-02-untrusted-edge-nodes.md`.

mod acks;
mod behind;
mod drained;
mod edges;
mod extents;
mod fragments;
mod in_sync;
pub mod interest;
mod internal;
mod logs;
mod own_log;
mod pairing;
mod pulling;
mod pushing;
pub mod rpc;
mod sending;
mod serving;
pub(crate) mod signing;
mod unsent;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker_api::environment::LinkSpeed;
use broker_nodes::directory::NodeDirectory;
use broker_partitions::node::Node;
use broker_partitions::replica::origin::AppendedLogs;
use broker_partitions::revision::{RevisionCounter, RevisionWatcher};
use broker_partitions::topic::GossipTopic;
use broker_remote::RpcClient;
use broker_topics::Topics;
use broker_topics::internal::{PROGRESS_ID, SUBSCRIPTIONS_ID};
use model::{Instant, NodeId, Offset, PartitionId, PartitionIndex};
use overlay::spread::{Disseminator, Input, OriginEnds, Output, RecordSource, Timings, ahead_of};
use overlay::{Members, Peer, feeds};
use parking_lot::Mutex;
use sorted::{SortedMap, SortedSet};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::sleep;

pub use self::acks::RequiredDisks;
pub use self::behind::LogComparison;
use self::edges::EdgeGossip;
use self::fragments::Reassembly;
use self::in_sync::InSyncState;
pub use self::in_sync::SyncObstacle;
use self::interest::SubscriptionTable;
use self::pushing::FragmentedBatch;
use self::signing::SigningKeyStore;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// These timeouts matter only for hung nodes and slow disks: a crash breaks the connection at once.
const TIMINGS: Timings = Timings {
    ack_timeout: Duration::from_secs(2),
    suspicion: Duration::from_secs(1),
    announce_interval: Duration::from_millis(100),
    announce_interval_max: Duration::from_secs(10),
    pull_after: Duration::from_millis(100),
};

#[derive(Debug)]
pub struct Gossip {
    node: Arc<Node>,
    remote: RpcClient,
    topics: Arc<Topics>,
    directory: Arc<NodeDirectory>,
    /// The state machine that spreads records among the hubs. Unused on an edge node.
    machine: Mutex<Disseminator>,
    is_edge: bool,
    edges: EdgeGossip,
    grown: Arc<AppendedLogs>,
    /// Serializes the pulls from each node that is on a slow link, so that only one transfer at a time is queued on
    /// that link.
    pull_turns: Mutex<SortedMap<NodeId, Arc<tokio::sync::Mutex<()>>>>,
    /// The sequence number of the latest broadcast-tree push to each node.
    last_pushes: Mutex<SortedMap<NodeId, u64>>,
    /// The logs that are being pushed to this node over a slow link, each with the time by which its next push is due.
    slow_pushes: Mutex<SortedMap<PartitionId, Instant>>,
    /// For each node, the batches that are too large for one transfer, in the order in which their fragments are sent.
    large_batches: Mutex<SortedMap<NodeId, Vec<FragmentedBatch>>>,
    reassembly: Mutex<Reassembly>,
    membership_inputs: Mutex<Option<MembershipInputs>>,
    /// Advanced when topics, subscriptions or live nodes have changed.
    pub members_changed: RevisionCounter,
    /// The time at which each node last failed to accept a publish on this node's behalf.
    failed_forwards: Mutex<SortedMap<NodeId, Instant>>,
    /// True while this node may have scheduled messages that no other node has. A drain waits for their transfer.
    pub holds_scheduled: AtomicBool,
    /// True while this node may lack some of its own origin logs, because it dropped them during a drain or lost its
    /// disk.
    may_lack_own_logs: AtomicBool,
    own_logs_wanted: Notify,
    sync: InSyncState,
    pub interests: SubscriptionTable,
    signing: SigningKeyStore,
    /// Notified when `__progress` has grown.
    pub progress_changed: Arc<Notify>,
}

/// The inputs that determine which live nodes store each gossip topic.
#[derive(Debug, PartialEq, Eq)]
struct MembershipInputs {
    revision: u64,
    topics: usize,
    subscriptions: u64,
    /// The live hubs. On an edge node, each entry includes the number of connections made to that hub so far.
    ///
    /// A changed count reveals an outage between two checks, during which a topic may have been registered.
    up: Vec<(NodeId, u64)>,
    lost: Arc<SortedSet<NodeId>>,
    sick: Arc<SortedSet<NodeId>>,
}

impl Gossip {
    pub fn new(
        node: Arc<Node>,
        remote: RpcClient,
        topics: Arc<Topics>,
        directory: Arc<NodeDirectory>,
        data: &Path,
    ) -> Arc<Self> {
        Arc::new(Self {
            machine: Mutex::new(Disseminator::new(node.id().into(), TIMINGS)),
            is_edge: node.cluster.is_edge(),
            edges: EdgeGossip::default(),
            grown: Arc::clone(&topics.shared.grown),
            pull_turns: Mutex::default(),
            last_pushes: Mutex::default(),
            slow_pushes: Mutex::default(),
            large_batches: Mutex::default(),
            reassembly: Mutex::default(),
            membership_inputs: Mutex::default(),
            members_changed: RevisionCounter::default(),
            failed_forwards: Mutex::default(),
            holds_scheduled: AtomicBool::new(false),
            may_lack_own_logs: AtomicBool::new(true),
            own_logs_wanted: Notify::new(),
            sync: InSyncState::default(),
            interests: SubscriptionTable::default(),
            signing: SigningKeyStore::new(data),
            progress_changed: Arc::default(),
            node,
            remote,
            topics,
            directory,
        })
    }

    pub async fn spread_logs(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut tasks = JoinSet::new();
        let mut comparing = JoinSet::new();
        loop {
            self.update_members();
            self.report_local_appends();
            self.report_slow_links();
            self.feed_machine(Input::Tick);
            while let Some(output) = self.next_output() {
                let gossip = Arc::clone(&self);
                tasks::spawn_in(&mut tasks, async move { gossip.execute(output).await });
            }
            self.update_feeds(feeds::Input::Tick);
            while let Some(output) = self.next_feed_output() {
                let gossip = Arc::clone(&self);
                tasks::spawn_in(&mut tasks, async move { gossip.execute_feed(output).await });
            }
            while tasks.try_join_next().is_some() {}

            comparing.try_join_next();
            if comparing.is_empty() && self.node.headroom.is_reached() {
                tasks::spawn_in(&mut comparing, Arc::clone(&self).compare_logs_while_full());
            }

            tokio::select! {
                biased;
                () = stopped.changed() => break,
                () = self.grown.changed.notified() => {}
                () = sleep(self.until_deadline()) => {}
            }
        }
        tasks.shutdown().await;
        comparing.shutdown().await;
    }

    pub fn feed_machine(&self, input: Input) {
        if let Input::Stored { log, end, .. } = input {
            if log.topic == SUBSCRIPTIONS_ID {
                self.interests.changed.notify_one();
            } else if log.topic == PROGRESS_ID {
                self.progress_changed.notify_one();
            }
            self.feed_stored(log, end);
        }
        if self.is_edge {
            return;
        }
        let now = self.node.now();
        let mut machine = self.machine.lock();
        machine.handle(now, input);
        let has_more = machine.has_output();
        drop(machine);
        if has_more {
            self.grown.changed.notify_one();
        }
    }

    /// Reports a local log's new end offset to the state machine.
    fn report_stored(&self, log: PartitionId, end: Offset, arrival: RecordSource) {
        self.feed_machine(Input::Stored { log, end, arrival });
    }

    /// Handles another node's log end offsets. Returns the local end offsets of the logs in which this node is ahead.
    fn compare_heads(
        &self,
        from: NodeId,
        topic: &GossipTopic,
        heads: &[(PartitionIndex, Offset)],
        is_all: bool,
    ) -> OriginEnds {
        if !self.node.is_edge_link(from) {
            let now = self.node.now();
            self.machine
                .lock()
                .handle_announcement(now, from.into(), topic.id, heads, is_all);
            self.grown.changed.notify_one();
        }
        // Read the ends from the logs, because the state machine learns of an append only after it has been acknowledged.
        let ends = topic.replicas().map(|log| (log.id.index, log.synced_end()));
        ahead_of(ends, heads, is_all)
    }

    fn next_output(&self) -> Option<Output> {
        self.machine.lock().poll()
    }

    fn next_feed_output(&self) -> Option<feeds::Output> {
        self.edges.feeds.lock().poll()
    }

    fn until_deadline(&self) -> Duration {
        let tree = self.machine.lock().deadline();
        let feeds = self.edges.feeds.lock().deadline();
        let left = tree
            .into_iter()
            .chain(feeds)
            .map(|it| it.since(self.node.now()));
        left.fold(CHECK_INTERVAL, Duration::min)
    }

    /// Recomputes the members of each topic if topics, subscriptions or live nodes have changed.
    fn update_members(&self) {
        if self.is_leaving_cluster() != self.interests.is_handed_off() {
            self.interests.changed.notify_one();
        }
        let mut last_inputs = self.membership_inputs.lock();
        let gossiped = self.topics.gossip_topics();
        if !gossiped.is_empty() {
            self.register_topics(&gossiped, &mut last_inputs);
        }
        self.sync.has_started.store(true, Ordering::SeqCst);
    }

    /// Reports the members of all topics to the state machine, unless their inputs equal `last_inputs`. The caller
    /// holds the lock on `last_inputs`, because several tasks update the members.
    fn register_topics(
        &self,
        gossiped: &[GossipTopic],
        last_inputs: &mut Option<MembershipInputs>,
    ) {
        let membership_inputs = MembershipInputs {
            revision: self.topics.applied.revision(),
            topics: gossiped.len(),
            subscriptions: self.interests.version(),
            up: self.nodes_up(),
            lost: self.node.rebuild.lost_nodes(),
            sick: self.node.sick_nodes(),
        };
        if last_inputs.as_ref() != Some(&membership_inputs) {
            let sick = membership_inputs.sick.iter().copied().map(Peer::from);
            self.feed_machine(Input::Sick(sick.collect()));
            gossiped.iter().for_each(|topic| self.register_topic(topic));
            self.prune_feeds();
            *last_inputs = Some(membership_inputs);
            self.members_changed.advance();
        }
    }

    fn nodes_up(&self) -> Vec<(NodeId, u64)> {
        let catalog = self.node.catalog();
        let up = catalog
            .hubs()
            .filter(|node| !node.awaits_disk && self.node.is_up(node.id));
        up.map(|node| (node.id, self.node.cluster.connection_count(node.id)))
            .collect()
    }

    /// Returns the live hubs that store a topic.
    pub(crate) fn members(&self, topic: &GossipTopic) -> Members {
        self.live_hubs_among(self.storing_nodes(topic))
    }

    fn live_hubs_among(&self, nodes: SortedSet<NodeId>) -> Members {
        let catalog = self.node.catalog();
        let up = nodes
            .into_iter()
            .filter(|id| !catalog.is_edge(*id) && self.node.is_up(*id));
        up.map(Peer::from).collect()
    }

    /// Reports a topic's members to the state machine, and on the first call also the end offsets of its local logs.
    pub fn register_topic(&self, topic: &GossipTopic) {
        let assigned = self.topics.assigned_replicas(topic);
        let has_other_replicas = assigned.iter().any(|node| *node != self.node.id());
        topic
            .gossip
            .has_other_replicas
            .store(has_other_replicas, Ordering::Relaxed);
        if self.is_edge {
            return self.choose_parent(topic);
        }
        let members = Arc::new(self.live_hubs_among(self.note_holders(topic)));
        let now = self.node.now();
        let mut machine = self.machine.lock();
        let is_new = !machine.knows(topic.id);
        let replicas = topic.replicas();
        let topic = topic.id;
        machine.handle(now, Input::Members { topic, members });
        if is_new {
            for replica in replicas {
                let log = replica.id;
                let end = replica.synced_end();
                let arrival = RecordSource::Found;
                machine.handle(now, Input::Stored { log, end, arrival });
            }
        }
    }

    /// Reports local appends since the last call to the state machine, which then pushes them to other nodes.
    fn report_local_appends(&self) {
        let grown = std::mem::take(&mut *self.grown.logs.lock());
        for id in grown {
            if let Some(log) = self.topics.replica(id) {
                self.report_stored(id, log.synced_end(), RecordSource::Written);
            }
        }
    }

    /// Updates the state machine's view of slow links, and keeps the pushes on those links from timing out. A retried
    /// push would only queue behind the first.
    fn report_slow_links(&self) {
        let machine = self.machine.lock();
        let delayed = machine.delayed_peers(self.node.now());
        let slow = machine.slow_peers();
        drop(machine);
        for node in slow.into_iter().filter_map(Peer::node) {
            self.report_link_speed(node);
        }
        for node in delayed.into_iter().filter_map(Peer::node) {
            if self.report_link_speed(node).is_slow {
                self.feed_machine(Input::Progress(node.into()));
            }
        }
    }

    fn report_link_speed(&self, node: NodeId) -> LinkSpeed {
        let speed = self.node.cluster.link_speed(node);
        let peer = node.into();
        let is_slow = speed.is_slow;
        self.feed_machine(Input::LinkSpeed { peer, is_slow });
        speed
    }

    fn is_slow(&self, node: NodeId) -> bool {
        self.node.cluster.link_speed(node).is_slow
    }
}
