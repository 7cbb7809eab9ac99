//! Finds the hubs that may still have to republish late messages: those that they accepted for a gossip topic while
//! they missed its change of mode.
//!
//! Such messages were acknowledged, so the successor is incomplete until they arrive.

use broker_api::{PartitionOutage, Staleness};
use broker_partitions::topic::gossiped::origin_of;
use broker_partitions::topic::{GossipTopic, Topic};
use links::prelude::*;
use model::{NodeId, PartitionIndex};
use tokio::time::timeout;

use crate::ReadService;
use crate::unavailable::add_outages;

impl ReadService {
    /// Returns the logs of gossip predecessors whose messages may not all have reached the topic yet.
    pub(super) async fn awaited_late_messages(&self, topic: &Topic) -> Vec<PartitionOutage> {
        let mut outages = Vec::new();
        for link in self.topics.predecessors_of(topic) {
            if let Some(link) = link.as_gossip() {
                add_outages(&mut outages, self.unsettled_logs(&link).await);
            }
        }
        outages
    }

    /// Returns the logs of a superseded topic whose hubs may have late messages. Each hub is asked only until it has
    /// confirmed that it has none, so a later outage of that hub does not matter.
    pub async fn unsettled_logs(&self, topic: &GossipTopic) -> Vec<PartitionOutage> {
        let catalog = self.node.catalog();
        let settled = &topic.gossip.settled_logs;
        let succession = self.topics.succession(topic);
        let open = succession.iter().flat_map(|it| it.open_partitions());
        let mut logs = Vec::from_iter(catalog.unproven_ends(topic.id).chain(open));
        logs.retain(|it| !settled.lock().contains(it));

        let mut outages = Vec::new();
        for index in logs {
            let origin = origin_of(&catalog, index).and_then(|it| catalog.node(it));
            let Some(hub) = origin.filter(|it| !it.is_edge() && !it.awaits_disk) else {
                continue;
            };
            // A hub that is up closes its log itself, and then has no late messages.
            if self.node.is_up(hub.id) && !self.topics.span(topic, index).is_final() {
                continue;
            }

            if self.has_republished(topic, index, hub.id).await {
                settled.lock().insert(index);
            } else {
                outages.push(
                    self.gossip
                        .stale_log(index, &Staleness::LateMessages(hub.id)),
                );
            }
        }
        outages
    }

    /// Returns true if a hub knows that its log is closed, and has no record after the final offset.
    async fn has_republished(
        &self,
        topic: &GossipTopic,
        index: PartitionIndex,
        hub: NodeId,
    ) -> bool {
        let logs = if hub == self.node.id() {
            topic.is_closed().then(|| self.gossip.local_logs(topic))
        } else if self.node.is_up(hub) {
            let revision = self.node.catalog().revision();
            let asked = broker_gossip::rpc::logs(&self.remote, hub, topic.id, revision);
            let answer = timeout(self.gossip.comparison_timeout(hub), asked).await;
            answer.unwrap_or_default()
        } else {
            None
        };

        let limit = self.topics.span(topic, index).limit();
        logs.is_some_and(|logs| {
            let mut own = logs.iter().filter(|it| it.index == index);
            own.all(|it| it.extent.end <= limit)
        })
    }
}
