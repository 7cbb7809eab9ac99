//! Gossiped topics: every node takes records at all times, also when it is cut off, and all nodes come to have all of
//! them.
//!
//! ```text
//! publish ─► this node's own log ─► on disk ─► receipt
//!                                      └─► Spread ─► one member of each part of the cube ─► on its disk ─► …
//! ```
//!
//! What goes to whom is decided by [`Spread`]; this module carries it out. Which nodes keep a topic is found by `interest`.
//! Readers find all logs on their own node.

mod copies;
mod drained;
mod extents;
pub(crate) mod interest;
mod internal;
mod logs;
mod sending;
mod serving;
pub(crate) mod signing;

pub(crate) use self::copies::Disks;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use model::{Instant, NodeId, Offset, PartitionIndex};
use overlay::spread::{Came, Heads, Input, Output, Spread, Timings};
use overlay::{Members, Peer};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::interest::Interests;
use self::signing::Signing;
use crate::directory::Directory;
use crate::node::Node;
use crate::remote::Remote;
use crate::replica::origin::GrownLogs;
use crate::revision::RevisionWatcher;
use crate::topic::GossipedTopic;
use crate::topics::Topics;
use crate::topics::internal::{PROGRESS_ID, SUBSCRIPTIONS_ID};

/// How often to check who is up.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// A broken connection tells at once that a node is gone; these are for one that stands still, and for slow disks.
const TIMINGS: Timings = Timings {
    patience: Duration::from_secs(2),
    suspicion: Duration::from_secs(1),
    tell_interval: Duration::from_millis(100),
    tell_interval_max: Duration::from_secs(10),
    pull_after: Duration::from_millis(100),
};

/// This node's part in spreading origin logs.
#[derive(Debug)]
pub(crate) struct Gossip {
    node: Arc<Node>,
    remote: Remote,
    topics: Arc<Topics>,
    directory: Arc<Directory>,
    machine: Mutex<Spread>,
    grown: Arc<GrownLogs>,
    /// The state from which the members of topics were last computed.
    seen: Mutex<Option<Seen>>,
    /// Until this time, in nanoseconds, this node takes messages although it is drained: all others run an older
    /// release, which cannot take them for it.
    alone_until: AtomicU64,
    pub(crate) interests: Interests,
    signing: Signing,
    /// Notified when `__progress` has grown.
    pub(crate) progress_changed: Arc<Notify>,
}

/// What decides who takes part in topics.
#[derive(Debug, PartialEq, Eq)]
struct Seen {
    /// Of this node's topics.
    revision: u64,
    topics: usize,
    subscriptions: u64,
    up: Vec<NodeId>,
}

impl Gossip {
    pub(crate) fn new(
        node: Arc<Node>,
        remote: Remote,
        topics: Arc<Topics>,
        directory: Arc<Directory>,
        data: &Path,
    ) -> Arc<Self> {
        Arc::new(Self {
            machine: Mutex::new(Spread::new(node.id().into(), TIMINGS)),
            grown: Arc::clone(&topics.shared.grown),
            seen: Mutex::default(),
            alone_until: AtomicU64::new(0),
            interests: Interests::default(),
            signing: Signing::new(data),
            progress_changed: Arc::default(),
            node,
            remote,
            topics,
            directory,
        })
    }

    /// Spreads what is new until it is stopped.
    pub(crate) async fn spread_logs(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut tasks = JoinSet::new();
        loop {
            self.look_who_takes_part();
            self.hand_on_own();
            self.tell_machine(Input::Tick);
            while let Some(output) = self.next_output() {
                let gossip = Arc::clone(&self);
                tasks.spawn(async move { gossip.carry_out(output).await });
            }
            while tasks.try_join_next().is_some() {}
            tokio::select! {
                biased;
                () = stopped.changed() => break,
                () = self.grown.changed.notified() => {}
                () = sleep(self.until_deadline()) => {}
            }
        }
        tasks.shutdown().await;
    }

