//! Drops the local logs of topics that this node no longer subscribes to, once the assigned replicas have them.

use std::sync::Arc;
use std::time::Duration;

use broker_partitions::replica::Replica;
use broker_partitions::topic::GossipTopic;
use overlay::spread::Input;
use tasks::join_all;
use tokio::time::Instant;

use crate::{Gossip, rpc};

const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

impl Gossip {
    pub(super) async fn release_unwanted(&self) {
        for topic in self.topics.gossip_topics() {
            if topic.is_listed() && !self.node.is_closed() {
                let unwanted = self.unwanted_logs(&topic);
                if self.is_edge && !unwanted.is_empty() {
                    // An edge node keeps them until they expire, or the next reader would download them again.
                    topic.gossip.demand.forget();
                } else if !unwanted.is_empty()
                    && self.are_on_assigned_replicas(&topic, &unwanted).await
                {
                    self.release(&topic, &unwanted).await;
                }
            }
        }
    }

    /// Returns the replicas of other nodes' logs if this node need not store the topic. Its own log is never dropped.
    fn unwanted_logs(&self, topic: &GossipTopic) -> Vec<Arc<Replica>> {
        if self.is_stored_here(topic) {
            return Vec::new();
        }
        self.logs_of_others(topic).collect()
    }

    /// Returns the replicas of other nodes' logs, or nothing until this node knows its own slot.
    fn logs_of_others(&self, topic: &GossipTopic) -> impl Iterator<Item = Arc<Replica>> {
        let own = self.node.own_slot();
        topic
            .replicas()
            .filter(move |log| own.is_some_and(|own| log.id.index != own))
    }

    pub(super) fn has_logs_of_others(&self, topic: &GossipTopic) -> bool {
        self.logs_of_others(topic).next().is_some()
    }

    /// Returns whether every assigned replica of the topic has these logs up to their local end offsets.
    async fn are_on_assigned_replicas(&self, topic: &GossipTopic, logs: &[Arc<Replica>]) -> bool {
        let max_wait = RESPONSE_TIMEOUT + self.node.farthest() * 2;
        let assigned = self.topics.assigned_replicas(topic);
        if !assigned.iter().all(|node| self.node.is_up(*node)) {
            return false;
        }
        let until = Instant::now() + max_wait;
        let asked = assigned.iter().flat_map(|node| {
            let logs = logs.iter();
            logs.map(|log| rpc::await_offset(&self.remote, *node, log.id, log.synced_end(), until))
        });
        let answers = join_all(asked).await;
        !answers.is_empty() && answers.into_iter().all(|has_it| has_it)
    }

    async fn release(&self, topic: &GossipTopic, logs: &[Arc<Replica>]) {
        let mut inventory = self.topics.applied.inventory.lock().await;
        // A client may have started reading the topic since the check.
        if self.node.is_closed() || self.unwanted_logs(topic).is_empty() {
            return;
        }
        topic.gossip.demand.forget();
        if let Some(row) = inventory.rows.get_mut(&topic.id) {
            let ids = logs.iter().map(|log| log.id).collect();
            self.topics.drop_replicas(topic, row, ids).await;
        }
        drop(inventory);
        self.feed_machine(Input::Forget(topic.id));
        self.register_topic(topic);
    }
}
