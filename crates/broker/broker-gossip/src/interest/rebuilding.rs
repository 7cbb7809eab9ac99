//! Notifies all nodes when a *substitute*, a hub that stores a topic in place of a lost node, has caught up.
//!
//! The substitute announces a subscription to a pseudo topic, whose id is the bitwise complement of the real topic's
//! id. Earlier releases ignore that subscription.

use broker_partitions::topic::GossipTopic;
use model::{NodeId, TopicId};

use super::has_subscribed;
use crate::Gossip;

impl Gossip {
    /// Returns the substitutes of a topic that have not yet reported catching up.
    pub(crate) fn lagging_substitutes(&self, topic: &GossipTopic) -> Vec<NodeId> {
        let catalog = self.node.catalog();
        let mut nodes = self.unassigned_replicas(topic);
        let announced = self.interests.announced.lock();
        let has_reported =
            |node: &catalog::Node| has_subscribed(&announced, node, marker_of(topic.id));
        nodes.retain(|id| !catalog.node(*id).is_some_and(|it| has_reported(it)));
        nodes
    }

    /// Returns a pseudo topic id for each topic in which this node is a substitute and has caught up.
    pub(super) fn finished_rebuilds(&self) -> Vec<TopicId> {
        let me = self.node.id();
        let mut topics = self.topics.gossip_topics();
        topics.retain(|it| self.unassigned_replicas(it).contains(&me) && self.is_in_sync(me, it));
        topics.iter().map(|it| marker_of(it.id)).collect()
    }

    /// Returns the substitutes for lost replicas, whether or not they are also subscribed.
    fn unassigned_replicas(&self, topic: &GossipTopic) -> Vec<NodeId> {
        // Every hub stores the internal topics anyway.
        if self.node.rebuild.lost_nodes().is_empty() || self.is_stored_everywhere(topic) {
            return Vec::new();
        }
        let assigned = self.topics.assigned_replicas(topic);
        let mut nodes = self.topics.replicas_and_substitutes(topic);
        nodes.retain(|id| !assigned.contains(id));
        nodes
    }
}

fn marker_of(topic: TopicId) -> TopicId {
    TopicId::from_bytes(topic.as_bytes().map(|it| !it))
}