    /// Tells the machine what has happened, and the task above if something follows from it.
    pub(crate) fn tell_machine(&self, input: Input) {
        match &input {
            Input::Stored { log, .. } if log.topic == SUBSCRIPTIONS_ID => {
                self.interests.changed.notify_one();
            }
            Input::Stored { log, .. } if log.topic == PROGRESS_ID => {
                self.progress_changed.notify_one();
            }
            _ => {}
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

    /// Another node tells how far logs are there; gives those that are further here.
    fn compare_heads(
        &self,
        from: Peer,
        topic: &GossipedTopic,
        heads: &[(PartitionIndex, Offset)],
        is_all: bool,
    ) -> Heads {
        let now = self.node.now();
        let mut machine = self.machine.lock();
        let ahead = machine.hear(now, from, topic.id, heads, is_all);
        drop(machine);
        self.grown.changed.notify_one();
        ahead
    }

    fn next_output(&self) -> Option<Output> {
        self.machine.lock().poll()
    }

    fn until_deadline(&self) -> Duration {
        let deadline = self.machine.lock().deadline();
        let left = deadline.map(|deadline| deadline.since(self.node.now()));
        left.unwrap_or(LOOK_INTERVAL).min(LOOK_INTERVAL)
    }

    /// Records who takes part in which topics: the nodes that keep them and are up.
    fn look_who_takes_part(&self) {
        if self.is_leaving_cluster() != self.interests.is_handed_on() {
            self.interests.changed.notify_one();
        }
        let gossiped = self.topics.gossiped();
        if gossiped.is_empty() {
            return;
        }
        let seen = Seen {
            revision: self.topics.applied.revision(),
            topics: gossiped.len(),
            subscriptions: self.interests.version(),
            up: self.nodes_up(),
        };
        if self.seen.lock().as_ref() != Some(&seen) {
            gossiped.iter().for_each(|topic| self.enter_topic(topic));
            *self.seen.lock() = Some(seen);
        }
    }

    fn nodes_up(&self) -> Vec<NodeId> {
        let catalog = self.node.catalog();
        let up = catalog
            .nodes()
            .filter(|node| !node.awaits_disk && self.node.is_up(node.id));
        up.map(|node| node.id).collect()
    }

    /// The nodes that keep a topic and are up.
    pub(super) fn members(&self, topic: &GossipedTopic) -> Members {
        let keepers = self.keepers(topic).into_iter();
        let up = keepers.filter(|id| self.node.is_up(*id));
        up.map(Peer::from).collect()
    }

    /// Tells the machine of a topic, and the first time of what is here of it.
    pub(crate) fn enter_topic(&self, topic: &GossipedTopic) {
        let (now, members) = (self.node.now(), Arc::new(self.members(topic)));
        let mut machine = self.machine.lock();
        let is_new = !machine.knows(topic.id);
        let members = Input::Members {
            topic: topic.id,
            members,
        };
        machine.handle(now, members);
        if is_new {
            for log in topic.replicas() {
                let found = Input::Stored {
                    log: log.id,
                    end: log.synced_end(),
                    came: Came::Found,
                };
                machine.handle(now, found);
            }
        }
    }

    /// Hands on what this node has written since the last time.
    fn hand_on_own(&self) {
        let grown = std::mem::take(&mut *self.grown.logs.lock());
        for id in grown {
            let log = self.topics.replica(id);
            if let Some(log) = log {
                self.tell_machine(Input::Stored {
                    log: id,
                    end: log.synced_end(),
                    came: Came::Written,
                });
            }
        }
    }

    /// Whether no other node can take messages for this one, as far as was found.
    fn is_alone_among_old(&self, now: Instant) -> bool {
        self.alone_until.load(Ordering::Relaxed) > now.as_nanos()
    }

    pub(crate) fn be_alone_among_old(&self, until: Instant) {
        self.alone_until.store(until.as_nanos(), Ordering::Relaxed);
    }
}
