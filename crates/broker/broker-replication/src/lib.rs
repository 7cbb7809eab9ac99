//! Leader-follower replication. Followers fetch from their leader ([`follow`]), and the leader serves them ([`serve`])
//! and maintains the ISR ([`in_sync`]). Redundancy returns through [`rebuild`] after the loss of a node, and through
//! [`scrub`] and [`repair`] after damage.

pub(crate) mod elections;
mod epochs;
mod follow;
mod in_sync;
pub mod message;
mod rebuild;
pub(crate) mod repair;
pub mod rpc;
mod scrub;
pub(crate) mod serve;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_nodes::watchdog::Watchdog;
use broker_partitions::node::Node;
use broker_partitions::replica::Replica;
use broker_remote::RpcClient;
use broker_topics::Topics;
use catalog::Command;
use model::{Offset, PartitionId};
use sorted::SortedSet;
use tokio::time::{Instant, sleep, timeout};

use self::serve::Followers;

/// The time for committing accepted batches before a leadership transfer, in addition to two round trips.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);
const DRAIN_INTERVAL: Duration = Duration::from_millis(1);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// The time that a shutdown waits for the followers to catch up.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);
const SHUTDOWN_INTERVAL: Duration = Duration::from_millis(2);

#[derive(Debug)]
pub struct Replication {
    node: Arc<Node>,
    remote: RpcClient,
    topics: Arc<Topics>,
    watchdog: Arc<Watchdog>,
    followers: Followers,
    /// The time of the recent failed repairs, by partition and offset. The lock also serializes repairs.
    repairs: tokio::sync::Mutex<HashMap<(PartitionId, Offset), Instant>>,
}

impl Replication {
    pub fn new(
        node: Arc<Node>,
        remote: RpcClient,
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

    /// Transfers the leadership of `partitions`. Stops their appends, waits for them to drain, and proposes the result
    /// of `command`, which receives the partitions that drained in time. Partitions that this node still leads
    /// afterwards accept appends again.
    ///
    /// Publishers wait during the transfer, and then continue with the next leader.
    pub async fn transfer_leadership(
        &self,
        partitions: &[Arc<Replica>],
        command: impl FnOnce(&SortedSet<PartitionId>) -> Option<Command>,
    ) {
        partitions.iter().for_each(|replica| replica.resign());
        let until = Instant::now() + DRAIN_TIMEOUT + self.node.farthest() * 2;
        let is_drained = || partitions.iter().all(|replica| replica.is_drained());
        while !is_drained() && Instant::now() < until {
            sleep(DRAIN_INTERVAL).await;
        }
        let drained = partitions.iter().filter(|replica| replica.is_drained());
        if let Some(command) = command(&drained.map(|replica| replica.id).collect()) {
            let partitions = partitions.len();
            if let Err(error) = self.node.propose_within(PROPOSAL_TIMEOUT, command).await {
                tracing::debug!(partitions, %error, "could not transfer leadership");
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

    /// Waits briefly until the followers have all batches that this leader accepted. Otherwise nodes that forwarded
    /// them would get no receipt.
    pub async fn until_replicated(&self) {
        let topics = self.topics.all();
        let is_replicated = || {
            topics
                .iter()
                .flat_map(|it| it.replicas())
                .all(|it| it.is_written() && !it.has_waiting())
        };
        let copied = async {
            while !is_replicated() {
                sleep(SHUTDOWN_INTERVAL).await;
            }
        };
        // Batches still uncommitted after the timeout get an unknown outcome.
        drop(timeout(SHUTDOWN_TIMEOUT + self.node.farthest() * 2, copied).await);
    }
}
