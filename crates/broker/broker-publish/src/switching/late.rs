//! Republishes late messages: those that a node accepted for a gossip topic, but that lie after the final offset of its log.
//!
//! A message is late in two cases: its log was closed while its node was absent, or its log skipped ahead after the
//! change of mode, to offsets that the successor may use. The node republishes such messages to the successor and
//! truncates the old log. Producer ids and sequence numbers derive from the log, so a repeat after a crash is
//! deduplicated.

use std::sync::Arc;

use broker_api::error::PublishError;
use broker_partitions::replica::Replica;
use broker_partitions::replica::skipped::first_late_jump;
use broker_partitions::topic::gossiped::origin_of;
use broker_partitions::topic::{GossipTopic, Topic};
use broker_topics::log_extent::LogExtent;
use links::prelude::*;
use model::Offset;
use overlay::spread::Input;
use sorted::SortedSet;

use super::{SwitchBlocker, TopicSwitcher};
use crate::PublishService;

impl PublishService {
    /// Returns true if this node may still have to republish messages to a topic. That is not known for certain until
    /// its logs are closed.
    pub fn may_have_late_messages(&self, topic: &Topic) -> bool {
        let Some(own) = self.node.own_slot() else {
            return false;
        };
        self.topics.predecessors_of(topic).iter().any(|link| {
            let log = link.replica(own).filter(|_| !link.needs_leaders());
            let span = self.topics.span(link, own);
            let kept = if span.is_final() {
                span.limit()
            } else {
                Offset::ZERO
            };
            log.is_some_and(|it| kept < it.next_offset())
        })
    }
}

impl TopicSwitcher {
    /// Republishes a log's late messages before the log is closed, as earlier releases expect.
    ///
    /// Does nothing if the successor continues the log's offsets, because such a successor cannot accept the messages
    /// until the log is closed.
    pub(super) async fn move_late_before_close(
        &self,
        topic: &GossipTopic,
        log: &Arc<Replica>,
    ) -> Result<(), SwitchBlocker> {
        let limit = self.topics.span(topic, log.id.index).limit();
        let jump = first_late_jump(&log.origin.skipped.ranges(), limit);
        let Some(jump) = jump.filter(|_| !self.node.catalog().is_continued(topic.id)) else {
            return Ok(());
        };
        let moved = self.move_after(topic, log, jump.start, jump.end.get());
        retry_later(topic, moved.await)
    }

    /// Removes the records after the final offset from all local logs of closed gossip topics, republishing them first
    /// where necessary.
    pub(super) async fn settle_late_messages(&self) -> SwitchBlocker {
        let mut awaited = SwitchBlocker::Nothing;
        for topic in self.topics.gossip_topics() {
            if !topic.is_closed() {
                continue;
            }
            for log in Vec::from_iter(topic.replicas()) {
                let span = self.topics.span(&topic, log.id.index);
                let has_late_records = span.is_final() && span.limit() < log.next_offset();
                if has_late_records && let Err(node) = self.settle(&topic, &log, span.limit()).await
                {
                    awaited = awaited.max(node);
                }
            }

            // Learn of the others' progress now, because they may be down when a lookup needs it.
            let is_hub = !self.node.cluster.is_edge();
            if is_hub && !self.publish.read.unsettled_logs(&topic).await.is_empty() {
                awaited = awaited.max(SwitchBlocker::Others);
            }
        }
        awaited
    }

    /// Republishes a closed log's records after `end`. If their origin node has already republished them, only drops
    /// them.
    async fn settle(
        &self,
        topic: &GossipTopic,
        log: &Arc<Replica>,
        end: Offset,
    ) -> Result<(), SwitchBlocker> {
        // The origin node may lack these records because it has lost them, and not because it has republished them. So
        // keep them until this node has uploaded the lost records.
        let may_be_lost =
            self.node.options.has_lost_records && self.publish.has_uploaded.get().is_none();
        let origin = origin_of(&self.node.catalog(), log.id.index);
        if may_be_lost && origin.is_some_and(|it| !self.node.catalog().is_edge(it)) {
            return Err(SwitchBlocker::Others);
        }

        // Hide the late messages now. Otherwise a reader would get each of them from both this log and the successor,
        // until this log is truncated.
        log.hide_from(end);
        if !log.is_written() {
            return Err(SwitchBlocker::ThisNode);
        }

        let catalog = self.node.catalog();
        let must_republish = match origin {
            _ if !catalog.is_continued(topic.id) => false,
            Some(origin) if origin != self.node.id() => {
                let logs = self.gossip.logs_on(origin, topic).await;
                let is_pending = |it: &Vec<LogExtent>| {
                    it.iter()
                        .any(|it| it.index == log.id.index && it.extent.end > end)
                };
                logs.filter(|it| !is_pending(it))
                    .ok_or(SwitchBlocker::Others)?;
                false
            }
            _ => true,
        };

        // Replicas of a removed node's log may differ in length, and then republish different last batches. So each
        // length needs its own producer id.
        let seed = log.synced_end().get();
        let settled = if must_republish {
            self.move_after(topic, log, end, seed).await
        } else {
            self.take_back(topic, log, end).await
        };
        retry_later(topic, settled)
    }

    async fn move_after(
        &self,
        topic: &GossipTopic,
        log: &Arc<Replica>,
        end: Offset,
        seed: u64,
    ) -> Result<(), PublishError> {
        // Without a successor the topic was deleted, so the messages are dropped.
        if let Some(next) = self.topics.by_name(&topic.name) {
            let offsets = end.max(log.start())..log.synced_end();
            // A leader that runs an earlier release does not support the query for retried batches.
            let retried = if self.node.catalog().is_continued(topic.id) {
                Box::pin(self.publish.find_retried(topic, log.id, offsets.clone())).await?
            } else {
                SortedSet::new()
            };
            let range = self.publish.stored_range(log.id, offsets);
            let count = Box::pin(self.publish.republish(range, &retried, seed, &next)).await?;
            if count > 0 {
                tracing::info!(
                    topic = %topic.name, messages = count,
                    "republished messages that were accepted without knowing of the change of mode"
                );
            }
        }
        self.take_back(topic, log, end).await
    }

    async fn take_back(
        &self,
        topic: &GossipTopic,
        log: &Arc<Replica>,
        end: Offset,
    ) -> Result<(), PublishError> {
        let taking = Arc::clone(log);
        let taken = self
            .node
            .try_on_disk(move |store| taking.end_at(store, end));
        taken.await.map_err(PublishError::store_failed)?;
        self.gossip.feed_machine(Input::Forget(topic.id));
        self.gossip.register_topic(topic);
        Ok(())
    }
}

fn retry_later(topic: &GossipTopic, result: Result<(), PublishError>) -> Result<(), SwitchBlocker> {
    result.map_err(|error| {
        tracing::debug!(topic = %topic.name, %error, "could not move late messages; retrying");
        SwitchBlocker::Others
    })
}
