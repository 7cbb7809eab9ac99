//! Finds the offset ranges of the topics that groups read.

use std::sync::Arc;

use broker_partitions::topic::Topic;
use broker_read::TopicExtents;
use broker_topics::log_extent::LogExtent;
use futures_util::{StreamExt as _, stream};
use model::{NodeId, TopicId};
use sorted::{Order as _, SortedMap, SortedSet};
use tasks::{ConcurrentStreamExt as _, join_all};

use super::Groups;
use crate::message::survey::{SurveyRequest, SurveyResponse};

const CONCURRENT_TOPICS_MAX: usize = 16;
const TOPICS_PER_REQUEST_MAX: usize = 5_000;

/// The logs of a topic that a node has reported, or the reason why it did not respond.
type ExtentReports = SortedMap<(TopicId, NodeId), Result<Vec<LogExtent>, String>>;

impl Groups {
    /// Returns the offset ranges of the topics, in order. If there are many topics, they are batched into one request
    /// per node. Partitions that the batched requests miss, because their leader has moved, are then queried topic by
    /// topic.
    pub(super) async fn extents_of(&self, topics: Vec<Arc<Topic>>) -> Vec<TopicExtents> {
        let mut by_node = SortedMap::<NodeId, Vec<TopicId>>::new();
        if topics.len() > CONCURRENT_TOPICS_MAX {
            for topic in &topics {
                for node in self.remote_sources(topic) {
                    by_node.entry(node).or_default().push(topic.id);
                }
            }
        }
        let asked = by_node.iter().map(|(node, it)| self.extents_on(*node, it));
        let reports = SortedMap::from_iter(join_all(asked).await.into_iter().flatten());
        let measured = stream::iter(topics).map(|topic| self.topic_extents(topic, &reports));
        measured.run_in_order(CONCURRENT_TOPICS_MAX).collect().await
    }

    /// Returns the offset ranges of the topic's partitions that this node serves. For a gossip topic, returns those of
    /// the origin logs that this node stores.
    pub(super) fn local_extents(&self, topic: &Arc<Topic>) -> Vec<LogExtent> {
        if let Some(topic) = topic.as_gossip() {
            return self.gossip.local_logs(&topic);
        }
        let led = |index| Some(LogExtent::of(&*topic.complete_replica(index)?));
        topic.indexes().filter_map(led).collect()
    }

    fn remote_sources(&self, topic: &Arc<Topic>) -> SortedSet<NodeId> {
        // All logs of a gossip topic are queried on the same node, so looking at one log is enough.
        let count = if topic.needs_leaders() { usize::MAX } else { 1 };
        let indexes = topic.indexes().take(count);
        let sources = indexes.filter_map(|index| self.source_of(topic, index));
        sources.filter(|node| *node != self.node.id()).collect()
    }

    async fn extents_on(&self, node: NodeId, topics: &[TopicId]) -> ExtentReports {
        let mut reports = ExtentReports::new();
        for topics in topics.chunks(TOPICS_PER_REQUEST_MAX) {
            let keys = topics.iter().map(|topic| (*topic, node));
            let topics = topics.to_vec();
            match self.survey(node, SurveyRequest::Extents { topics }).await {
                Ok(SurveyResponse::Extents(logs)) => {
                    reports.extend(keys.zip(logs.into_iter().map(Ok)));
                }
                Err(error) => {
                    let why = error.into_text();
                    reports.extend(keys.map(|key| (key, Err(why.clone()))));
                }
                Ok(_) => break,
            }
        }
        reports
    }

    async fn topic_extents(&self, topic: Arc<Topic>, reports: &ExtentReports) -> TopicExtents {
        let reported = reports.range((topic.id, NodeId(0))..=(topic.id, NodeId(u16::MAX)));
        let reported = Vec::from_iter(reported.filter_map(|(_, logs)| logs.as_ref().ok()));
        let mut logs = match topic.as_gossip().filter(|_| reported.is_empty()) {
            Some(gossip) => self.gossip.logs_anywhere(&gossip).await,
            None => self.local_extents(&topic),
        };
        logs.extend(reported.into_iter().flatten().cloned());
        // Sort by end offset, so that the longest replica of a log comes last and replaces the others.
        logs.order_by(|a, b| a.extent.end.cmp(&b.extent.end));
        let mut partitions = SortedMap::from_iter(logs.into_iter().map(|log| (log.index, Ok(log))));
        if topic.needs_leaders() {
            let mut missing = Vec::from_iter(topic.indexes());
            missing.retain(|index| !partitions.contains_key(index));
            missing.retain(|index| {
                let source = self.source_of(&topic, *index);
                let Some(Err(why)) = source.and_then(|node| reports.get(&(topic.id, node))) else {
                    return true;
                };
                partitions.insert(*index, Err(why.clone()));
                false
            });
            partitions.extend(broker_read::rpc::log_extents(&self.remote, topic.id, missing).await);
        }
        TopicExtents { topic, partitions }
    }
}
