//! Completes a change of mode or partition count when the nodes that should close the predecessor's partitions are
//! absent. Runs on the controller.
//!
//! An absent node may have assigned offsets to unreplicated records, so the successor's offsets start far enough ahead
//! to avoid them (a *jump*).

use std::sync::Arc;
use std::time::Duration;

use broker_partitions::replica::skipped::end_before_late;
use broker_partitions::topic::gossiped::origin_of;
use broker_partitions::topic::{GossipTopic, Topic};
use catalog::{Command, FinalOffset};
use links::prelude::*;
use model::{LeaderEpoch, Offset, PartitionId, PartitionIndex};

use super::{PROPOSE_TIMEOUT, TopicSwitcher};

/// The time that the controller waits before it acts for a node that is down. It is shorter than the time for which
/// publishes wait for the successor to open.
const DOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for closing a partition on a node that appears to be up. It is long enough for a failover.
const SILENT_TIMEOUT: Duration = Duration::from_secs(30);

impl TopicSwitcher {
    /// Acts in place of the nodes that have not closed their partitions of the superseded `topic`. `waited` is the time for
    /// which this node has waited for the topic to close.
    pub(super) async fn act_for_absent(&self, topic: &Arc<Topic>, waited: Duration) {
        let Some(after) = self.topics.succession(topic) else {
            return;
        };
        let open = after.open_partitions().collect();
        match topic.as_gossip() {
            Some(topic) => self.close_absent_logs(&topic, open, waited).await,
            None => self.start_without_leaders(topic, open, waited).await,
        }
    }

    /// Closes origin logs where their longest reachable replica ends, so that readers can continue in the successor.
    async fn close_absent_logs(
        &self,
        topic: &GossipTopic,
        mut open: Vec<PartitionIndex>,
        waited: Duration,
    ) {
        let catalog = self.node.catalog();
        open.retain(|index| match origin_of(&catalog, *index) {
            // Act for an existing node only if the successor continues the offsets. Otherwise the node may run an
            // earlier release, which would not republish its records beyond the end that is chosen here.
            Some(origin) => {
                let can_close =
                    self.node.is_up(origin) && self.gossip.may_exchange(origin, topic.id);
                catalog.is_continued(topic.id) && is_overdue(can_close, waited)
            }
            None => true,
        });
        if open.is_empty() {
            return;
        }

        let logs = self.gossip.logs_everywhere(topic).await;
        let mut ends = Vec::new();
        for index in open {
            if let Some(local) = topic.replica(index)
                && self.move_late_before_close(topic, &local).await.is_err()
            {
                continue;
            }

            let limit = self.topics.span(topic, index).limit();
            let replicas = logs.iter().filter(|log| log.index == index);
            let end = replicas
                .map(|log| end_before_late(log.extent.end, &log.skipped, limit))
                .max()
                .unwrap_or_default();
            ends.push(FinalOffset {
                partition: index,
                leader_epoch: LeaderEpoch(0),
                end,
                // Most removed nodes never wrote to the topic. Treat the ends of their empty logs as proven, so that
                // the offsets of their partitions do not jump at every change.
                is_proven: end == Offset::ZERO && origin_of(&catalog, index).is_none(),
            });
        }

        self.record_ends(topic, ends).await;
    }

    /// Starts the partitions of leader-mode successors that are blocked because the predecessor's partition has no
    /// leader. The predecessor's partition stays open, because it may have acknowledged records. Gossip successors are
    /// skipped, because an origin log chooses its own start.
    async fn start_without_leaders(
        &self,
        topic: &Topic,
        mut open: Vec<PartitionIndex>,
        waited: Duration,
    ) {
        let has_leader = |index| topic.partition(index).is_some_and(|it| it.has_leader());
        open.retain(|index| is_overdue(has_leader(*index), waited));

        for id in self.node.catalog().after(topic.id) {
            let catalog = self.node.catalog();
            let is_waiting = |index: &PartitionIndex| {
                let partition = PartitionId {
                    topic: id,
                    index: *index,
                };
                catalog.partition(partition).is_some() && catalog.span(partition).is_pending()
            };
            let partitions = Vec::from_iter(open.iter().copied().filter(is_waiting));
            if partitions.is_empty() {
                continue;
            }

            let numbers = Vec::from_iter(partitions.iter().map(ToString::to_string));
            let command = Command::JumpOffsets {
                topic: id,
                partitions,
            };
            let proposed = self.node.propose_within(PROPOSE_TIMEOUT, command).await;
            if proposed.is_ok() {
                tracing::warn!(
                    topic = %topic.name, partitions = %numbers.join(","),
                    "offsets jump at the change of mode or partitions, because no leader has reported where the earlier messages end"
                );
            }
        }
    }
}

fn is_overdue(is_up: bool, waited: Duration) -> bool {
    waited >= if is_up { SILENT_TIMEOUT } else { DOWN_TIMEOUT }
}
