//! Decides which replicas of gossip topics are in sync. See `docs/decisions/2027-01-04-in-sync.md`.
//!
//! Each hub checks its own replicas (`checking`). It asks the other hubs which of their logs are ahead of its own
//! (`comparing`), and is in sync once it has received those records. The result of a check is the hub's *verdict*,
//! which the other hubs fetch (`reports`).
//!
//! A verdict becomes outdated when its hub gains a replica, restarts or comes back after an outage. Each node numbers
//! these events as it observes them, and calls the number a *generation*. A hub counts as behind in a topic until there
//! is a verdict that was requested in or after the generation in which the hub joined that topic.

mod checking;
pub(crate) mod comparing;
mod own_logs;
mod reports;

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use broker_partitions::revision::RevisionCounter;
use broker_partitions::topic::GossipTopic;
use broker_partitions::topic::gossiped::HoldingHub;
use broker_remote::version::VERSION_OF_SYNC_CHECKS;
use model::{Instant, NodeId, TopicId};
use parking_lot::Mutex;
use sorted::{SortedMap, SortedSet};
use tokio::sync::Notify;

use self::checking::FullSyncCheck;
use crate::Gossip;

/// The reason why a node is not in sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncObstacle {
    /// This many of the node's replicas lack records. A gossip topic counts as one replica.
    Behind(usize),
    /// This hub is not known to be down, but has not reported which records it has.
    Silent(NodeId),
    /// All other assigned replicas of a gossip topic are down. The id names one of them.
    ReplicasDown(NodeId),
    /// The node could not finish its check in time.
    Undecided,
}

#[derive(Debug, Default)]
pub(crate) struct InSyncState {
    /// False while this node registers the topics that it found at startup. Afterwards, a topic that it sees for the first time
    /// is newly created.
    pub(crate) has_started: AtomicBool,
    generations: Mutex<SyncGenerations>,
    /// The latest verdict of each hub, including this one.
    verdicts: Mutex<SortedMap<NodeId, SyncVerdict>>,
    /// The number of times that [`Gossip::check_in_sync`] has requested a check of all replicas.
    requests: AtomicU64,
    last_full_check: Mutex<Option<FullSyncCheck>>,
    check_wanted: Notify,
    /// Advanced at the end of each check.
    checked: RevisionCounter,
}

#[derive(Debug, Default)]
struct SyncGenerations {
    newest: u64,
    /// The newest generation of each hub, in any topic.
    of_hub: SortedMap<NodeId, u64>,
}

/// The result of a hub's check of its own replicas: the topics in which it lacks records.
#[derive(Debug, Clone)]
struct SyncVerdict {
    /// The newest generation that this node had assigned before it asked for the verdict.
    generation: u64,
    at: Instant,
    behind: SortedSet<TopicId>,
}

impl Gossip {
    /// Returns true if `node`, which stores the topic, is up and has all of the topic's records. Uses only local state.
    ///
    /// Edge nodes and hubs that run release 0.4.0 give no verdicts, and edge nodes do not fetch verdicts. In those
    /// cases, a node counts as in sync if it is up.
    pub fn is_in_sync(&self, node: NodeId, topic: &GossipTopic) -> bool {
        let is_other = node != self.node.id();
        // Do not rely on the verdict of a substitute that has not reported catching up. Nodes may disagree about which
        // hubs are lost, so it may not know yet that it is a substitute.
        if !self.node.is_up(node) || is_other && self.lagging_substitutes(topic).contains(&node) {
            return false;
        }
        if self.node.is_edge_link(node) || is_other && !self.gives_verdicts(node) {
            return true;
        }

        let Some(joined) = self.generation_in(topic, node) else {
            return false;
        };
        match self.sync.verdicts.lock().get(&node) {
            Some(verdict) => joined <= verdict.generation && !verdict.behind.contains(&topic.id),
            None => joined == 0,
        }
    }

    /// Returns the generation since which a hub has stored a topic without a restart or an outage, or `None` if that is
    /// not recorded yet.
    fn generation_in(&self, topic: &GossipTopic, node: NodeId) -> Option<u64> {
        let incarnation = self.node.catalog().node(node)?.incarnation;
        match topic.gossip.holders.lock().as_deref() {
            Some(holders) => Some(HoldingHub::find(holders, node, incarnation)?.generation),
            None => self.sync.has_started.load(Ordering::SeqCst).then_some(0),
        }
    }

    /// Records which live hubs store a topic, and returns all nodes that store it. The first holders of a new topic
    /// cannot lack any records, so they get generation 0.
    pub(crate) fn note_holders(&self, topic: &GossipTopic) -> SortedSet<NodeId> {
        // Take the lock before computing the list, so that an outdated list cannot replace a newer one.
        let mut holders = topic.gossip.holders.lock();
        let storing = self.storing_nodes(topic);
        let is_new = holders.is_none() && self.sync.has_started.load(Ordering::SeqCst);

        let catalog = self.node.catalog();
        let nodes = storing.iter().filter_map(|id| catalog.node(*id));
        let live = nodes.filter(|it| !it.is_edge() && !it.fenced && self.node.is_up(it.id));
        let before = holders.take().unwrap_or_default();
        let now = live.map(|node| {
            HoldingHub::find(&before, node.id, node.incarnation).unwrap_or_else(|| HoldingHub {
                node: node.id,
                incarnation: node.incarnation,
                generation: if is_new { 0 } else { self.sync.join(node.id) },
            })
        });
        *holders = Some(now.collect());
        storing
    }

    fn gives_verdicts(&self, node: NodeId) -> bool {
        let catalog = self.node.catalog();
        let node = catalog.node(node);
        node.is_some_and(|it| it.supports(VERSION_OF_SYNC_CHECKS))
    }
}

impl InSyncState {
    /// Assigns the next generation number to a hub that has joined a topic, requests a check, and returns the number.
    fn join(&self, node: NodeId) -> u64 {
        let mut generations = self.generations.lock();
        generations.newest += 1;
        let newest = generations.newest;
        generations.of_hub.insert(node, newest);
        self.check_wanted.notify_one();
        newest
    }

    fn newest_generation(&self) -> u64 {
        self.generations.lock().newest
    }

    fn verdict_of(&self, node: NodeId) -> Option<SyncVerdict> {
        self.verdicts.lock().get(&node).cloned()
    }
}

impl fmt::Display for SyncObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Behind(count) => write!(f, "copies on this node are not in sync yet: {count}"),
            Self::Silent(node) => write!(
                f,
                "node {node} does not answer, and may have messages that this node lacks"
            ),
            Self::ReplicasDown(node) => write!(
                f,
                "node {node} is down, and may have messages that no live node has; start, replace or remove it"
            ),
            Self::Undecided => {
                f.write_str("this node is still comparing its copies with the others")
            }
        }
    }
}
