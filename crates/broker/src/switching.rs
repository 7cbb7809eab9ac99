//! Topics that change their mode, or how many partitions they have.
//!
//! Another topic takes the name and goes on in the other mode, or with the other partitions. The old one refuses new records; its leaders commit
//! all that it has, and tell the cluster where it ends. Readers read the old one to its end, and go on in
//! the next one by themselves; publishers are passed on at once.

mod late;

use std::sync::Arc;
use std::time::Duration;

use catalog::Command;
use model::{LeaderEpoch, Offset, PartitionIndex};
use tokio::time::sleep;

use crate::gossip::Gossip;
use crate::node::Node;
use crate::publish::PublishService;
use crate::replica::Replica;
use crate::revision::RevisionWatcher;
use crate::topic::{GossipedTopic, Topic};
use crate::topics::Topics;

/// How often to check whether a partition is complete.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
/// The same where other nodes are waited for.
const OTHERS_INTERVAL: Duration = Duration::from_millis(500);
/// How long the cluster has to write down where a partition ends.
const AGREE_PATIENCE: Duration = Duration::from_secs(2);

/// Closes the topics that have a successor.
#[derive(Debug)]
pub(crate) struct Switching {
    pub(crate) node: Arc<Node>,
    pub(crate) topics: Arc<Topics>,
    pub(crate) gossip: Arc<Gossip>,
    pub(crate) publish: Arc<PublishService>,
}

/// Who has yet to tell where partitions end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Awaited {
    Nobody,
    Others,
    ThisNode,
}

impl Switching {
    /// Tells where partitions of succeeded topics end that this node leads, until it is stopped.
    pub(crate) async fn close_former_topics(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut watcher = self.topics.applied.watcher();
        loop {
            watcher.mark_seen();
            let again = match self.close_succeeded().await {
                Awaited::Nobody => Duration::MAX,
                Awaited::Others => OTHERS_INTERVAL,
                Awaited::ThisNode => LOOK_INTERVAL,
            };
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                () = watcher.changed() => {}
                () = sleep(again) => {}
            }
        }
    }

    async fn close_succeeded(&self) -> Awaited {
        let catalog = self.node.catalog();
        let mut awaited = Awaited::Nobody;
        for (id, after) in catalog
            .successions()
            .filter(|(_, after)| !after.is_complete())
        {
            let Some(topic) = self.topics.any_by_id(id).filter(|topic| topic.is_former()) else {
                awaited = Awaited::ThisNode;
                continue;
            };
            let open = (0..after.partitions).map(PartitionIndex);
            for index in open.filter(|index| after.end_of(*index).is_none()) {
                awaited = awaited.max(self.close_partition(&topic, index).await);
            }
        }
        self.drop_late_copies().await;
        awaited
    }

    /// Tells where a partition ends, if that is for this node to say and known.
    async fn close_partition(&self, topic: &Arc<Topic>, index: PartitionIndex) -> Awaited {
        let found = match topic.gossiped() {
            Some(topic) => self.end_of_log(&topic, index).await,
            None => match topic.led(index) {
                Some(led) if led.is_drained() => Ok((led.leader_epoch(), led.end())),
                Some(_) => Err(Awaited::ThisNode),
                None => Err(Awaited::Others),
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
        match self.node.propose_within(AGREE_PATIENCE, command).await {
            Ok(()) => Awaited::Nobody,
            Err(error) => {
                tracing::debug!(topic = %topic.name, %index, %error, "where a partition ends is not written down yet");
                Awaited::ThisNode
            }
        }
    }

    /// Where the log of a node ends. Each tells it of its own; of a node that was removed the controller tells what others
    /// have.
    async fn end_of_log(
        &self,
        topic: &GossipedTopic,
        index: PartitionIndex,
    ) -> Result<(LeaderEpoch, Offset), Awaited> {
        let epoch = LeaderEpoch(0);
        if self.node.own_slot() == Some(index) {
            if self.node.registration.check().is_err() {
                return Err(Awaited::ThisNode);
            }
            let log = self.gossip.log_of(topic, index).await;
            let log = log.map_err(|_| Awaited::ThisNode)?;
            let mut elsewhere = Offset::ZERO;
            if topic.gossip.own().is_none() {
                // Written before the last start, if ever.
                elsewhere = self.gossip.recover_own_log(topic, &log).await;
            }
            if !log.is_drained() {
                return Err(Awaited::ThisNode);
            }
            self.move_late_messages(topic, &log).await?;
            // What others have from after the change is published again by now.
            let is_late = self
                .topics
                .late_limit(topic)
                .is_some_and(|limit| elsewhere > limit);
            let elsewhere = if is_late { Offset::ZERO } else { elsewhere };
            return Ok((epoch, elsewhere.max(log.end())));
        }
        let catalog = self.node.catalog();
        let is_there = catalog.nodes().any(|node| node.slot.0 == index.0);
        if is_there || self.node.cluster.overview().controller != Some(self.node.id()) {
            return Err(Awaited::Others);
        }
        if let Some(local) = topic.replica(index) {
            // The node that took them is gone.
            self.move_late_messages(topic, &local).await?;
        }
        let logs = self.gossip.logs_anywhere(topic).await;
        let log = logs.into_iter().find(|log| log.index == index);
        Ok((epoch, log.map_or(Offset::ZERO, |log| log.extent.end)))
    }

    /// Publishes what a log has from after the change to the topic that came next.
    async fn move_late_messages(
        &self,
        topic: &GossipedTopic,
        log: &Arc<Replica>,
    ) -> Result<(), Awaited> {
        let moved = Box::pin(self.move_late(topic, log)).await;
        moved.map_err(|error| {
            tracing::debug!(topic = %topic.name, %error, "late messages are not published again yet");
            Awaited::Others
        })
    }
}
