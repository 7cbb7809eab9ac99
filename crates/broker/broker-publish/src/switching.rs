//! Closes a topic whose mode or partition count was changed.
//!
//! A successor topic takes over the name. The predecessor rejects new records, and its leaders commit the remaining
//! ones and record each partition's final offset in the catalog. The successor's partitions start there. Publishers switch
//! to the successor at once; consumers switch automatically when they reach the predecessor's end.
//!
//! If a node is unreachable, the controller acts in its place (see `absent`). The messages that the node accepts in the
//! meantime are republished later (see `late`).

mod absent;
mod late;

use std::sync::Arc;
use std::time::Duration;

use broker_gossip::Gossip;
use broker_partitions::node::Node;
use broker_partitions::replica::skipped::end_before_late;
use broker_partitions::revision::RevisionWatcher;
use broker_partitions::topic::{GossipTopic, Topic};
use broker_topics::Topics;
use catalog::{Command, FINAL_OFFSETS_MAX, FinalOffset, SuccessorLink};
use links::prelude::*;
use model::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use sorted::SortedMap;
use tokio::time::{Instant, sleep};

use crate::PublishService;

const LOCAL_RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// The interval between checks while this node is waiting only for other nodes to close their partitions.
const REMOTE_RETRY_INTERVAL: Duration = Duration::from_millis(500);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct TopicSwitcher {
    pub node: Arc<Node>,
    pub topics: Arc<Topics>,
    pub gossip: Arc<Gossip>,
    pub publish: Arc<PublishService>,
}

/// The node that still has to close a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SwitchBlocker {
    Nothing,
    Others,
    ThisNode,
}

