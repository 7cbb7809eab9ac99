//! Pulls group progress from nodes that return after a network partition, to avoid delivering records twice.

use std::sync::Arc;
use std::time::Duration;

use broker_gossip::rpc::exchange_heads;
use broker_partitions::topic::GossipTopic;
use broker_read::{RecordDecoder, Scan};
use broker_topics::internal::PROGRESS_ID;
use groups::GroupName;
use model::NodeId;
use sorted::SortedSet;
use tasks::join_all;
use tokio::time::timeout;

use super::ProgressExchange;
use crate::Groups;
use crate::coordinator::Coordinator;

const PULL_TIMEOUT: Duration = Duration::from_secs(1);

impl Groups {
    /// Drops the scanned records that members on the other side of a network partition have already committed.
    pub(crate) async fn drop_committed_records(
        &self,
        coordinator: &Coordinator,
        group: &GroupName,
        scan: &mut Scan<RecordDecoder>,
    ) {
        let found = &mut scan.output.found;
        if scan.topic.needs_leaders()
            || found.records.is_empty()
            || !self.exchange.pull_from_returned_nodes().await
        {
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
}

impl ProgressExchange {
    /// Pulls the progress of all nodes that have become reachable again. Returns false if there are none.
    pub(crate) async fn pull_from_returned_nodes(&self) -> bool {
        let Some(topic) = self.topics.gossip_by_id(PROGRESS_ID) else {
            return false;
        };
        let returned = self.returned();
        if returned.is_empty() {
            return false;
        }
        let asked = returned
            .iter()
            .map(|node| self.pull_progress(*node, &topic));
        // On a timeout, some records may be delivered twice.
        let _ = timeout(PULL_TIMEOUT, join_all(asked)).await;
        self.read_progress().await;
        true
    }

    /// Pulls the progress of the nodes that have returned. Returns true if it then has that of all reachable nodes.
    pub(crate) async fn catch_up(&self) -> bool {
        self.pull_from_returned_nodes().await;
        self.returned().is_empty()
    }

    /// Returns the reachable nodes whose progress has not been pulled since they were last down.
    fn returned(&self) -> Vec<NodeId> {
        let others = self.node.others().into_iter();
        let others = SortedSet::from_iter(others.filter(|id| !self.node.cluster.is_down(*id)));
        let mut pulled_from = self.progress.pulled_from.lock();
        pulled_from.retain(|node| others.contains(node));
        others.difference(&pulled_from).copied().collect()
    }

    async fn pull_progress(&self, node: NodeId, topic: &GossipTopic) {
        if self.node.catalog().is_edge(node) {
            // Try only once, because a slow edge node must not delay every read. That node pushes its progress anyway.
            self.progress.pulled_from.lock().insert(node);
        }
        let revision = topic.agreed().changed;
        let heads = topic.synced_ends();
        let request = exchange_heads(&self.remote, node, topic.id, revision, heads, true);
        let Ok(ahead) = request.await else {
            return;
        };
        let is_credible = |it: &(_, _)| self.gossip.accepts_from(node, topic.partition_id(it.0));
        for (index, end) in ahead.into_iter().filter(is_credible) {
            if !self.gossip.pull_up_to(topic, index, end, node).await {
                return;
            }
        }
        self.progress.pulled_from.lock().insert(node);
    }

    /// Records which nodes are down, so that their progress is pulled when they return.
    pub(super) fn track_down_nodes(&self) {
        let _ = self.returned();
    }
}
