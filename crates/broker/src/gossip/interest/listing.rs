//! Lists topics with their subscribed nodes, from local state.

use std::collections::{BTreeMap, BTreeSet};

use model::{NodeId, PartitionIndex, TopicName};

use super::record::Reason;
use crate::api::TopicSubscribers;
use crate::gossip::Gossip;
use crate::topic::Topic;

impl Gossip {
    pub(crate) fn subscribed_topics(&self) -> Vec<TopicName> {
        let gossiped = self
            .subscribed()
            .filter(|(topic, _)| !topic.is_superseded());
        let mut topics: BTreeSet<_> = gossiped.map(|(topic, _)| topic.name.clone()).collect();
        let own = self.directory.own();
        let explicit = own
            .subscriptions
            .iter()
            .filter(|(_, id)| !self.is_deleted(**id));
        topics.extend(explicit.map(|(topic, _)| topic.clone()));
        topics.into_iter().collect()
    }

    pub(crate) fn subscribers(&self) -> Vec<TopicSubscribers> {
        let topics = self.topics.all().into_iter();
        let mut all: BTreeMap<TopicName, BTreeSet<NodeId>> = topics
            .map(|topic| (topic.name.clone(), BTreeSet::new()))
            .collect();
        for (node, topic) in self.all_subscriptions() {
            all.entry(topic).or_default().insert(node);
        }
        let entries = all.into_iter().map(|(name, nodes)| {
            let topic = self.topics.by_name(&name);
            TopicSubscribers {
                topic: name,
                mode: topic.as_ref().map(|topic| topic.mode()),
                nodes: nodes.into_iter().collect(),
                homes: topic.map(|topic| self.holders(&topic)).unwrap_or_default(),
            }
        });
        entries.collect()
    }

    fn all_subscriptions(&self) -> Vec<(NodeId, TopicName)> {
        let (me, catalog, profiles) = (
            self.node.id(),
            self.node.catalog(),
            self.directory.current(),
        );
        let own = self.subscribed_topics().into_iter();
        let mut all: Vec<_> = own.map(|topic| (me, topic)).collect();
        for profile in &profiles {
            let live = profile
                .subscriptions
                .iter()
                .filter(|(_, id)| !self.is_deleted(**id));
            all.extend(live.map(|(topic, _)| (profile.node, topic.clone())));
            let pending = profile.pending.iter();
            all.extend(
                pending
                    .filter(|(node, _)| catalog.node(*node).is_some())
                    .cloned(),
            );
        }
        // `__subscriptions` adds the nodes with readers, and the nodes whose release has no profiles.
        let with_profile: BTreeSet<NodeId> = profiles.iter().map(|it| it.node).collect();
        let logs = self.interests.announced.lock();
        for node in catalog.nodes().filter(|node| node.id != me) {
            let log = logs.get(&PartitionIndex(node.slot.0));
            let entries = log.into_iter().flat_map(|log| &log.subscriptions);
            let entries = entries
                .filter(|(_, why)| **why == Reason::Read || !with_profile.contains(&node.id));
            let topics = entries.filter_map(|(id, _)| self.topics.by_id(*id));
            all.extend(
                topics
                    .filter(|it| !it.is_superseded())
                    .map(|it| (node.id, it.name.clone())),
            );
        }
        all
    }

    /// Returns the nodes that store a topic regardless of subscriptions.
    fn holders(&self, topic: &Topic) -> Vec<NodeId> {
        if !topic.needs_leaders() {
            return self.topics.assigned_replicas(topic);
        }
        let agreed = topic.agreed();
        let replicas = agreed
            .partitions
            .iter()
            .flat_map(|it| it.replicas.iter().copied());
        replicas.collect::<BTreeSet<_>>().into_iter().collect()
    }
}
