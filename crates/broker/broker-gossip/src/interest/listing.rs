//! Lists topics with their subscribed nodes, from local state.

use broker_api::TopicSubscribers;
use broker_nodes::directory::NodeProfile;
use broker_partitions::topic::Topic;
use model::{NodeId, PartitionIndex, TopicName};
use sorted::{SortedMap, SortedSet};

use super::record::SubscriptionReason;
use crate::Gossip;

impl Gossip {
    /// Returns the topics that this node subscribes to, explicitly or through recent reads.
    pub fn subscribed_topics(&self) -> Vec<TopicName> {
        self.own_subscriptions().into_keys().collect()
    }

    /// Returns the topics that this node subscribes to only through recent reads.
    pub fn recently_read_topics(&self) -> Vec<TopicName> {
        let mut own = self.own_subscriptions();
        own.retain(|_, why| *why == SubscriptionReason::Read);
        own.into_keys().collect()
    }

    pub fn subscribers(&self) -> Vec<TopicSubscribers> {
        let topics = self.topics.all().into_iter();
        let mut all =
            SortedMap::from_iter(topics.map(|topic| (topic.name.clone(), SortedMap::new())));
        for (node, topic, why) in self.all_subscriptions() {
            let listed = all.entry(topic).or_default().entry(node).or_insert(why);
            if why == SubscriptionReason::Explicit {
                *listed = why;
            }
        }
        let entries = all.into_iter().map(|(name, nodes)| {
            let topic = self.topics.by_name(&name);
            let readers = nodes
                .iter()
                .filter(|(_, why)| **why == SubscriptionReason::Read);
            TopicSubscribers {
                topic: name,
                mode: topic.as_ref().map(|topic| topic.mode()),
                readers: readers.map(|(node, _)| *node).collect(),
                nodes: nodes.into_keys().collect(),
                homes: topic.map(|topic| self.holders(&topic)).unwrap_or_default(),
            }
        });
        entries.collect()
    }

    fn own_subscriptions(&self) -> SortedMap<TopicName, SubscriptionReason> {
        let gossiped = self.subscribed().filter(|(it, _)| !it.is_closed());
        let mut topics =
            SortedMap::from_iter(gossiped.map(|(topic, why)| (topic.name.clone(), why)));
        let own = self.directory.own();
        topics.extend(
            self.live_topics(&own)
                .map(|it| (it, SubscriptionReason::Explicit)),
        );
        topics
    }

    fn all_subscriptions(&self) -> Vec<(NodeId, TopicName, SubscriptionReason)> {
        let me = self.node.id();
        let catalog = self.node.catalog();
        let profiles = self.directory.registered();

        let own = self.own_subscriptions().into_iter();
        let mut all: Vec<_> = own.map(|(topic, why)| (me, topic, why)).collect();
        for profile in &profiles {
            let live = self.live_topics(profile);
            all.extend(live.map(|topic| (profile.node, topic, SubscriptionReason::Explicit)));
            let pending = profile
                .pending
                .iter()
                .filter(|(node, _)| catalog.node(*node).is_some());
            all.extend(
                pending.map(|(node, topic)| (*node, topic.clone(), SubscriptionReason::Explicit)),
            );
        }

        // Profiles list only explicit subscriptions. Take the rest from `__subscriptions`: those caused by reads, and
        // all subscriptions of nodes that have no profile because they run an older release.
        let with_profile: SortedSet<NodeId> = profiles.iter().map(|it| it.node).collect();
        let logs = self.interests.announced.lock();
        for node in catalog.nodes().filter(|node| node.id != me) {
            let log = logs.get(&PartitionIndex(node.slot.0));
            let entries = log
                .into_iter()
                .flat_map(|log| &log.subscriptions)
                .filter(|(_, why)| {
                    **why == SubscriptionReason::Read || !with_profile.contains(&node.id)
                });
            all.extend(entries.filter_map(|(id, why)| {
                let topic = self.topics.by_id(*id).filter(|it| !it.is_closed())?;
                Some((node.id, topic.name.clone(), *why))
            }));
        }

        all
    }

    /// Returns the topics that a profile subscribes to, except deleted ones.
    fn live_topics(&self, profile: &NodeProfile) -> impl Iterator<Item = TopicName> {
        let all = profile.subscriptions.iter();
        let live = all.filter(|(_, id)| !self.is_deleted(**id));
        live.map(|(topic, _)| topic.clone())
    }

    /// Returns the nodes that store a topic regardless of subscriptions.
    fn holders(&self, topic: &Topic) -> Vec<NodeId> {
        if !topic.needs_leaders() {
            return self.topics.assigned_replicas(topic);
        }
        let agreed = topic.agreed();
        let replicas = agreed.partitions.iter().flat_map(|it| &it.replicas);
        Vec::from_iter(SortedSet::from_iter(replicas.copied()))
    }
}
