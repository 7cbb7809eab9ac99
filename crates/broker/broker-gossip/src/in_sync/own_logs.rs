//! Restores this node's own origin logs after the loss of its disk, even in topics that it does not replicate.
//!
//! An *origin log* holds the records that one node has accepted for a gossip topic. A *hub* is any node that is not an
//! edge node. This code runs on a hub, and fetches the records from the other hubs.
//!
//! If no hub has the records, this node opens the log for writing without waiting for a publish. Opening the log
//! advances its offsets past the lost records, and readers see them as a gap.

use broker_partitions::topic::GossipTopic;
use model::{Offset, PartitionIndex};
use overlay::spread::OriginEnds;
use tokio::time::{Instant, timeout_at};

use super::comparing::LogEndComparison;
use crate::Gossip;

/// An origin log of this node whose local end offset is below the end offset that it is known to have reached.
#[derive(Debug)]
struct IncompleteOriginLog<'a> {
    topic: &'a GossipTopic,
    known_end: Offset,
    /// The highest end offset among the replicas on the hubs that responded. The records below it can be fetched.
    stored_end: Offset,
}

impl Gossip {
    /// Starts to restore this node's incomplete origin logs, and stops waiting at `until`.
    ///
    /// Adds each log's known end offset to its topic's entry in `targets`, the offsets that this node must reach to be
    /// in sync.
    pub(super) async fn restore_own_logs(
        &self,
        comparison: &LogEndComparison,
        topics: &[GossipTopic],
        targets: &mut [OriginEnds],
        until: Instant,
    ) {
        // A node that is being drained deletes its origin logs on purpose, so it must not restore them.
        let Some(own) = self.node.own_slot().filter(|_| !self.is_leaving_cluster()) else {
            return;
        };
        let mut short = Vec::new();
        for (topic, ends) in topics.iter().zip(targets) {
            if let Some(log) = self.short_log(topic, own, comparison) {
                ends.push((own, log.known_end));
                short.push(log);
            }
        }
        let _ = timeout_at(until, self.restore(&short, own, comparison)).await;
    }

    fn short_log<'a>(
        &self,
        topic: &'a GossipTopic,
        own: PartitionIndex,
        comparison: &LogEndComparison,
    ) -> Option<IncompleteOriginLog<'a>> {
        if topic.is_closed() || topic.gossip.own().is_some() {
            return None;
        }
        let local_end = topic.synced_end(own);
        let heard = topic.partition(own).map(|it| it.known_end());
        let saved = topic.gossip.own_log_progress.lock().saved_end;
        let mut known_end = heard.unwrap_or_default().max(saved);
        if self.has_lost_only_replica(topic) {
            // The lost disk held the topic's only replica, so no other hub knows the log's end offset. Assume that at
            // least one record is missing.
            known_end = known_end.max(local_end.saturating_add(1));
        }

        let logs = comparison.furthest.get(&topic.id);
        let furthest = logs.and_then(|it| it.get(&topic.partition_id(own)));
        (local_end < known_end).then(|| IncompleteOriginLog {
            topic,
            known_end,
            stored_end: furthest.map_or(Offset::ZERO, |(end, _)| *end),
        })
    }

    async fn restore(
        &self,
        logs: &[IncompleteOriginLog<'_>],
        own: PartitionIndex,
        comparison: &LogEndComparison,
    ) {
        // Persist the known end offsets, because the hubs that know them may fail before the records have arrived.
        let unsaved = logs.iter().filter_map(|IncompleteOriginLog { topic, .. }| {
            let heard = topic.partition(own)?.known_end();
            let is_new = heard > topic.gossip.own_log_progress.lock().saved_end;
            is_new.then(|| (GossipTopic::clone(topic), topic.partition_id(own), heard))
        });
        let unsaved = Vec::from_iter(unsaved);
        if !unsaved.is_empty() && !self.save_progress(unsaved).await {
            return;
        }

        let have_all_answered = comparison.silent.is_empty() && comparison.down.is_empty();
        for log in logs {
            if log.topic.synced_end(own) < log.stored_end {
                // Gossip delivers the missing records of the topics that this node replicates. For any other topic,
                // wake the task that fetches this node's origin logs from other nodes.
                if !self.is_stored_here(log.topic) {
                    self.want_own_logs();
                }
            } else if have_all_answered
                && log.topic.synced_end(own) < log.known_end
                && let Err(error) = self.begin_own_log(log.topic).await
            {
                tracing::debug!(topic = %log.topic.name, %error, "could not mark lost messages; retrying");
            }
        }
    }
}
