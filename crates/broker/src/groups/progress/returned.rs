//! Nodes that come back after a cut: what groups have read there is asked for before anything is delivered twice.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ::groups::GroupName;
use futures_util::future::join_all;
use model::NodeId;
use tokio::time::timeout;

use crate::groups::Groups;
use crate::groups::coordinator::Coordinator;
use crate::read::{Decoder, Scan};
use crate::topic::GossipedTopic;
use crate::topics::internal::PROGRESS_ID;

/// How long they are waited for.
const PATIENCE: Duration = Duration::from_secs(1);

impl Groups {
    /// Leaves out what members on the other side of a cut have handled.
    pub(in crate::groups) async fn leave_out_handled(
        &self,
        coordinator: &Coordinator,
        group: &GroupName,
        scan: &mut Scan<Decoder>,
    ) {
        let found = &mut scan.output.found;
        if scan.topic.needs_leaders() || found.records.is_empty() || !self.hear_returned().await {
            return;
        }
        let topic = Arc::clone(&scan.topic);
        let partitions = scan.positions.iter();
        let partitions = partitions.map(|(index, _)| topic.partition_id(*index));
        let handled = coordinator.commits(group, Some(partitions.collect()));
        let handled_to = |index| handled.get(&topic.partition_id(index)).copied();
        found
            .records
            .retain(|record| handled_to(record.partition).is_none_or(|to| record.offset >= to));
        for (index, next) in &mut scan.positions {
            *next = handled_to(*index).map_or(*next, |to| to.max(*next));
        }
    }

    /// Asks all nodes that have come back since the last time. False if there are none.
    async fn hear_returned(&self) -> bool {
        let Some(topic) = self.topics.gossiped_by_id(PROGRESS_ID) else {
            return false;
        };
        let returned = self.returned();
        if returned.is_empty() {
            return false;
        }
        let asked = returned
            .iter()
            .map(|node| self.hear_progress_of(*node, &topic));
        // Without an answer some messages may come twice.
        let _ = timeout(PATIENCE, join_all(asked)).await;
        self.learn_progress().await;
        true
    }

    /// Nodes that can be reached and have not been asked since they could not.
    fn returned(&self) -> Vec<NodeId> {
        let others = self.node.others().into_iter();
        let others: BTreeSet<NodeId> = others
            .filter(|id| !self.node.cluster.is_down(*id))
            .collect();
        let mut heard = self.progress.heard.lock();
        heard.retain(|node| others.contains(node));
        others.difference(&heard).copied().collect()
    }

    async fn hear_progress_of(&self, node: NodeId, topic: &GossipedTopic) {
        let heads = topic.replicas().map(|log| (log.id.index, log.synced_end()));
        let revision = topic.agreed().changed;
        let told = self
            .remote
            .exchange_heads(node, topic.id, revision, heads.collect(), true);
        let Ok(ahead) = told.await else {
            return;
        };
        for (index, end) in ahead {
            if !self.gossip.pull_up_to(topic, index, end, node).await {
                return;
            }
        }
        self.progress.heard.lock().insert(node);
    }

    /// Records nodes that have gone away.
    pub(super) fn note_absent(&self) {
        // They are no longer among those that were asked.
        let _ = self.returned();
    }
}