impl TopicSwitcher {
    /// Closes the partitions of predecessor topics that this node leads, until shutdown.
    pub async fn close_predecessors(self: Arc<Self>, mut stopped: RevisionWatcher) {
        let mut watcher = self.topics.applied.watcher();
        let mut closing_since = SortedMap::new();
        loop {
            watcher.mark_seen();
            let closing = self.close_superseded(&mut closing_since).await;
            let delay = match closing.max(self.settle_late_messages().await) {
                SwitchBlocker::Nothing => Duration::MAX,
                SwitchBlocker::Others => REMOTE_RETRY_INTERVAL,
                SwitchBlocker::ThisNode => LOCAL_RETRY_INTERVAL,
            };
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                () = watcher.changed() => {}
                () = sleep(delay) => {}
            }
        }
    }

    async fn close_superseded(&self, since: &mut SortedMap<TopicId, Instant>) -> SwitchBlocker {
        let catalog = self.node.catalog();
        let mut awaited = SwitchBlocker::Nothing;
        let before = std::mem::take(since);
        let closing = catalog.successions().filter(|(_, it)| !it.is_complete());
        // A restore closes its predecessors itself.
        for (id, after) in closing.filter(|(id, _)| catalog.restoring(*id).is_none()) {
            let Some(topic) = self.topics.any_by_id(id).filter(|it| it.is_closed()) else {
                awaited = SwitchBlocker::ThisNode;
                continue;
            };
            awaited = awaited.max(self.close_own(&topic, after).await);
            if self.node.is_controller() {
                let began = before.get(&id).copied().unwrap_or_else(Instant::now);
                since.insert(id, began);
                self.act_for_absent(&topic, began.elapsed()).await;
            }
        }
        awaited
    }

    /// Proposes the final offsets of the partitions that this node writes. Skips those whose final offset is not known
    /// yet.
    async fn close_own(&self, topic: &Arc<Topic>, after: &SuccessorLink) -> SwitchBlocker {
        let mut ends = Vec::new();
        let mut awaited = SwitchBlocker::Nothing;
        for index in after.open_partitions() {
            let end = match topic.as_gossip() {
                Some(topic) => self.end_of_own_log(&topic, index).await,
                None => end_of_led(topic, index),
            };
            match end {
                Ok(end) => ends.push(end),
                Err(node) => awaited = awaited.max(node),
            }
        }
        awaited.max(self.record_ends(topic, ends).await)
    }

    async fn end_of_own_log(
        &self,
        topic: &GossipTopic,
        index: PartitionIndex,
    ) -> Result<FinalOffset, SwitchBlocker> {
        if self.node.own_slot() != Some(index) {
            return Err(SwitchBlocker::Others);
        }
        self.node
            .registration
            .check()
            .map_err(|_| SwitchBlocker::ThisNode)?;

        let log = self.gossip.open_log(topic, index).await;
        let log = log.map_err(|_| SwitchBlocker::ThisNode)?;
        // If this node has not opened its origin log for writing since startup, it may have lost records that other
        // nodes still have. So compare the log with their replicas first.
        let recovery = match topic.gossip.own() {
            None => Some(self.gossip.recover_own_log(topic, &log).await),
            Some(_) => None,
        };

        // The hubs do not accept a final offset for a log that they do not replicate, so leave this log for the
        // controller to close.
        if log.end() > Offset::ZERO && !self.gossip.may_exchange(self.node.id(), topic.id) {
            return Err(SwitchBlocker::Others);
        }
        if !log.is_drained() {
            return Err(SwitchBlocker::ThisNode);
        }

        self.move_late_before_close(topic, &log).await?;
        let limit = self.topics.span(topic, index).limit();
        let elsewhere = recovery.map(|it| it.end).filter(|end| *end <= limit);
        let end = end_before_late(log.end(), &log.origin.skipped.ranges(), limit);
        Ok(FinalOffset {
            partition: index,
            leader_epoch: LeaderEpoch(0),
            end: end.max(elsewhere.unwrap_or_default()),
            is_proven: recovery.is_none_or(|it| it.jump.is_none()),
        })
    }

    async fn record_ends(&self, topic: &Topic, mut ends: Vec<FinalOffset>) -> SwitchBlocker {
        if ends.is_empty() {
            return SwitchBlocker::Nothing;
        }
        let catalog = self.node.catalog();
        for it in &mut ends {
            it.end = catalog.end_to_store(topic.partition_id(it.partition), it.end);
        }

        let one_by_one = |end: &FinalOffset| Command::ClosePartition {
            partition: topic.partition_id(end.partition),
            leader_epoch: end.leader_epoch,
            end: end.end,
        };
        let is_continued = catalog.is_continued(topic.id);
        let unproven = ends.iter().filter(|it| is_continued && !it.is_proven);
        let unproven = Vec::from_iter(unproven.map(|it| it.partition.to_string()));
        let together = |ends: &[FinalOffset]| Command::ClosePartitions {
            topic: topic.id,
            ends: ends.to_vec(),
        };
        let commands: Vec<_> = if is_continued {
            ends.chunks(FINAL_OFFSETS_MAX).map(together).collect()
        } else {
            ends.iter().map(one_by_one).collect()
        };
        for command in commands {
            if let Err(error) = self.node.propose_within(PROPOSE_TIMEOUT, command).await {
                tracing::debug!(topic = %topic.name, %error, "could not record final offsets; retrying");
                return SwitchBlocker::ThisNode;
            }
        }
        if !unproven.is_empty() {
            tracing::warn!(
                topic = %topic.name, partitions = %unproven.join(","),
                "offsets jump at the change of mode or partitions, because a node that is absent, or has lost records, may have used later ones"
            );
        }
        // Check again later: the catalog ignores the report of a leader that was replaced, and this node may be elected again.
        SwitchBlocker::Others
    }
}

fn end_of_led(topic: &Topic, partition: PartitionIndex) -> Result<FinalOffset, SwitchBlocker> {
    let led = topic.led(partition).ok_or(SwitchBlocker::Others)?;
    // Report no end in a spent epoch, in which this leader may have lost records that a follower has. That follower
    // could commit them later, after the reported end.
    let end = led
        .final_end()
        .filter(|_| !led.is_spent(led.leader_epoch()));
    debug_assert!(
        end.is_none_or(|end| end >= led.end()),
        "a final offset lies before committed records"
    );
    Ok(FinalOffset {
        partition,
        leader_epoch: led.leader_epoch(),
        end: end.ok_or(SwitchBlocker::ThisNode)?,
        is_proven: !led.is_rolled_back(),
    })
}
