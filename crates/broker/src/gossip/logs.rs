//! The logs of a gossiped topic on this node: its own, and those of others.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::{NodeId, Offset, PartitionIndex};
use tokio::time::{sleep, timeout};

use super::Gossip;
use crate::error::{PublishError, StoreFailure, TopicError, TopicRef};
use crate::replica::Replica;
use crate::topic::GossipedTopic;

/// How long other nodes have to say how far this node's own log is there.
const RECOVERY_PATIENCE: Duration = Duration::from_millis(500);
/// How often to check whether what was taken is on the disk.
const WRITE_INTERVAL: Duration = Duration::from_millis(2);

impl Gossip {
    /// A log of a gossiped topic, made if it is not here yet.
    pub(crate) async fn log_of(
        &self,
        topic: &GossipedTopic,
        index: PartitionIndex,
    ) -> Result<Arc<Replica>, TopicError> {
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
    }

    /// Makes sure that this node can write its own log, and gives its number.
    pub(crate) async fn begin_own_log(
        &self,
        topic: &GossipedTopic,
    ) -> Result<PartitionIndex, PublishError> {
        if let Some(own) = topic.gossip.own() {
            return Ok(own);
        }
        if topic.is_former() {
            return Err(PublishError::Superseded);
        }
        self.node.registration.check_not_replaced()?;
        let own = self.node.own_slot().ok_or_else(PublishError::stopping)?;
        let log = self.log_of(topic, own).await?;
        let partition = topic.partition(own).ok_or_else(PublishError::stopping)?;
        let _line = partition.lock_appends().await;
        if topic.gossip.own().is_none() {
            if self.node.catalog().is_signed(topic.id) {
                let signer = self.signer().await.map_err(PublishError::store_failed)?;
                log.origin.signer.get_or_init(|| signer);
            }
            let elsewhere = self.recover_own_log(topic, &log).await;
            // Offsets are higher than those of what the topic was before.
            let now = self.node.time().max(topic.agreed().created);
            let began = log.begin_epoch(&*self.node.store, elsewhere, now)?;
            began
                .await
                .unwrap_or_else(|_| Err(PublishError::stopping()))?;
            topic.begin(own);
        }
        Ok(own)
    }

    /// Gets back what others have of this node's own log and its disk has not: a disk may have been replaced, or an
    /// old backup put back. Gives how far the log is elsewhere.
    pub(crate) async fn recover_own_log(
        &self,
        topic: &GossipedTopic,
        log: &Arc<Replica>,
    ) -> Offset {
        let others = self
            .node
            .others()
            .into_iter()
            .filter(|id| self.node.is_up(*id));
        let index = log.id.index;
        let ask = async |node: NodeId| {
            let heads = vec![(index, log.synced_end())];
            let asked =
                self.remote
                    .exchange_heads(node, topic.id, topic.agreed().changed, heads, false);
            let patience = RECOVERY_PATIENCE + self.node.round_trip(node) * 2;
            let ahead = timeout(patience, asked).await.ok()?.ok()?;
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
            // Another node may be sending the same, which is then on its way to the disk.
            while !log.is_written() {
                sleep(WRITE_INTERVAL).await;
            }
            if pulled.is_err() || log.synced_end() == before {
                break;
            }
        }
        tracing::warn!(
            topic = %topic.name, %node, %end, local = %log.synced_end(),
            "another node had more of what this one has written than its own disk"
        );
        end
    }
}
