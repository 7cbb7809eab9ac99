//! Drops the local logs of topics that this node no longer stores, once the assigned replicas have their records. A
//! node drops its own origin logs only while it is drained, and pulls them back when the drain ends.

use std::sync::Arc;
use std::sync::atomic::Ordering;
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
            let is_final = self.topics.is_final(&topic);
            if (topic.is_listed() || is_final) && !self.node.is_closed() {
                let unwanted = self.unwanted_logs(&topic);
                if self.is_edge && !unwanted.is_empty() {
                    // An edge node keeps the logs until they expire. Otherwise the next reader would download them again.
                    topic.gossip.demand.forget();
                } else if !unwanted.is_empty()
                    && self.are_on_assigned_replicas(&topic, &unwanted).await
                {
                    self.release(&topic, &unwanted).await;
                }
            }
        }
    }

    /// Returns the local logs of a topic that this node need not keep.
    ///
    /// A log of a superseded topic may have records beyond the final offset that the catalog gives it. Such a log is
    /// kept until those records have been republished to the topic's successor.
    fn unwanted_logs(&self, topic: &GossipTopic) -> Vec<Arc<Replica>> {
        if self.is_stored_here(topic) {
            return Vec::new();
        }
        let is_drained = self.is_leaving_cluster() && self.interests.is_handed_off();
        let own = self.own_replica(topic);
        let own = own.filter(|it| is_drained && it.is_written() && it.start() < it.synced_end());
        let logs = self.logs_of_others(topic).chain(own);
        logs.filter(|it| it.synced_end() <= self.topics.span(topic, it.id.index).limit())
            .collect()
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
        let own = logs
            .iter()
            .find(|it| self.node.own_slot() == Some(it.id.index));
        let _append_lock = match own.and_then(|it| topic.partition(it.id.index)) {
            Some(partition) => Some(partition.lock_appends().await),
            None => None,
        };
        let mut inventory = self.topics.applied.inventory.lock().await;
        // A client may have started reading the topic since the check.
        if self.node.is_closed() || self.unwanted_logs(topic).len() < logs.len() {
            return;
        }

        if let Some(own) = own {
            // Persist the end offset before dropping the log, so that this node never reuses these offsets, even if it
            // is isolated later.
            let progress = (topic.clone(), own.id, own.synced_end());
            if !self.save_progress(vec![progress]).await {
                return;
            }
            self.may_lack_own_logs.store(true, Ordering::SeqCst);
            topic.set_own(None);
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

    /// Makes [`Self::take_back_logs`] run again.
    pub(crate) fn want_own_logs(&self) {
        self.may_lack_own_logs.store(true, Ordering::SeqCst);
        self.own_logs_wanted.notify_one();
    }

    /// Pulls this node's own logs back after a drain or the loss of its disk. Tries each log once; if that fails, the
    /// first publish to the log tries again.
    pub async fn take_back_logs(self: Arc<Self>) {
        let mut changes = self.members_changed.watcher();
        loop {
            changes
                .unless_changed(self.own_logs_wanted.notified())
                .await;
            if self.is_leaving_cluster() || !self.may_lack_own_logs.load(Ordering::SeqCst) {
                continue;
            }
            for topic in self.topics.gossip_topics() {
                self.take_back(&topic).await;
            }
            self.may_lack_own_logs.store(false, Ordering::SeqCst);
            self.interests.changed.notify_one();
        }
    }

    async fn take_back(&self, topic: &GossipTopic) {
        let end = topic.gossip.own_log_progress.lock().saved_end;
        let Some(own) = self.node.own_slot() else {
            return;
        };
        let local_end = topic.replica(own).map(|it| it.synced_end());
        // Skip a closed topic: it accepts no more records, and gossip delivers its logs to the nodes that need them.
        if topic.is_closed() || local_end.unwrap_or_default() >= end {
            return;
        }
        for node in self.active_peers(topic) {
            if self.pull_up_to(topic, own, end, node).await {
                return;
            }
        }
    }
}
