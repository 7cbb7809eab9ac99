//! Finds the offset ranges of a gossip topic's logs, from another node if this one does not store the topic.

use broker_api::sort_by;
use broker_partitions::topic::GossipTopic;
use broker_topics::log_extent::LogExtent;
use futures_util::future::BoxFuture;

use super::Gossip;
use crate::rpc;

impl Gossip {
    pub fn local_logs(&self, topic: &GossipTopic) -> Vec<LogExtent> {
        topic.replicas().map(|log| LogExtent::of(&log)).collect()
    }

    /// Returns the offset ranges of all the topic's logs, sorted by index.
    pub fn logs_anywhere<'a>(&'a self, topic: &'a GossipTopic) -> BoxFuture<'a, Vec<LogExtent>> {
        Box::pin(async move {
            let local = self.local_logs(topic);
            if self.is_stored_here(topic) {
                return local;
            }
            for node in self.others_nearest_first(topic) {
                if let Some(mut logs) = rpc::logs(&self.remote, node, topic.id).await {
                    // This node may be ahead in its own origin log.
                    for own in local {
                        match logs.iter_mut().find(|log| log.index == own.index) {
                            Some(log) if log.extent.end < own.extent.end => *log = own,
                            Some(_) => {}
                            None => logs.push(own),
                        }
                    }
                    sort_by(&mut logs, |a, b| a.index.cmp(&b.index));
                    return logs;
                }
            }
            local
        })
    }
}
