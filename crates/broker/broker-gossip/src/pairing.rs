//! Detects batches that are stored in two origin logs, because a publisher has retried on another node.
//!
//! Before readers can see a batch, this node looks for its copies in the other logs, and records each match as a
//! *pair*. Readers then get only one copy of a pair.

use std::sync::Arc;

use broker_partitions::replica::Replica;
use broker_partitions::topic::GossipTopic;
use broker_partitions::topic::duplicates::ids::DuplicateCandidate;
use model::{PartitionId, PartitionIndex};
use tokio::sync::MutexGuard;
use wire::{Batch, BatchHeader};

use super::Gossip;

/// The locks held while batches with message ids are stored, so that a concurrent append to another origin log cannot
/// miss those ids.
#[derive(Debug, Default)]
pub(super) struct MessageIdLocks<'a> {
    /// Held until the log has accepted the batches, and so has recorded their ids.
    pub(super) until_taken: Option<MutexGuard<'a, ()>>,
    /// Held until the batches are on disk, where a search finds them.
    _until_written: Option<MutexGuard<'a, ()>>,
}

impl Gossip {
    /// Pairs the batches of idempotent producers with their copies in other origin logs. Call it both before and after
    /// storing the batches, so that the copy that is stored last always finds the earlier one.
    pub async fn note_duplicates(&self, id: PartitionId, batches: &[BatchHeader]) {
        let Some(topic) = self.topics.gossip_by_id(id.topic) else {
            return;
        };
        let duplicates = &topic.gossip.duplicates;

        let mut candidates = Vec::<(PartitionIndex, BatchHeader)>::new();
        for batch in batches {
            duplicates.pair_recent(id.index, batch);
            let paired = duplicates.other_copies((id.index, batch.base_offset));
            let mut others = duplicates.note(id.index, batch);
            others.retain(|log| paired.iter().all(|it| it.log != *log));
            candidates.extend(others.into_iter().map(|log| (log, *batch)));
        }
        if candidates.is_empty() {
            return;
        }

        let duplicates = Arc::clone(duplicates);
        let found = self
            .node
            .on_disk(move |store| duplicates.find_and_pair(store, id, candidates));
        // If the lookup fails, consumers may see these batches twice.
        let _ = found.await;
    }

    /// Pairs the messages that have ids with their copies in other origin logs, for batches that are about to be
    /// appended to `log`.
    pub(super) async fn pair_ids<'a>(
        &self,
        topic: &'a GossipTopic,
        log: &Replica,
        batches: &[Batch],
    ) -> MessageIdLocks<'a> {
        let end = log.synced_end();
        let new = batches.iter().filter(|it| it.header().last_offset >= end);
        let copies = Vec::from_iter(new.filter_map(|it| DuplicateCandidate::of(log.id.index, it)));
        if copies.is_empty() {
            return MessageIdLocks::default();
        }

        // A search of the disk is slow, so it uses a separate lock that publishers do not wait for.
        let now = self.node.time();
        let old = Vec::from_iter(copies.iter().copied().filter(|it| it.needs_search(now)));
        let mut until_written = None;
        if !old.is_empty() {
            until_written = Some(topic.gossip.id_search.lock().await);
            self.pair_with_forgotten(topic, old).await;
        }

        let until_taken = Some(topic.gossip.id_lookup.lock().await);
        self.pair_with_remembered(topic, log.id.index, &copies)
            .await;
        MessageIdLocks {
            until_taken,
            _until_written: until_written,
        }
    }

    async fn pair_with_forgotten(&self, topic: &GossipTopic, copies: Vec<DuplicateCandidate>) {
        let topic = topic.clone();
        let has_found = self.node.on_disk(move |store| {
            topic.search_and_pair(store, &copies);
            let is_paired = |it: &DuplicateCandidate| topic.has_other_copies(it.spot());
            copies.iter().any(is_paired)
        });

        // Save the pairs now. A restart finds a pair again only if its message id is still in the in-memory id tables,
        // and these ids may be too old for that.
        if has_found.await.unwrap_or(false) {
            self.topics.save_producers().await;
        }
    }

    async fn pair_with_remembered(
        &self,
        topic: &GossipTopic,
        log: PartitionIndex,
        copies: &[DuplicateCandidate],
    ) {
        let mut candidates = Vec::new();
        for other in topic.other_logs_with_ids(log) {
            for copy in copies {
                if let Some(offset) = other.offset_of_message(copy.message()) {
                    other.until_written(offset).await;
                    candidates.push((*copy, (other.id.index, offset)));
                }
            }
        }
        if candidates.is_empty() {
            return;
        }

        let topic = topic.clone();
        let paired = self.node.on_disk(move |store| {
            for (copy, spot) in candidates {
                topic.pair_with_stored(store, &copy, spot);
            }
        });
        let _ = paired.await;
    }
}
