//! Watches the cluster: full disks here, wrong [`clocks`], and [`failures`] of nodes.
//!
//! Each node tells the others when its store fills up or has room again, and now and then how much room there is. A node
//! that is told answers with its own, so one of two nodes has to ask.

pub(crate) mod clocks;
mod failures;
mod told;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use model::{Incarnation, Instant, NodeId};
use parking_lot::Mutex;
use seglog::DiskSpace;

use self::clocks::Clocks;
use self::told::{News as Told, Teller};
use crate::api::{Condition, NodeHealth};
use crate::blocking::unblock;
use crate::node::Node;
use crate::remote::Remote;
use crate::revision::{RevisionWatcher, every};

/// How often a node looks at its own disk.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// How often two nodes tell each other, when nothing has happened.
const TELL_INTERVAL: Duration = Duration::from_secs(10);
/// That much later for each node of the cluster, so that all of them together are not busy with it.
const TELL_INTERVAL_PER_NODE: Duration = Duration::from_millis(50);
/// What was told that many intervals ago may no longer hold.
const INTERVALS_VALID: u32 = 4;
/// Most nodes that are told at the same time.
const TOLD_AT_ONCE: usize = 16;

/// Watches the disks and clocks of the cluster, and notices nodes that fail.
#[derive(Debug)]
pub(crate) struct Watchdog {
    node: Arc<Node>,
    remote: Remote,
    disks: Disks,
    pub(crate) clocks: Clocks,
}

/// What is known of the disks of the cluster.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    local: Mutex<Option<DiskSpace>>,
    others: Mutex<BTreeMap<NodeId, Other>>,
}

/// What this node and another one have told each other.
#[derive(Debug, Clone, Copy)]
struct Other {
    /// Of the other node, when it was last asked.
    incarnation: Incarnation,
    /// What it said; nothing if its release does not know the question.
    health: Option<NodeHealth>,
    /// What it was told.
    told: NodeHealth,
    at: Instant,
}

/// For a person who reads the log.
fn of(disk: Option<DiskSpace>) -> String {
    const MIB: u64 = 1 << 20;
    disk.map_or_else(String::new, |disk| {
        let (free, used) = (disk.free_bytes / MIB, disk.used_bytes / MIB);
        format!(" ({free} MiB are free, {used} MiB used)")
    })
}

impl Watchdog {
    pub(crate) fn new(node: Arc<Node>, remote: Remote) -> Arc<Self> {
        Arc::new(Self {
            disks: Disks::default(),
            clocks: Clocks::default(),
            node,
            remote,
        })
    }

    /// Looks at the disk, and tells of it, until it is stopped.
    pub(crate) async fn watch_disk(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut ticks = every(LOOK_INTERVAL);
        let mut teller = Teller::default();
        while stopped.unless_changed(ticks.tick()).await.is_some() {
            self.look_at_disk().await;
            let mine = self.own_health();
            match teller.next(mine.condition, self.node.now()) {
                Some(Told::IsFull) => tracing::warn!(
                    "the disk is full{}: this node refuses messages until there is room, and goes on serving readers",
                    of(mine.disk)
                ),
                Some(Told::HasSpace) => {
                    tracing::info!(
                        "the disk has room again{}: this node takes messages",
                        of(mine.disk)
                    );
                }
                None => {}
            }
            // A store without a disk is one of a test.
            if mine.disk.is_some() {
                tokio::select! {
                    biased;
                    () = stopped.changed() => return,
                    () = self.tell_health(mine) => {}
                }
            }
        }
    }

    /// How this node is.
    pub(crate) fn own_health(&self) -> NodeHealth {
        NodeHealth {
            condition: Condition::from(&self.node.health()),
            disk: *self.disks.local.lock(),
        }
    }

    /// How a node is, as far as it has told. Nobody is asked.
    pub(crate) fn health_of(&self, node: NodeId) -> Option<NodeHealth> {
        if node == self.node.id() {
            return Some(self.own_health());
        }
        let other = self.disks.others.lock().get(&node).copied()?;
        let is_new = self.node.now().since(other.at) < self.tell_interval() * INTERVALS_VALID;
        other
            .health
            .filter(|_| is_new && !self.node.cluster.is_down(node))
    }

    /// Records what a node has said of itself, and answers with the same.
    pub(crate) fn hear_health(&self, from: NodeId, health: NodeHealth) -> NodeHealth {
        let mine = self.own_health();
        self.note_health(from, Some(health), mine);
        mine
    }

    /// A disk may take long to answer, so others wait for nobody but this.
    async fn look_at_disk(&self) {
        let store = Arc::clone(&self.node.store);
        if let Ok(space) = unblock(move || store.space()).await {
            *self.disks.local.lock() = space;
        }
    }

    async fn tell_health(&self, mine: NodeHealth) {
        let told = stream::iter(self.to_be_told(mine)).map(async |node| {
            match self.remote.tell_health(node, mine).await {
                Ok(health) => self.note_health(node, health, mine),
                Err(why) => tracing::debug!(%node, why, "not told how full this disk is"),
            }
        });
        told.buffer_unordered(TOLD_AT_ONCE).collect::<()>().await;
    }

    fn to_be_told(&self, mine: NodeHealth) -> Vec<NodeId> {
        let (catalog, now, every) = (self.node.catalog(), self.node.now(), self.tell_interval());
        let others = self.disks.others.lock();
        let is_due = |node: &&Arc<catalog::Node>| match others.get(&node.id) {
            Some(other) if other.incarnation == node.incarnation => {
                other.health.is_some()
                    && (mine.is_urgent_after(other.told) || now.since(other.at) >= every)
            }
            _ => true,
        };
        let up = catalog
            .nodes()
            .filter(|node| node.id != self.node.id() && !self.node.cluster.is_down(node.id));
        up.filter(is_due).map(|node| node.id).collect()
    }

    fn note_health(&self, node: NodeId, health: Option<NodeHealth>, told: NodeHealth) {
        let Some(incarnation) = self.node.catalog().node(node).map(|node| node.incarnation) else {
            return;
        };
        let other = Other {
            incarnation,
            health,
            told,
            at: self.node.now(),
        };
        self.disks.others.lock().insert(node, other);
    }

    fn tell_interval(&self) -> Duration {
        let nodes = u32::try_from(self.node.catalog().nodes().count()).unwrap_or(u32::MAX);
        TELL_INTERVAL + TELL_INTERVAL_PER_NODE.saturating_mul(nodes)
    }
}
