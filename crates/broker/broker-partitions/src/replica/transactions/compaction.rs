//! Forgets the aborted ranges whose batches compaction has removed.
//!
//! An aborted batch would count as committed if its aborted range were dropped. So a range is kept while the tail cache
//! or a reader may still hold one of its batches. For the same reason, a repair does not restore aborted batches whose
//! range has been dropped, and writes gaps in their place.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::Offset;
use tokio::sync::MutexGuard;
use tokio::time::sleep;

use crate::replica::Replica;

const PIN_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// A guard that retains the transaction outcomes of all batches that are read after its creation.
#[derive(Debug)]
#[must_use]
pub struct OutcomePin {
    _clone: Option<Arc<()>>,
}

impl Replica {
    /// Pins the transaction outcomes. Call it before reading batches, and drop the pin after filtering them. Do not await a
    /// repair while holding the pin.
    #[inline]
    pub fn pin_outcomes(&self) -> OutcomePin {
        let _clone = self
            .transactions
            .get()
            .map(|it| Arc::clone(&it.state.lock().pins));
        OutcomePin { _clone }
    }

    /// Makes compaction and repairs mutually exclusive, so that no repair restores a batch whose aborted range is about to be
    /// forgotten.
    pub async fn lock_rewrites(&self) -> Option<MutexGuard<'_, ()>> {
        Some(self.transactions.get()?.rewrites.lock().await)
    }

    /// Records that compaction is about to remove older records that are superseded by records before `end`.
    pub fn supersede_until(&self, end: Offset) {
        self.with_transactions(|it| it.superseding_end = it.superseding_end.max(end));
    }

    /// Returns the offset before which records may have superseded older ones in a compaction, or `None` if the log has
    /// had no transaction.
    pub fn superseding_end(&self) -> Option<Offset> {
        let end = self.with_transactions(|it| it.superseding_end)?;
        Some(end.min(self.stable_end()))
    }

    /// Forgets the aborted ranges before `end`. The caller has removed their batches under [`Self::lock_rewrites`].
    pub async fn forget_compacted(&self, end: Offset) {
        let end = end.min(self.cache.tail.start().unwrap_or(Offset::MAX));
        let Some(pins) = self.with_transactions(|it| std::mem::take(&mut it.pins)) else {
            return;
        };
        while Arc::strong_count(&pins) > 1 {
            sleep(PIN_CHECK_INTERVAL).await;
        }
        self.with_transactions(|it| it.table.compacted_until(end));
        self.request_snapshot();
    }

    /// Forces the next periodic snapshot, even if little has been appended since the last one.
    pub(super) fn request_snapshot(&self) {
        let unsaved = &self.snapshot.unsaved_bytes;
        unsaved.fetch_add(u64::from(u32::MAX), Ordering::Relaxed);
    }
}
