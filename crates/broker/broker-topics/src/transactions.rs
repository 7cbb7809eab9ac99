//! Keeps the snapshots from which a restart rebuilds the transactions of each partition.

use std::sync::Arc;

use broker_api::error::PublishError;
use broker_partitions::metadata::MetadataError;
use broker_partitions::replica::Replica;
use broker_partitions::transaction_table::{SavedTransactions, TransactionTable};
use model::Offset;
use sorted::Order as _;
use wire::transaction::Marker;
use wire::{Batch, CompactedRange};

use super::Topics;
use crate::log_extent::LogExtent;

impl Topics {
    /// Prepares for batches from another node. If they have producer ids or belong to transactions, ensures that the
    /// partition has a snapshot, from which a restart rebuilds its tables of producers and transactions.
    pub async fn prepare_to_replicate(
        &self,
        replica: &Arc<Replica>,
        batches: &[Batch],
    ) -> Result<(), PublishError> {
        if let Some(batch) = batches.iter().find(|it| it.header().producer.is_some()) {
            self.note_producer(replica, batch).await?;
        }
        let may_begin = !replica.is_origin_log() && !replica.has_transactions();
        let needs_table = |batch: &Batch| self.needs_transactions(replica, batch);
        if may_begin && batches.iter().any(needs_table) {
            self.note_transactions(replica).await?;
        }
        Ok(())
    }

    /// Returns true for a batch or marker of a transaction. Also returns true for a gap batch in a restored topic,
    /// because a restore writes gaps in place of markers and aborted batches.
    fn needs_transactions(&self, replica: &Replica, batch: &Batch) -> bool {
        let is_restored = || self.node.catalog().restored_at(replica.id.topic).is_some();
        batch.header().transactional_producer().is_some()
            || Marker::read(batch).is_some()
            || CompactedRange::read(batch).is_some() && is_restored()
    }

    /// Prepares for a transaction's batch or marker: ensures that a restart will look for transactions in this
    /// partition.
    pub async fn note_transactions(&self, replica: &Arc<Replica>) -> Result<(), PublishError> {
        if replica.has_transactions() {
            return Ok(());
        }
        Box::pin(self.begin_transactions(replica)).await
    }

    async fn begin_transactions(&self, replica: &Arc<Replica>) -> Result<(), PublishError> {
        // A restart looks for a transaction snapshot only in partitions that have a producer snapshot.
        self.begin_snapshots(replica).await?;
        let _saving = self.snapshots.saving.lock().await;
        if !replica.has_transactions() {
            let table = TransactionTable::empty_until(replica.end());
            let saved = [table.snapshot(replica.id)];
            self.node
                .metadata
                .run(move |db| db.save_transactions(&saved))
                .await?;
            self.track_transactions(replica, table);
        }
        Ok(())
    }

    pub(super) fn track_transactions(&self, replica: &Arc<Replica>, table: TransactionTable) {
        replica.track_transactions(table, self.node.budget.transactions.share());
        self.snapshots.transactional.add(replica);
    }

    /// Returns the local replicas that have had a transaction.
    pub fn transactional_replicas(&self) -> Vec<Arc<Replica>> {
        self.snapshots.transactional.live()
    }

    /// Describes a replica in enough detail that [`LogExtent::records`] counts exactly from each of `offsets`, from the
    /// log's start, and from its last stable offset.
    pub async fn exact_extent(&self, replica: &Replica, mut offsets: Vec<Offset>) -> LogExtent {
        let mut log = LogExtent::of(replica);
        let start = log.extent.start;
        if offsets.iter().all(|at| log.is_exact_from(*at)) {
            return log;
        }
        offsets.retain(|at| *at > start);
        offsets.extend(log.held_from().into_iter().chain([start]));
        offsets.order();
        offsets.dedup();
        let _saving = self.snapshots.saving.lock().await;
        if let Some(counted) = self.count_hidden(replica, offsets).await {
            log.set_skipped(replica.offsets_without_messages_from(&counted));
        }
        log
    }

    /// Recounts the offsets without a message (markers, aborted records and gaps) after a log's start offset has moved.
    pub async fn recount_hidden(&self, replica: &Replica) {
        let start = replica.start();
        let saved = replica.saved_hidden();
        if saved.is_some_and(|(_, it)| it.from < start && it.count > 0) {
            let _saving = self.snapshots.saving.lock().await;
            let counted = self.count_hidden(replica, vec![start]).await;
            for (from, count) in counted.unwrap_or_default() {
                replica.recounted_hidden(from, count);
            }
        }
    }

    /// Counts the offsets without a message from each of `offsets`. The caller must hold the `snapshots.saving` lock.
    async fn count_hidden(
        &self,
        replica: &Replica,
        offsets: Vec<Offset>,
    ) -> Option<Vec<(Offset, u64)>> {
        let id = replica.id;
        let (up_to, _) = replica.saved_hidden()?;
        let counted = self
            .node
            .metadata
            .run(move |db| db.count_hidden(id, up_to, offsets))
            .await;
        counted.inspect_err(|error| tracing::warn!(partition = %id, %error, "could not count markers; lags are estimated")).ok()
    }

    pub(super) async fn save_transactions(
        &self,
        snapshots: Vec<(&Arc<Replica>, SavedTransactions)>,
    ) -> Result<(), MetadataError> {
        if snapshots.is_empty() {
            return Ok(());
        }
        let (replicas, saved): (Vec<_>, Vec<_>) = snapshots
            .into_iter()
            .map(|(replica, it)| ((replica, it.up_to), it))
            .unzip();
        self.node
            .metadata
            .run(move |db| db.save_transactions(&saved))
            .await?;
        for (replica, up_to) in replicas {
            replica.transactions_saved(up_to);
        }
        Ok(())
    }
}
