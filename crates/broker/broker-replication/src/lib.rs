//! Leader-follower replication. Followers fetch from their leader ([`follow`]), and the leader serves them ([`serve`])
//! and maintains the ISR ([`in_sync`]). Redundancy returns through [`rebuild`] after the loss of a node, and through
//! [`scrub`] and [`repair`] after damage.
//!
//! 1. A follower fetches, and appends with one sync, while the leader syncs too
//!    (`broker-partitions/replica/unsynced.rs`).
//! 2. Its next fetch acknowledges the append.
//! 3. The leader's `replica` machine commits, and the publishers get their receipts.
//!
//! `replica::compare` finds where two logs diverge, and the follower truncates there. This file transfers leadership,
//! and `broker-nodes/watchdog/failures.rs` reports stopped nodes. `broker-partitions/replica/idle.rs` keeps idle
//! partitions out of the fetches and checks. See `docs/decisions/2026-12-18-replication.md`.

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
use catalog::{Command, PartitionChange};
use model::{Offset, PartitionId};
use sorted::SortedSet;
use tokio::time::timeout_at;
use tokio::time::{Instant, timeout};

use self::serve::FollowerSessions;

/// The time for committing accepted batches before a leadership transfer, in addition to two round trips.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// The time that a shutdown waits for the followers to catch up.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub struct Replication {
    node: Arc<Node>,
    remote: RpcClient,
    topics: Arc<Topics>,
    watchdog: Arc<Watchdog>,
    followers: FollowerSessions,
    /// The times of the recent failed repairs, by partition and offset. The lock also serializes repairs.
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
            followers: FollowerSessions::default(),
            repairs: tokio::sync::Mutex::default(),
            node,
            remote,
            topics,
            watchdog,
        })
    }

    /// Transfers the leadership of `partitions`.
    ///
    /// Stops their appends, waits for the accepted batches to be committed, and proposes the result of `command`.
    /// `command` receives the partitions whose batches were all committed in time. Partitions that this node still
    /// leads afterwards accept appends again.
    ///
    /// Publishers wait during the transfer, and then continue with the next leader.
    pub async fn transfer_leadership(
        &self,
        partitions: &[Arc<Replica>],
        command: impl FnOnce(&SortedSet<PartitionId>) -> Option<Command>,
    ) {
        partitions.iter().for_each(|replica| replica.resign());
        let until = Instant::now() + DRAIN_TIMEOUT + self.node.farthest() * 2;
        for replica in partitions {
            let _ = timeout_at(until, replica.until(|| replica.is_drained())).await;
        }
        let drained = partitions.iter().filter(|replica| replica.is_drained());
        if let Some(command) = command(&drained.map(|replica| replica.id).collect()) {
            let partitions = partitions.len();
            if let Err(error) = self.node.propose_within(PROPOSAL_TIMEOUT, command).await {
                tracing::debug!(partitions, %error, "could not transfer leadership");
            }
        }
        let kept = partitions.iter().filter(|it| self.node.leads(it.id));
        kept.for_each(|replica| replica.resume());
    }

    /// Proposes changes of partitions, unless there are none.
    async fn propose_changes(&self, changes: Vec<PartitionChange>) -> Result<(), String> {
        if changes.is_empty() {
            return Ok(());
        }
        let command = Command::ChangePartitions { changes };
        self.node.propose_within(PROPOSAL_TIMEOUT, command).await
    }

    /// Waits briefly until the followers have all batches that this leader accepted. Otherwise the nodes that forwarded
    /// those batches would get no receipt.
    pub async fn until_replicated(&self) {
        let replicas = Vec::from_iter(self.topics.all().iter().flat_map(|it| it.replicas()));
        let copied = async {
            for it in replicas {
                it.until(|| it.is_written() && !it.has_waiting()).await;
            }
        };
        // Batches still uncommitted after the timeout get an unknown outcome.
        drop(timeout(SHUTDOWN_TIMEOUT + self.node.farthest() * 2, copied).await);
    }
}
