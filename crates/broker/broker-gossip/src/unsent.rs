//! Tracks the acknowledged messages that only this node has, so that the deletion of any of them is reported.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker_api::error::TopicError;
use broker_partitions::metadata::MetadataDb;
use broker_partitions::replica::Replica;
use broker_partitions::topic::GossipTopic;
use model::{Offset, PartitionId};

use super::Gossip;

impl Gossip {
    /// Counts the messages of this node's origin logs that have not reached another node, although they should.
    pub fn unsent_messages(&self) -> u64 {
        let topics = self.topics.gossip_topics();
        let unsent = topics.iter().filter_map(|topic| {
            let log = self.log_to_replicate(topic)?;
            Some(unsent_in(topic, &log, log.start()..log.synced_end()))
        });
        unsent.sum()
    }

    /// Reports the unsent messages of a topic that has been deleted.
    pub fn on_topic_deleted(&self, topic: &GossipTopic) {
        if let Some(log) = self.log_to_replicate(topic) {
            self.discard(topic, &log, log.synced_end(), "the topic was deleted");
        }
    }

    /// Reports the unsent messages that retention or a client has deleted since the last call, and saves in `hark.db`
    /// how far each log has been replicated.
    pub async fn account_for_deletions(&self) {
        let mut unsaved = Vec::new();
        for topic in self.topics.gossip_topics() {
            let Some(log) = self.log_to_replicate(&topic) else {
                // The topic has no other replica. Mark the deleted records as replicated, so that they are not reported
                // as lost if the topic gets another replica later.
                if let Some(log) = self.own_replica(&topic) {
                    self.note_replicated(log.id, log.start());
                }
                continue;
            };

            let cause = "retention or a client deleted them";
            self.discard(&topic, &log, log.start(), cause);
            let progress = *topic.gossip.own_log_progress.lock();
            if progress.replicated_end > progress.saved_end {
                unsaved.push((topic, log.id, progress.replicated_end));
            }
        }

        if !unsaved.is_empty() {
            self.save_progress(unsaved).await;
        }

        let discarded = self.node.counts.discarded.get();
        if discarded > 0 {
            // Ignore a failure, because the next call saves the count again.
            let metadata = &self.node.metadata;
            let _ = metadata.run(move |db| db.save_discarded(discarded)).await;
        }
    }

    /// Records in `hark.db` that other nodes have had these logs up to these offsets. Returns false if that fails.
    pub(crate) async fn save_progress(
        &self,
        logs: Vec<(GossipTopic, PartitionId, Offset)>,
    ) -> bool {
        let ends = Vec::from_iter(logs.iter().map(|(_, log, end)| (*log, *end)));
        let metadata = &self.node.metadata;
        if let Err(error) = metadata.run(move |db| db.save_replicated_ends(&ends)).await {
            tracing::debug!(%error, "could not save the replicated ends of origin logs; retrying");
            return false;
        }
        for (topic, _, end) in logs {
            let mut progress = topic.gossip.own_log_progress.lock();
            progress.saved_end = end;
            progress.replicated_end = end.max(progress.replicated_end);
        }
        true
    }

    /// Loads from `hark.db`, at startup, how far each of this node's origin logs has been replicated to another node.
    pub async fn restore_progress(&self) -> Result<(), TopicError> {
        let metadata = &self.node.metadata;
        let discarded = metadata.run(MetadataDb::discarded).await?;
        self.node.counts.discarded.add(discarded);
        let Some(own) = self.node.own_slot() else {
            return Ok(());
        };
        let saved = metadata.run(move |db| db.replicated_ends(own)).await?;
        for topic in self.topics.gossip_topics() {
            let log = topic.replica(own);
            let (start, end) = log
                .map(|it| (it.start(), it.synced_end()))
                .unwrap_or_default();
            let saved = saved.get(&topic.partition_id(own)).copied();
            let saved = saved.unwrap_or(Some(Offset::ZERO));
            // `saved` is `None` for a log of an earlier release that did not track replication, and such a log counts
            // as fully replicated. Messages before the log's start are deleted, and can no longer be counted as unsent.
            let end = saved.unwrap_or(end).max(start);
            let mut progress = topic.gossip.own_log_progress.lock();
            progress.replicated_end = end;
            progress.saved_end = saved.unwrap_or_default();
        }
        Ok(())
    }

    /// Records that another node has a log up to `end`. Does nothing unless it is one of this node's own origin logs.
    pub fn note_replicated(&self, log: PartitionId, end: Offset) {
        if self.node.own_slot() == Some(log.index)
            && let Some(topic) = self.topics.gossip_by_id(log.topic)
        {
            let mut progress = topic.gossip.own_log_progress.lock();
            progress.replicated_end = progress.replicated_end.max(end);
        }
    }

    /// Returns the offset before which the records of a local log have been on another node's disk.
    pub fn confirmed_end(&self, log: &Replica) -> Offset {
        let topic = self.topics.gossip_by_id(log.id.topic);
        match topic.filter(|_| self.node.own_slot().is_none_or(|own| own == log.id.index)) {
            Some(topic) => replicated_end(&topic).min(log.end()),
            None => log.stable_end(),
        }
    }

    fn log_to_replicate(&self, topic: &GossipTopic) -> Option<Arc<Replica>> {
        let is_replicated = topic.gossip.has_other_replicas.load(Ordering::Relaxed);
        let log = self.own_replica(topic);
        log.filter(|_| is_replicated && topic.name.holds_user_records())
    }

    fn discard(&self, topic: &GossipTopic, log: &Replica, before: Offset, cause: &str) {
        let messages = unsent_in(topic, log, Offset::ZERO..before);
        let mut progress = topic.gossip.own_log_progress.lock();
        progress.replicated_end = progress.replicated_end.max(before);
        drop(progress);
        if messages > 0 {
            self.node.counts.discarded.add(messages);
            tracing::warn!(
                topic = %topic.name, messages,
                "acknowledged messages are lost before any other node has confirmed them: {cause}"
            );
        }
    }
}

fn replicated_end(topic: &GossipTopic) -> Offset {
    topic.gossip.own_log_progress.lock().replicated_end
}

fn unsent_in(topic: &GossipTopic, log: &Replica, offsets: Range<Offset>) -> u64 {
    let start = offsets.start.max(replicated_end(topic));
    let skipped = log.origin.skipped.within(&(start..offsets.end));
    offsets.end.since(start).saturating_sub(skipped)
}
