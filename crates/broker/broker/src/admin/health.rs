//! Finds under-replicated and unavailable partitions, and checks whether this node is in sync.
//!
//! A replica is in sync if the catalog lists it in the ISR, or in a gossip topic if [`Gossip::is_in_sync`] says so.

use std::sync::Arc;
use std::time::Duration;

use broker_api::TopicHealth;
use broker_gossip::{Gossip, SyncObstacle};
use broker_partitions::topic::Topic;
use broker_topics::Topics;
use catalog::{Catalog, NodeState};
use model::{NodeId, TopicId};
use sorted::SortedSet;
use tokio::time::timeout;

use super::Admin;

/// The timeout of the sync check. It is below the five seconds that `hark ready` and the Kubernetes probe wait for a
/// response.
const SYNC_CHECK_TIMEOUT: Duration = Duration::from_secs(4);

/// A snapshot of the catalog and of the live nodes.
pub(super) struct HealthSnapshot<'a> {
    topics: &'a Topics,
    gossip: &'a Gossip,
    catalog: Arc<Catalog>,
    hubs: usize,
    /// The hubs that are not drained, including those that await a new disk.
    active_hubs: usize,
    up: SortedSet<NodeId>,
}

impl Admin {
    /// Checks that this node's replicas are in sync, so that the cluster can tolerate the failure of another node.
    pub(crate) async fn check_in_sync(&self) -> Result<(), SyncObstacle> {
        // No other node relies on the replicas of an edge node.
        if self.node.cluster.is_edge() {
            return Ok(());
        }

        // Refresh the catalog first. After a pause or a network partition, the local catalog may list this node in an
        // ISR that it has left.
        let check = async {
            let refreshed = self.topics.refresh().await;
            refreshed.map_err(|_| SyncObstacle::Undecided)?;
            self.gossip.check_in_sync().await
        };
        let checked = timeout(SYNC_CHECK_TIMEOUT, check).await;

        let partitions = self.partitions_behind();
        let obstacle = match checked {
            Ok(Ok(())) if partitions == 0 => return Ok(()),
            Ok(Ok(())) => SyncObstacle::Behind(partitions),
            Ok(Err(SyncObstacle::Behind(topics))) => SyncObstacle::Behind(partitions + topics),
            Ok(Err(obstacle)) => obstacle,
            Err(_) => match partitions + self.gossip.topics_behind() {
                0 => SyncObstacle::Undecided,
                count => SyncObstacle::Behind(count),
            },
        };
        Err(obstacle)
    }

    /// Counts this node's leader-mode replicas that are outside their ISR, including those whose leader is down.
    fn partitions_behind(&self) -> usize {
        let me = self.node.id();
        let catalog = self.node.catalog();
        let partitions = catalog.topics().flat_map(|topic| &topic.partitions);
        partitions
            .filter(|it| it.replicas.contains(&me) && !it.isr.contains(&me))
            .count()
    }

    pub(super) fn health_check(&self) -> HealthSnapshot<'_> {
        let catalog = self.node.catalog();
        let nodes = catalog.nodes().map(|node| node.id);
        let active = catalog.hubs().filter(|it| it.state == NodeState::Active);
        HealthSnapshot {
            topics: &self.topics,
            gossip: &self.gossip,
            up: nodes.filter(|id| self.node.is_up(*id)).collect(),
            hubs: catalog.hubs().count(),
            active_hubs: active.count(),
            catalog,
        }
    }
}

impl HealthSnapshot<'_> {
    pub(super) fn of(&self, topic: TopicId) -> TopicHealth {
        let health = self.links_of(topic).map(|it| {
            if self.unavailable_in(it).next().is_some() {
                TopicHealth::Unavailable
            } else if self.under_replicated_in(it).next().is_some() || self.lacks_a_replica(it.id) {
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
            let is_lacking = self.lacks_a_replica(it.id);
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

    /// Counts the partitions of user topics that `find` returns. A partition index counts once, even if `find` returns
    /// it for both a topic and its predecessors.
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

    /// Returns true if a gossip topic has an assigned replica that is out of sync and has no in-sync substitute.
    fn lacks_a_replica(&self, id: TopicId) -> bool {
        self.topics.gossip_by_id(id).is_some_and(|topic| {
            let nodes = self.topics.replicas_and_substitutes(&topic).into_iter();
            let in_sync = nodes.filter(|it| self.gossip.is_in_sync(*it, &topic));
            in_sync.count() < self.topics.target_replicas(id).min(self.active_hubs)
        })
    }

    fn unavailable_in(&self, topic: &catalog::Topic) -> impl Iterator<Item = usize> {
        let states = topic.partitions.iter().enumerate();
        states
            .filter(|(_, it)| it.leader.is_none_or(|id| !self.up.contains(&id)))
            .map(|(index, _)| index)
    }

    /// Returns the partitions with too few in-sync replicas. Only live replicas count, because without a majority a
    /// dead replica stays in the ISR.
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
