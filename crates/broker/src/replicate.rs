//! Replication of led topics. Followers ask their leader for what comes next ([`follow`]), the leader answers
//! ([`serve`]) and tells the cluster which of them are in sync ([`in_sync`]).

mod follow;
pub(crate) mod in_sync;
pub(crate) mod repair;
pub(crate) mod serve;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use catalog::Command;
use model::PartitionId;
use tokio::time::{Instant, sleep, timeout};

use self::serve::Followers;
use crate::node::Node;
use crate::remote::Remote;
use crate::replica::Replica;
use crate::topics::Topics;
use crate::watchdog::Watchdog;

/// How long what was taken has to be committed, if the followers are near.
const DRAIN_PATIENCE: Duration = Duration::from_millis(200);
/// How often to check whether it is.
const DRAIN_INTERVAL: Duration = Duration::from_millis(1);
/// How long the cluster has to agree.
const AGREE_PATIENCE: Duration = Duration::from_secs(2);

/// How long a replication that closes waits for its followers.
const COPIED_WITHIN: Duration = Duration::from_millis(500);
/// How often it looks whether they are done.
const COPIED_INTERVAL: Duration = Duration::from_millis(2);

/// Keeps the replicas of led partitions equal.
#[derive(Debug)]
pub(crate) struct Replication {
    node: Arc<Node>,
    remote: Remote,
    topics: Arc<Topics>,
    watchdog: Arc<Watchdog>,
    followers: Followers,
    /// When a repair of each partition last failed. Held during a repair.
    repairs: tokio::sync::Mutex<BTreeMap<PartitionId, Instant>>,
}

impl Replication {
    pub(crate) fn new(
        node: Arc<Node>,
        remote: Remote,
        topics: Arc<Topics>,
        watchdog: Arc<Watchdog>,
    ) -> Arc<Self> {
        Arc::new(Self {
            followers: Followers::default(),
            repairs: tokio::sync::Mutex::default(),
            node,
            remote,
            topics,
            watchdog,
        })
    }

    /// Lets other nodes lead these partitions, as `command` says. It is given those of which everything is committed in
    /// time; this node goes on with the others, unless the command is about them too.
    ///
    /// The partitions take no records meanwhile. Publishers wait, and continue with the next leader.
    pub(crate) async fn hand_over(
        &self,
        partitions: &[Arc<Replica>],
        command: impl FnOnce(&BTreeSet<PartitionId>) -> Option<Command>,
    ) {
        partitions.iter().for_each(|replica| replica.resign());
        let until = Instant::now() + DRAIN_PATIENCE + self.node.farthest() * 2;
        let is_drained = || partitions.iter().all(|replica| replica.is_drained());
        while !is_drained() && Instant::now() < until {
            sleep(DRAIN_INTERVAL).await;
        }
        let drained = partitions.iter().filter(|replica| replica.is_drained());
        if let Some(command) = command(&drained.map(|replica| replica.id).collect()) {
            let partitions = partitions.len();
            if let Err(error) = self.node.propose_within(AGREE_PATIENCE, command).await {
                tracing::debug!(partitions, %error, "could not hand over partitions");
            }
        }
        let catalog = self.node.catalog();
        let is_mine = |replica: &&Arc<Replica>| {
            let state = catalog.partition(replica.id);
            state.is_some_and(|state| state.is_led_by(self.node.id()))
        };
        let kept = partitions.iter().filter(is_mine);
        kept.for_each(|replica| replica.resume());
    }

    /// Waits a moment until the followers have what this node has taken as a leader: other nodes wait for
    /// its answers, and would do so until the connection is cut.
    pub(crate) async fn until_copied(&self) {
        let topics = self.topics.all();
        let is_copied = || {
            topics
                .iter()
                .flat_map(|it| it.replicas())
                .all(|it| it.is_written() && !it.has_waiting())
        };
        let copied = async {
            while !is_copied() {
                sleep(COPIED_INTERVAL).await;
            }
        };
        // What is left then has an unknown outcome.
        drop(timeout(COPIED_WITHIN + self.node.farthest() * 2, copied).await);
    }
}
