//! Opens the local logs of a gossip topic.

use std::sync::Arc;

use broker_api::error::{StoreFailure, TopicError, TopicRef};
use broker_partitions::replica::Replica;
use broker_partitions::topic::GossipTopic;
use futures_util::future::BoxFuture;
use model::PartitionIndex;

use super::Gossip;

impl Gossip {
    /// Returns this node's origin log, even if it is not open for writing.
    pub(crate) fn own_replica(&self, topic: &GossipTopic) -> Option<Arc<Replica>> {
        topic.replica(self.node.own_slot()?)
    }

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
}
