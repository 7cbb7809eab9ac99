//! Finds under-replicated and unavailable partitions, from this node's catalog and membership alone.

use std::sync::Arc;

use broker_api::TopicHealth;
use broker_gossip::Gossip;
use broker_partitions::topic::Topic;
use broker_topics::Topics;
use catalog::Catalog;
use model::{NodeId, TopicId};
use sorted::SortedSet;

use super::Admin;

/// A snapshot of the catalog and of the live nodes.
pub(super) struct HealthCheck<'a> {
    topics: &'a Topics,
    gossip: &'a Gossip,
    catalog: Arc<Catalog>,
    hubs: usize,
    are_hubs_up: bool,
    up: SortedSet<NodeId>,
}

impl Admin {
    pub(super) fn health_check(&self) -> HealthCheck<'_> {
        let catalog = self.node.catalog();
        let nodes = catalog.nodes().map(|node| node.id);
        let are_hubs_up = catalog.hubs().all(|hub| self.node.is_up(hub.id));
        HealthCheck {
            topics: &self.topics,
            gossip: &self.gossip,
            up: nodes.filter(|id| self.node.is_up(*id)).collect(),
            are_hubs_up,
            hubs: catalog.hubs().count(),
            catalog,
        }
    }
}

impl HealthCheck<'_> {
    pub(super) fn of(&self, topic: TopicId) -> TopicHealth {
        let health = self.links_of(topic).map(|it| {
            if self.unavailable_in(it).next().is_some() {
                TopicHealth::Unavailable
            } else if self.under_replicated_in(it).next().is_some()
                || it.id == topic && self.lacks_a_replica(topic)
            {
                TopicHealth::UnderReplicated
            } else {
                TopicHealth::Ok
            }
        });
        health.max().unwrap_or(TopicHealth::Ok)
    }

    pub(super) fn unavailable_partitions(&self) -> usize {
        self.count(|it| self.unavailable_in(it).collect())
    }

    pub(super) fn under_replicated_partitions(&self) -> usize {
        self.count(|it| {
            // A gossip topic counts as one partition.
            let is_lacking = !it.name.is_predecessor() && self.lacks_a_replica(it.id);
            self.under_replicated_in(it)
                .chain(is_lacking.then_some(0))
                .collect()
        })
    }

    /// Counts a topic's partitions, including those that only a predecessor has.
    pub(super) fn partitions_of(&self, topic: &Topic) -> usize {
        let earlier = self.links_of(topic.id).filter(|it| it.id != topic.id);
        let earlier = earlier.map(|it| it.partitions.len()).max().unwrap_or(0);
        earlier
            + topic
                .known_partitions()
                .filter(|it| it.index.0 as usize >= earlier)
                .count()
    }

    /// Counts the partitions of user topics that `find` returns. One that spans several predecessors counts once.
    fn count(&self, find: impl Fn(&catalog::Topic) -> Vec<usize>) -> usize {
        let current = self
            .catalog
            .topics()
            .filter(|topic| !topic.name.is_internal());
        let count = |topic: &Arc<catalog::Topic>| {
            SortedSet::from_iter(self.links_of(topic.id).flat_map(|it| find(it))).len()
        };
        current.map(count).sum()
    }

    fn links_of(&self, topic: TopicId) -> impl Iterator<Item = &Arc<catalog::Topic>> {
        let ids = self.catalog.ids_of(topic).into_iter();
        ids.filter_map(|id| self.catalog.topic_by_id(id))
    }

    /// Returns true if this is a gossip topic with an assigned replica that is down, and has no substitute that has caught up.
    fn lacks_a_replica(&self, id: TopicId) -> bool {
        if self.are_hubs_up {
            return false;
        }
        self.topics.gossip_by_id(id).is_some_and(|topic| {
            let lagging = self.gossip.lagging_substitutes(&topic);
            let nodes = self.topics.replicas_and_substitutes(&topic).into_iter();
            nodes
                .filter(|it| self.up.contains(it) && !lagging.contains(it))
                .count()
                < self.topics.assigned_replicas(&topic).len()
        })
    }

    fn unavailable_in(&self, topic: &catalog::Topic) -> impl Iterator<Item = usize> {
        let states = topic.partitions.iter().enumerate();
        states
            .filter(|(_, it)| it.leader.is_none_or(|id| !self.up.contains(&id)))
            .map(|(index, _)| index)
    }

    /// Without a majority, a dead replica stays in the in-sync set, so only live ones count.
    fn under_replicated_in(&self, topic: &catalog::Topic) -> impl Iterator<Item = usize> {
        let wanted = self
            .topics
            .target_replicas_in(&self.catalog, topic)
            .min(self.hubs);
        let states = topic.partitions.iter().enumerate();
        states
            .filter(move |(_, it)| it.isr.iter().filter(|id| self.up.contains(id)).count() < wanted)
            .map(|(index, _)| index)
    }
}
