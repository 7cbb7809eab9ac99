//! Checks that this node leads the partitions that another node's request names.

use std::sync::Arc;
use std::time::Duration;

use broker_partitions::topic::Topic;
use broker_remote::{Destination, PartitionEpoch, Rejection};
use model::TopicId;
use tokio::time::timeout;

use super::Topics;

const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

impl Topics {
    /// Waits until this node has applied the caller's catalog revision. Skips the wait if this node already leads the
    /// requested partitions, because creating a large topic can take long.
    pub async fn catch_up(&self, revision: u64, destination: Destination) -> Result<(), Rejection> {
        if let Destination::Leader(topic, led) = &destination
            && self.led_topic(*topic, led).is_ok()
        {
            return Ok(());
        }
        let reached = timeout(CATCH_UP_TIMEOUT, self.applied.reached(revision)).await;
        // Fail only requests for partitions. Other requests can be served before the revision is fully applied.
        match (reached, destination) {
            (Err(_), Destination::Leader(..)) => Err(self.behind()),
            _ => Ok(()),
        }
    }

    /// Returns the topic if this node leads all of `partitions` in the given epochs.
    pub fn led_topic(
        &self,
        id: TopicId,
        partitions: &[PartitionEpoch],
    ) -> Result<Arc<Topic>, Rejection> {
        let not_leader = |leader| Rejection::not_leader(&self.node, leader);
        let topic = self.by_id(id).ok_or_else(|| not_leader(None))?;
        for led in partitions {
            let partition = topic.partition(led.index).ok_or_else(|| not_leader(None))?;
            let agreed = partition.agreed();
            if agreed.leader != Some(self.node.id()) || agreed.leader_epoch != led.epoch {
                return Err(not_leader(agreed.leader));
            }
            if partition.led().is_none() {
                // This node is the leader, but is not ready to serve the partition.
                let failure = self.applied.failure(id);
                return Err(failure.map_or_else(|| self.behind(), Rejection::refused));
            }
        }
        Ok(topic)
    }

    fn behind(&self) -> Rejection {
        let revision = self.applied.revision();
        Rejection::Behind { revision }
    }
}
