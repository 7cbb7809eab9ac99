//! Closes a topic whose mode or partition count was changed.
//!
//! A successor topic takes over the name. The predecessor rejects new records, and its leaders commit the remaining
//! ones and record each partition's final offset in the catalog. Publishers switch to the successor at once; consumers
//! switch automatically when they reach the predecessor's end.

mod late;

use std::sync::Arc;
use std::time::Duration;

use broker_gossip::Gossip;
use broker_partitions::node::Node;
use broker_partitions::replica::Replica;
use broker_partitions::revision::RevisionWatcher;
use broker_partitions::topic::{GossipTopic, Topic};
use broker_topics::Topics;
use catalog::Command;
use model::{LeaderEpoch, Offset, PartitionIndex};
use tokio::time::sleep;

use crate::PublishService;

const LOCAL_RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// Interval between checks while only other nodes have partitions to close.
const REMOTE_RETRY_INTERVAL: Duration = Duration::from_millis(500);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct Switching {
    pub node: Arc<Node>,
    pub topics: Arc<Topics>,
    pub gossip: Arc<Gossip>,
    pub publish: Arc<PublishService>,
}

/// The node that still has to close a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum WaitingFor {
    Nothing,
    Others,
    ThisNode,
}

impl Switching {
    /// Closes the partitions of predecessor topics that this node leads, until shutdown.
    pub async fn close_predecessors(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut watcher = self.topics.applied.watcher();
        loop {
            watcher.mark_seen();
            let delay = match self.close_superseded().await {
                WaitingFor::Nothing => Duration::MAX,
                WaitingFor::Others => REMOTE_RETRY_INTERVAL,
                WaitingFor::ThisNode => LOCAL_RETRY_INTERVAL,
            };
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                () = watcher.changed() => {}
                () = sleep(delay) => {}
            }
        }
    }

    async fn close_superseded(&self) -> WaitingFor {
        let catalog = self.node.catalog();
        let mut awaited = WaitingFor::Nothing;
        let closing = catalog.successions().filter(|(_, it)| !it.is_complete());
        // A restore still appends to its predecessors.
        for (id, after) in closing.filter(|(id, _)| catalog.restoring(*id).is_none()) {
            let Some(topic) = self.topics.any_by_id(id).filter(|it| it.is_superseded()) else {
                awaited = WaitingFor::ThisNode;
                continue;
            };
            let open = (0..after.partitions).map(PartitionIndex);
            for index in open.filter(|index| after.end_of(*index).is_none()) {
                awaited = awaited.max(self.close_partition(&topic, index).await);
            }
        }
        self.truncate_late_replicas().await;
        awaited
    }

    /// Proposes a partition's final offset, if this node is responsible for it and the offset is known.
    async fn close_partition(&self, topic: &Arc<Topic>, index: PartitionIndex) -> WaitingFor {
        let found = match topic.as_gossip() {
            Some(topic) => self.end_of_log(&topic, index).await,
            None => match topic.led(index) {
                Some(led) if led.is_drained() => Ok((led.leader_epoch(), led.end())),
                Some(_) => Err(WaitingFor::ThisNode),
                None => Err(WaitingFor::Others),
            },
        };
        let (leader_epoch, end) = match found {
            Ok(found) => found,
            Err(awaited) => return awaited,
        };
        let command = Command::ClosePartition {
            partition: topic.partition_id(index),
            leader_epoch,
            end,
        };
        match self.node.propose_within(PROPOSE_TIMEOUT, command).await {
            Ok(()) => WaitingFor::Nothing,
            Err(error) => {
                tracing::debug!(topic = %topic.name, %index, %error, "could not record a partition's final offset; retrying");
                WaitingFor::ThisNode
            }
        }
    }

    /// Determines the final offset of an origin log. Each node does this for its own log. For a removed node, the
    /// controller uses the surviving replicas.
    async fn end_of_log(
        &self,
        topic: &GossipTopic,
        index: PartitionIndex,
    ) -> Result<(LeaderEpoch, Offset), WaitingFor> {
        let epoch = LeaderEpoch(0);
        if self.node.own_slot() == Some(index) {
            if self.node.registration.check().is_err() {
                return Err(WaitingFor::ThisNode);
            }
            let log = self.gossip.open_log(topic, index).await;
            let log = log.map_err(|_| WaitingFor::ThisNode)?;
            let mut elsewhere = Offset::ZERO;
            if topic.gossip.own().is_none() {
                // The log has not been opened for writing since startup, so other nodes may have more of it.
                elsewhere = self.gossip.recover_own_log(topic, &log).await;
            }
            if !log.is_drained() {
                return Err(WaitingFor::ThisNode);
            }
            self.move_late_messages(topic, &log).await?;
            // Ignore a remote end offset from after the change: those records have been republished.
            if self
                .topics
                .late_limit(topic)
                .is_some_and(|it| elsewhere > it)
            {
                elsewhere = Offset::ZERO;
            }
            return Ok((epoch, elsewhere.max(log.end())));
        }
        let catalog = self.node.catalog();
        let is_there = catalog.nodes().any(|node| node.slot.0 == index.0);
        if is_there || self.node.cluster.overview().controller != Some(self.node.id()) {
            return Err(WaitingFor::Others);
        }
        if let Some(local) = topic.replica(index) {
            // The origin node was removed, so the controller republishes its late messages.
            self.move_late_messages(topic, &local).await?;
        }
        let logs = self.gossip.logs_anywhere(topic).await;
        let log = logs.into_iter().find(|log| log.index == index);
        Ok((epoch, log.map_or(Offset::ZERO, |log| log.extent.end)))
    }

    async fn move_late_messages(
        &self,
        topic: &GossipTopic,
        log: &Arc<Replica>,
    ) -> Result<(), WaitingFor> {
        let moved = Box::pin(self.move_late(topic, log)).await;
        moved.map_err(|error| {
            tracing::debug!(topic = %topic.name, %error, "could not republish late messages; retrying");
            WaitingFor::Others
        })
    }
}
