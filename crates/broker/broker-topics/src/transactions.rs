//! Keeps the snapshots from which a restart rebuilds the transactions of each partition.

use std::sync::Arc;

use broker_api::error::PublishError;
use broker_partitions::metadata::MetadataError;
use broker_partitions::replica::Replica;
use broker_partitions::transaction_table::{SavedTransactions, TransactionTable};

use super::Topics;

impl Topics {
    /// Prepares for a transaction's batch or marker: ensures that a restart will look for transactions in this partition.
    pub async fn note_transactions(&self, replica: &Arc<Replica>) -> Result<(), PublishError> {
        match replica.has_transactions() {
            true => Ok(()),
            false => Box::pin(self.begin_transactions(replica)).await,
        }
    }

    async fn begin_transactions(&self, replica: &Arc<Replica>) -> Result<(), PublishError> {
        // A restart asks for this snapshot only where it finds one of producers.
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
        self.snapshots
            .transactional
            .lock()
            .push(Arc::downgrade(replica));
    }

    /// Returns the local replicas that have had a transaction.
    pub fn transactional_replicas(&self) -> Vec<Arc<Replica>> {
        let mut replicas = self.snapshots.transactional.lock();
        replicas.retain(|replica| replica.strong_count() > 0);
        replicas.iter().filter_map(|it| it.upgrade()).collect()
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
