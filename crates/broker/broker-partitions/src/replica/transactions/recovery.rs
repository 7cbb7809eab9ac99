//! Saves a replica's transactions, and replays them after damage or a truncation.

use model::Offset;
use seglog::{Bounds, ReadError, Store};

use crate::replica::Replica;
use crate::transaction_table::{SavedHiddenCount, SavedTransactions, TransactionTable, replay};

impl Replica {
    /// Returns a snapshot of the transaction table. Returns `None` if the replica has no transactions, or if damage in
    /// the log hides some of them.
    pub fn saved_transactions(&self) -> Option<SavedTransactions> {
        self.with_transactions(|it| {
            it.table
                .damage
                .is_none()
                .then(|| it.table.snapshot(self.id))
        })?
    }

    /// Records that a snapshot at `up_to` is in `hark.db`.
    pub fn transactions_saved(&self, up_to: Offset) {
        self.with_transactions(|it| {
            it.table.saved_until = up_to.min(it.table.settled);
            it.table.unsaved.retain(|range| range.marker >= up_to);
            it.table.unsaved.shrink_to_fit();
            it.table.hidden.saved_until(up_to);
        });
    }

    /// Returns the offset of the snapshot in `hark.db`, and its count of hidden offsets (those without a message).
    pub fn saved_hidden(&self) -> Option<(Offset, SavedHiddenCount)> {
        self.with_transactions(|it| (it.table.saved_until, it.table.hidden.saved))
    }

    /// Records that the saved snapshot has `count` hidden offsets at or after `from`, the log's new start.
    pub fn recounted_hidden(&self, from: Offset, count: u64) {
        self.with_transactions(|it| {
            it.table.hidden.saved.from = from;
            it.table.hidden.saved.count = count;
        });
    }

    /// Returns the offset of the damage that the transaction replay encountered, if any.
    pub fn damaged_transactions(&self) -> Option<Offset> {
        self.with_transactions(|it| Some(it.table.damage?.at))?
    }

    /// Replays the log again after an attempt to repair it. Does nothing while a write is in flight. Blocks on the disk.
    pub fn replay_transactions(
        &self,
        store: &dyn Store,
        snapshot: Option<TransactionTable>,
        is_beyond_repair: bool,
    ) -> Result<(), ReadError> {
        let log = self.lock_log();
        if log.next == self.synced_end() {
            let bounds = store.bounds(self.id)?;
            let table = replay(store, self.id, bounds, snapshot, is_beyond_repair)?;
            self.with_transactions(|it| it.table = table);
            self.context.waiters.notify(self.id.index);
        }
        Ok(())
    }

    /// Updates the transaction table after the log was truncated or restarted. Blocks on the disk if committed records
    /// were dropped.
    pub(in crate::replica) fn truncate_transactions(
        &self,
        store: &dyn Store,
        bounds: Bounds,
    ) -> Result<(), ReadError> {
        let is_void =
            |table: &TransactionTable| bounds.start == bounds.end || bounds.end < table.settled;
        if self.with_transactions(|it| is_void(&it.table)) == Some(true) {
            let table = replay(store, self.id, bounds, None, false)?;
            self.with_transactions(|it| it.table = table);
            // The snapshot in `hark.db` describes records that the log no longer has, so replace it soon.
            self.request_snapshot();
        }
        self.roll_back_transactions(bounds.end);
        Ok(())
    }
}
