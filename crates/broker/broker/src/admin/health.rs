//! Finds under-replicated and unavailable partitions, from this node's catalog and membership alone.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_api::TopicHealth;
use broker_topics::Topics;
use catalog::Catalog;
use model::{NodeId, TopicId};

use super::Admin;

/// A snapshot of the catalog and of the live nodes.
pub(super) struct HealthCheck<'a> {
    topics: &'a Topics,
    catalog: Arc<Catalog>,
    hubs: usize,
    are_hubs_up: bool,
    up: BTreeSet<NodeId>,
}

impl Admin {
    pub(super) fn health_check(&self) -> HealthCheck<'_> {
        let catalog = self.node.catalog();
        let nodes = catalog.nodes().map(|node| node.id);
        let are_hubs_up = catalog.hubs().all(|hub| self.node.is_up(hub.id));
        HealthCheck {
            topics: &self.topics,
            up: nodes.filter(|id| self.node.is_up(*id)).collect(),
            are_hubs_up,
            hubs: catalog.hubs().count(),
            catalog,
        }
    }
}

impl HealthCheck<'_> {
    pub(super) fn of(&self, topic: TopicId) -> TopicHealth {
        let ids = self.catalog.before(topic).into_iter().chain([topic]);
        let health = ids.filter_map(|id| self.catalog.topic_by_id(id)).map(|it| {
            if self.unavailable_in(it) > 0 {
                TopicHealth::Unavailable
            } else if self.under_replicated_in(it) > 0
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
        self.user_topics().map(|it| self.unavailable_in(it)).sum()
    }

    pub(super) fn under_replicated_partitions(&self) -> usize {
        let topics = self.user_topics();
        topics.map(|it| self.under_replicated_in(it)).sum()
    }

    /// Returns true if this is a gossip topic with an assigned replica that is down and has no substitute.
    fn lacks_a_replica(&self, id: TopicId) -> bool {
        if self.are_hubs_up {
            return false;
        }
        let topic = self.topics.by_id(id).filter(|it| it.as_gossip().is_some());
        topic.is_some_and(|topic| {
            let nodes = self.topics.replicas_and_substitutes(&topic).into_iter();
            nodes.filter(|node| self.up.contains(node)).count()
                < self.topics.assigned_replicas(&topic).len()
        })
    }

    fn user_topics(&self) -> impl Iterator<Item = &Arc<catalog::Topic>> {
        let topics = self.catalog.topics();
        topics.filter(|topic| topic.name.holds_user_records())
    }

    fn unavailable_in(&self, topic: &catalog::Topic) -> usize {
        let leaders = topic.partitions.iter().map(|state| state.leader);
        let is_down = |leader: &Option<NodeId>| leader.is_none_or(|id| !self.up.contains(&id));
        leaders.filter(is_down).count()
    }

    fn under_replicated_in(&self, topic: &catalog::Topic) -> usize {
        let wanted = self.topics.target_replicas_in(&self.catalog, topic);
        let (states, wanted) = (topic.partitions.iter(), wanted.min(self.hubs));
        states.filter(|state| state.isr.len() < wanted).count()
    }
}
