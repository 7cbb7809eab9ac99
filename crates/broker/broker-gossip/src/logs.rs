//! Opens the local logs of a gossip topic, and recovers this node's origin log from other nodes.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{PublishError, StoreFailure, TopicError, TopicRef};
use broker_partitions::replica::Replica;
use broker_partitions::topic::GossipTopic;
use futures_util::future::{BoxFuture, join_all};
use model::{NodeId, Offset, PartitionIndex};
use tokio::time::{sleep, timeout};

use super::Gossip;
use crate::rpc;

/// Timeout for other nodes to report their end offset of this node's origin log.
const RECOVERY_TIMEOUT: Duration = Duration::from_millis(500);
pub(super) const WRITE_POLL_INTERVAL: Duration = Duration::from_millis(2);

impl Gossip {
    pub fn open_log<'a>(
        &'a self,
        topic: &'a GossipTopic,
        index: PartitionIndex,
    ) -> BoxFuture<'a, Result<Arc<Replica>, TopicError>> {
        Box::pin(async move {
            let local = || topic.replica(index);
            if let Some(log) = local() {
                return Ok(log);
            }
            let mut inventory = self.topics.applied.inventory.lock().await;
            let stopping = || TopicError::Stopped(StoreFailure::Stopping);
            if self.node.is_closed() {
                return Err(stopping());
            }
            topic.grow(index.0 + 1);
            if local().is_none() && !topic.is_deleted() {
                let agreed = topic.agreed();
                self.topics
                    .open_replicas(topic, &agreed, &[index], &mut inventory, None)
                    .await?;
            }
            local().ok_or_else(|| TopicError::Unknown(TopicRef::from(&topic.name)))
        })
    }

    /// Opens this node's origin log for writing if necessary, and returns its index.
    pub fn begin_own_log<'a>(
        &'a self,
        topic: &'a GossipTopic,
    ) -> BoxFuture<'a, Result<PartitionIndex, PublishError>> {
        Box::pin(async move {
            if let Some(own) = topic.gossip.own() {
                return Ok(own);
            }
            if topic.is_superseded() {
                return Err(PublishError::Superseded);
            }
            self.node.registration.check_not_replaced()?;
            let own = self.node.own_slot().ok_or_else(PublishError::stopping)?;
            let log = self.open_log(topic, own).await?;
            let partition = topic.partition(own).ok_or_else(PublishError::stopping)?;
            let _append_lock = partition.lock_appends().await;
            if topic.gossip.own().is_none() {
                if self.node.catalog().is_signed(topic.id) {
                    let signer = self.signer().await.map_err(PublishError::store_failed)?;
                    log.origin.signer.get_or_init(|| signer);
                }
                let elsewhere = self.recover_own_log(topic, &log).await;
                // Offsets derive from this time, and must be higher than those of the topic's predecessor.
                let now = self.node.time().max(topic.agreed().created);
                let began = log.begin_epoch(&*self.node.store, elsewhere, now)?;
                began
                    .await
                    .unwrap_or_else(|_| Err(PublishError::stopping()))?;
                topic.begin(own);
            }
            Ok(own)
        })
    }

    /// Pulls back records of this node's origin log that only other nodes have, as after a disk replacement or a
    /// restore from backup. Returns the highest end offset found.
    pub fn recover_own_log<'a>(
        &'a self,
        topic: &'a GossipTopic,
        log: &'a Arc<Replica>,
    ) -> BoxFuture<'a, Offset> {
        Box::pin(async move {
            let (index, others) = (log.id.index, self.node.other_hubs().into_iter());
            let others = others.filter(|id| self.node.is_up(*id));
            let ask = async |node: NodeId| {
                let heads = vec![(index, log.synced_end())];
                let revision = topic.agreed().changed;
                let request =
                    rpc::exchange_heads(&self.remote, node, topic.id, revision, heads, false);
                let max_wait = RECOVERY_TIMEOUT + self.node.round_trip(node) * 2;
                let ahead = timeout(max_wait, request).await.ok()?.ok()?;
                let end = ahead.into_iter().find(|(ahead, _)| *ahead == index)?.1;
                Some((end, node))
            };
            let answers = join_all(others.map(ask)).await;
            let Some((end, node)) = answers.into_iter().flatten().max() else {
                return log.synced_end();
            };
            while log.synced_end() < end {
                let before = log.synced_end();
                let pulled = self.pull(node, log).await;
                // Another node may have pushed the same batches, which may still be on their way to the disk.
                while !log.is_written() {
                    sleep(WRITE_POLL_INTERVAL).await;
                }
                if pulled.is_err() || log.synced_end() == before {
                    break;
                }
            }
            tracing::warn!(
                topic = %topic.name, %node, %end, local = %log.synced_end(),
                "another node has records of this node's origin log that were missing on the local disk"
            );
            end
        })
    }
}
