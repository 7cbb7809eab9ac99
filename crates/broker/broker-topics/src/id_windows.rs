//! Keeps the message ids for deduplication across restarts.
//!
//! A partition's *id window* is the range of offsets whose message ids it still remembers. This module saves the offset
//! at which the window starts, and a restart rebuilds the ids from that offset on. It also saves the ids of messages
//! that are deleted while they are still in the window.

use std::sync::Arc;

use broker_api::error::PublishError;
use broker_partitions::log_reader::{BatchVisibility, LogReader};
use broker_partitions::replica::Replica;
use broker_partitions::replica::ids::MessageIdTable;
use broker_partitions::replica::ids::marker::Fingerprint;
use broker_partitions::topic::Topic;
use broker_remote::version::VERSION_OF_ID_QUERIES;
use model::{NodeId, Offset, PartitionId, PartitionIndex};
use seglog::{Bounds, Health, ReadError, Store};
use wire::Batch;

use super::Topics;
use crate::retention::rpc;

impl Topics {
    /// Prepares for a batch with a message id: ensures that a restart will look for ids in this partition.
    pub async fn note_ids(&self, replica: &Arc<Replica>) -> Result<(), PublishError> {
        if replica.snapshot.id_window_start.lock().is_some() {
            return Ok(());
        }
        let id = replica.id;
        let start = replica.end();
        let metadata = &self.node.metadata;
        Box::pin(metadata.run(move |db| db.save_id_windows(&[(id, start)]))).await?;
        let before = replica.snapshot.id_window_start.lock().replace(start);
        if before.is_none() {
            self.snapshots.with_ids.add(replica);
        }
        Ok(())
    }

    /// Saves the ids of the messages before `end`, which are about to be deleted. A failure is only logged, because the
    /// deletion must proceed anyway: it may be what frees the disk.
    pub async fn save_ids_before(&self, replica: &Arc<Replica>, end: Offset) {
        if !replica.has_unsaved_ids(end) || self.node.health() == Health::Full {
            return;
        }

        let saving = Arc::clone(replica);
        let saved = self
            .node
            .metadata
            .run(move |db| saving.save_ids_before(db, end));
        if let Err(error) = Box::pin(saved).await {
            tracing::warn!(partition = %replica.id, %error, "could not save the ids of deleted messages; retrying");
        }
    }

    /// Fetches and saves the ids that another hub remembers for the messages before `end`. Used for a replica whose log
    /// will start at `end`.
    pub async fn fetch_deleted_ids(
        &self,
        source: NodeId,
        replica: &Arc<Replica>,
        end: Offset,
    ) -> Result<(), String> {
        let catalog = self.node.catalog();
        let can_tell = |it: &catalog::Node| it.supports(VERSION_OF_ID_QUERIES) && !it.is_edge();
        if self.node.cluster.is_edge() || !catalog.node(source).is_some_and(|it| can_tell(it)) {
            return Ok(());
        }

        let log = replica.id;
        let mut from = Offset::ZERO;
        loop {
            let ids = rpc::ids(&self.remote, source, log, from..end).await;
            let ids = ids.map_err(|error| error.to_string())?;
            let Some(last) = ids.last() else {
                return Ok(());
            };
            let offsets = from..last.offset.saturating_add(1);
            from = offsets.end;

            let noted = self.note_ids(replica).await;
            noted.map_err(|error| error.to_string())?;
            let metadata = &self.node.metadata;
            let saved = metadata.run(move |db| db.save_deleted_ids(log, offsets, &ids));
            saved.await.map_err(|error| error.to_string())?;
        }
    }

    /// Finds the messages of newly opened origin logs whose ids also occur in another origin log, and records them as
    /// duplicates of each other again. A crash may have lost that information.
    pub(super) async fn pair_remembered_ids(&self, topic: &Arc<Topic>, opened: &[PartitionIndex]) {
        let logs = opened.iter().filter_map(|index| topic.replica(*index));
        let logs = Vec::from_iter(logs.filter(|log| log.oldest_id().is_some()));
        let Some(topic) = topic.as_gossip().filter(|_| !logs.is_empty()) else {
            return;
        };

        let paired = self.node.on_disk(move |store| {
            for log in logs {
                topic.pair_remembered(store, &log);
            }
        });
        let _ = paired.await;
    }

    /// Expires old message ids, and saves the new start offset of each id window that has moved.
    pub(super) async fn advance_id_windows(&self) {
        let replicas = self.snapshots.with_ids.live();
        // Retry saving the ids that could not be saved before a deletion because the disk was full.
        for replica in &replicas {
            self.save_ids_before(replica, replica.start()).await;
        }

        let windows = replicas.into_iter().map(|it| (it.id_window_start(), it));
        let moved: Vec<_> = windows
            .filter(|(start, it)| *it.snapshot.id_window_start.lock() != Some(*start))
            .collect();
        if moved.is_empty() {
            return;
        }
        let rows: Vec<_> = moved.iter().map(|(start, it)| (it.id, *start)).collect();
        let saved = self.node.metadata.run(move |db| db.save_id_windows(&rows));
        if let Err(error) = saved.await {
            tracing::warn!(%error, "could not save the windows of message ids; the next start replays more of the logs");
            return;
        }
        for (start, replica) in moved {
            *replica.snapshot.id_window_start.lock() = Some(start);
        }
    }
}

/// Adds the message ids from offset `start` on to `table`. Their expiry counts from now, because the timestamps in the
/// log come from publishers and cannot be trusted.
pub(super) fn replay_ids(
    store: &dyn Store,
    id: PartitionId,
    bounds: Bounds,
    start: Offset,
    table: &mut MessageIdTable,
) -> Result<(), ReadError> {
    let record = |batch: &Batch| {
        if let Some(message) = Fingerprint::of(batch) {
            table.record(message, &batch.header());
        }
    };
    let offsets = start.max(bounds.start)..bounds.end;
    LogReader::new(store, id, offsets, BatchVisibility::Stored).replay(record)
}
