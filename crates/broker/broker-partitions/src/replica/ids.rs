//! Deduplication by message id.
//!
//! A published record with an id is stored in a [marked](marker) batch of its own. Every replica adds the marked
//! batches of its log to its [`MessageIdTable`], so a new leader already knows the ids. `hark.db` holds the offset from
//! which a restart rebuilds the table. It also holds the ids of messages that were deleted while still within their
//! deduplication window.

pub mod marker;
mod table;
#[cfg(test)]
mod tests;

use std::ops::Range;

use broker_api::Receipt;
use broker_api::error::PublishError;
use model::Offset;
use tokio::sync::oneshot;

use self::marker::Fingerprint;
pub use self::table::{MessageIdPool, MessageIdTable};
use super::{AppendOutcome, Log, Replica};
use crate::metadata::{MessageIdEntry, MetadataDb};

impl Replica {
    /// Returns the offset of the oldest id in the deduplication window, or the high watermark if that is lower. Every
    /// id that may still have to be recognised lies at or after this offset.
    pub fn id_window_start(&self) -> Offset {
        // After a restart the high watermark is unknown for a while, and the saved offset is the better bound.
        let saved = self.snapshot.id_window_start.lock().unwrap_or_default();
        let committed = self.end().max(saved);
        let mut log = self.log.lock();
        log.ids.expire();
        log.ids.start().unwrap_or(log.next).min(committed)
    }

    /// Returns the offset of the oldest remembered id.
    pub fn oldest_id(&self) -> Option<Offset> {
        self.log.lock().ids.start()
    }

    pub fn has_had_ids(&self) -> bool {
        self.snapshot.id_window_start.lock().is_some()
    }

    pub fn remembered_ids(&self) -> Vec<(Fingerprint, Offset)> {
        self.lock_log().ids.entries().collect()
    }

    /// Returns the offset of a message whose id is still remembered. The message may be on its way to the disk.
    pub fn offset_of_message(&self, message: Fingerprint) -> Option<Offset> {
        let original = self.lock_log().ids.find(message).ok()??;
        Some(original.offset)
    }

    /// Returns the receipt of a committed message whose id is still remembered. The receipt lists only this node's
    /// disk.
    ///
    /// Fails if the id belongs to another message, or if the table may have omitted the id for lack of memory.
    pub fn receipt_of_message(
        &self,
        message: Fingerprint,
    ) -> Result<Option<Receipt>, PublishError> {
        let original = self.lock_log().ids.find(message)?;
        Ok(original.and_then(|it| self.receipt_of_retry(it.offset, it.timestamp)))
    }

    /// Ignores the ids before `start`, which have left the leader's deduplication window.
    pub fn skip_ids_before(&self, start: Offset) {
        self.log.lock().ids.skip_before(start);
    }

    /// Returns the first ids in a range of offsets, in offset order and up to a page limit. The result is empty only if
    /// the range has no ids.
    pub fn page_of_ids(&self, offsets: &Range<Offset>) -> Vec<MessageIdEntry> {
        self.lock_log().ids.page(offsets)
    }

    /// Returns true if deleting the messages before `end` would leave ids only in memory.
    pub fn has_unsaved_ids(&self, end: Offset) -> bool {
        self.log.lock().ids.unsaved_before(end).is_some()
    }

    /// Saves the ids of the messages before `end`, which must be committed. Blocks.
    pub fn save_ids_before(&self, db: &MetadataDb, end: Offset) -> rusqlite::Result<()> {
        let Some(mut offsets) = self.lock_log().ids.unsaved_before(end) else {
            return Ok(());
        };
        loop {
            let page = self.page_of_ids(&offsets);
            let Some(last) = page.last() else {
                break;
            };
            let next = last.offset.saturating_add(1);
            db.save_deleted_ids(self.id, offsets.start..next, &page)?;
            offsets.start = next;
        }
        self.log.lock().ids.note_saved(end);
        Ok(())
    }

    /// Loads the saved ids into the table of a log that has just been emptied. Blocks.
    pub fn restore_ids(&self, db: &MetadataDb) {
        self.restore_ids_into(&mut self.log.lock(), db);
    }

    pub(super) fn restore_ids_into(&self, log: &mut Log, db: &MetadataDb) {
        if self.has_had_ids()
            && let Err(error) = db.read_deleted_ids(self.id, log.next, |id| log.ids.restore(id))
        {
            tracing::warn!(partition = %self.id, %error, "could not load the ids of deleted messages; their repeats are stored");
        }
    }

    /// Returns a receiver that already holds the error `IdReused`. Returning the error from [`Self::append`] itself
    /// would also stop the later batches of the same publish.
    pub(super) fn reused_id(&self) -> oneshot::Receiver<AppendOutcome> {
        self.context.counts.publishes_failed.add(1);
        let (reply, receiver) = oneshot::channel();
        let _ = reply.send(Err(PublishError::IdReused));
        receiver
    }
}
