//! Tells all nodes when a substitute for a lost replica has caught up. It announces a subscription to a pseudo topic, which
//! earlier releases ignore.

use broker_partitions::topic::GossipTopic;
use model::{NodeId, TopicId};
use overlay::spread::OriginEnds;
use sorted::SortedMap;

use super::has_subscribed;
use crate::Gossip;

impl Gossip {
    /// Returns the substitutes of a topic that have not reported that they have its records.
    pub fn lagging_substitutes(&self, topic: &GossipTopic) -> Vec<NodeId> {
        let catalog = self.node.catalog();
        let mut nodes = self.unassigned_replicas(topic);
        let announced = self.interests.announced.lock();
        let has_reported =
            |node: &catalog::Node| has_subscribed(&announced, node, marker_of(topic.id));
        nodes.retain(|id| !catalog.node(*id).is_some_and(|it| has_reported(it)));
        nodes
    }

    /// Notes how far the other replicas are in each topic for which this node has become a substitute.
    pub(super) async fn track_rebuilds(&self) {
        let mut targets = SortedMap::new();
        for topic in self.topics.gossip_topics() {
            if !topic.name.is_internal()
                && self.unassigned_replicas(&topic).contains(&self.node.id())
            {
                let known = self
                    .interests
                    .rebuild_targets
                    .lock()
                    .get(&topic.id)
                    .cloned();
                let ends = match known {
                    None => self.ends_elsewhere(&topic).await,
                    known => known,
                };
                targets.extend(ends.map(|it| (topic.id, it)));
            }
        }
        *self.interests.rebuild_targets.lock() = targets;
    }

    /// Returns the pseudo topics to announce.
    pub(super) fn finished_rebuilds(&self) -> Vec<TopicId> {
        let targets = self.interests.rebuild_targets.lock();
        let finished = targets.iter().filter(|(id, ends)| {
            let Some(topic) = self.topics.gossip_by_id(**id) else {
                return false;
            };
            ends.iter()
                .all(|(index, end)| topic.replica(*index).map(|it| it.synced_end()) >= Some(*end))
        });
        finished.map(|(id, _)| marker_of(*id)).collect()
    }

    /// Returns the nodes that stand in for lost replicas, whether or not they are also subscribed.
    fn unassigned_replicas(&self, topic: &GossipTopic) -> Vec<NodeId> {
        if self.node.rebuild.lost_nodes().is_empty() {
            return Vec::new();
        }
        let assigned = self.topics.assigned_replicas(topic);
        let mut nodes = self.topics.replicas_and_substitutes(topic);
        nodes.retain(|id| !assigned.contains(id));
        nodes
    }

    /// Returns the ends of the logs in which other replicas are ahead, unless none answers.
    async fn ends_elsewhere(&self, topic: &GossipTopic) -> Option<OriginEnds> {
        let mut others = self.topics.assigned_replicas(topic);
        others.retain(|it| self.node.is_up(*it));
        let responses = self.fetch_heads(topic, others).await;
        let ends = responses.iter().flat_map(|(_, ends)| ends.iter().copied());
        let ends = ends.map(|(index, end)| (index, end.min(self.topics.read_limit(topic, index))));
        (!responses.is_empty()).then(|| ends.collect())
    }
}

fn marker_of(topic: TopicId) -> TopicId {
    TopicId::from_bytes(topic.as_bytes().map(|it| !it))
}
