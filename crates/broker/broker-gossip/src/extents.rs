//! Finds the offset ranges of a gossip topic's logs. Queries another node if this node does not have the topic's
//! records.

use broker_partitions::topic::GossipTopic;
use broker_topics::log_extent::LogExtent;
use futures_util::future::BoxFuture;
use model::NodeId;
use sorted::Order as _;
use tasks::join_all;

use super::Gossip;
use crate::rpc;

impl Gossip {
    pub fn local_logs(&self, topic: &GossipTopic) -> Vec<LogExtent> {
        topic.replicas().map(|log| LogExtent::of(&log)).collect()
    }

    /// Returns the replicas of the topic's logs on all hubs that answer.
    pub async fn logs_everywhere(&self, topic: &GossipTopic) -> Vec<LogExtent> {
        let hubs = self.node.live_hubs().into_iter();
        let others = join_all(hubs.map(|node| self.logs_on(node, topic))).await;
        let others = others.into_iter().flatten().flatten();
        others.chain(self.local_logs(topic)).collect()
    }

    /// Returns the replicas of the topic's logs on another node, or `None` if it does not answer.
    pub async fn logs_on(&self, node: NodeId, topic: &GossipTopic) -> Option<Vec<LogExtent>> {
        rpc::logs(&self.remote, node, topic.id, 0).await
    }

    /// Returns the offset ranges of all the topic's logs, sorted by index.
    pub fn logs_anywhere<'a>(&'a self, topic: &'a GossipTopic) -> BoxFuture<'a, Vec<LogExtent>> {
        Box::pin(async move {
            let local = self.local_logs(topic);
            if self.is_stored_here(topic) && !self.is_catching_up(topic) {
                return local;
            }
            for node in self.others_nearest_first(topic) {
                if let Some(logs) = self.logs_on(node, topic).await {
                    // Include the local logs, because this node may be ahead in its own origin log.
                    return merge_logs(logs, local);
                }
            }
            local
        })
    }
}

/// Returns the longer replica of each log, sorted by index. In a tie, that of `logs` wins.
pub(crate) fn merge_logs(mut logs: Vec<LogExtent>, others: Vec<LogExtent>) -> Vec<LogExtent> {
    for other in others {
        match logs.iter_mut().find(|log| log.index == other.index) {
            Some(log) if log.extent.end < other.extent.end => *log = other,
            Some(_) => {}
            None => logs.push(other),
        }
    }
    logs.order_by(|a, b| a.index.cmp(&b.index));
    logs
}
