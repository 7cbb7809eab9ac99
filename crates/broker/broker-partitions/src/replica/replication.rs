//! Replication within a replica: the follower appends and truncates, and the leader tracks its followers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::{Instant, LeaderEpoch, NodeId, Offset};
use replica::{EpochHistory, Lag, LogEnd, LogMatch, compare, truncation_offset};
use seglog::{ReadError, Store, StoreError};
use tokio::sync::oneshot;
use wire::Batch;

use super::ids::marker::Fingerprint;
use super::producers::ProducerTable;
use super::{Log, Replica};
use crate::log_reader::batch_at;
use crate::node::headroom::HeadroomShare;

/// A receiver that yields true once all batches of one call are durable.
pub(crate) type WriteCompletion = oneshot::Receiver<bool>;

impl Replica {
    /// Appends batches from the leader of `epoch`, for as long as they are contiguous with the log. Returns `None` if
    /// none was appended, for example because the epoch changed or the store rejects appends.
    pub fn append_replicated(
        self: &Arc<Self>,
        store: &dyn Store,
        epoch: LeaderEpoch,
        batches: Vec<Batch>,
        share: HeadroomShare,
    ) -> Option<WriteCompletion> {
        let mut log = self.log.lock();
        if log.leads || self.leader_epoch() != epoch {
            return None;
        }
        self.apply_losses(&mut log);
        let mut last = None;
        for batch in batches {
            let header = batch.header();
            let id = Fingerprint::of(&batch);
            let Some(copied) = self.store_replicated(&mut log, store, batch, share) else {
                break;
            };
            last = Some(copied);
            id.inspect(|id| log.ids.record(*id, &header));
        }
        last
    }

    /// Passes a batch from another node to the store. Returns `None` if it does not continue the log, or
    /// the store rejects it.
    pub(super) fn store_replicated(
        self: &Arc<Self>,
        log: &mut Log,
        store: &dyn Store,
        batch: Batch,
        share: HeadroomShare,
    ) -> Option<WriteCompletion> {
        if !self.continues(&batch, log.next) {
            return None;
        }

        let attempt = log.attempt;
        let header = batch.header();
        let admission = self.admit(&batch, share).ok()?;
        let (reply, receiver) = oneshot::channel();
        let this = Arc::clone(self);
        // Cache batches of an origin log, because readers and other nodes will want them soon.
        let kept = self.is_origin_log().then(|| batch.clone());
        self.origin.skipped.note(&batch);
        let is_visible = kept.is_some();

        let done = Box::new(move |result: Result<(), seglog::AppendError>| {
            this.context.counts.appends.finish();
            if let Some(kept) = kept.filter(|_| result.is_ok()) {
                this.cache.tail.push(kept);
            }
            this.copied(attempt, &header, &result);
            if is_visible {
                this.context.waiters.notify(this.id.index);
            }
            // Completions arrive in order, so the caller waits only for the last one.
            let _ = reply.send(result.is_ok());
            drop(admission);
        });

        self.pass_to_store(log, store, batch, done).ok()?;
        self.context.counts.appends.start();

        log.next = header.next_offset();
        log.last_epoch = Some(header.leader_epoch);
        log.producers
            .record(&header, self.end(), self.context.follows_others);
        Some(receiver)
    }

    /// Advances the high watermark to that of the leader of `epoch`. Call it only if the log matches the leader's:
    /// otherwise it could commit records that only a deposed leader wrote.
    pub fn heard_committed(&self, epoch: LeaderEpoch, committed: Offset) {
        // This also wakes the readers, because some clients read from followers.
        self.update_outcomes(|outcomes| {
            if self.leader_epoch() == epoch {
                outcomes.replica.advance_committed(committed);
            }
        });
    }

    /// Commits the durable part of the log. For use when the log is copied from a leader that has already committed all
    /// of it.
    pub fn commit_copied(&self) {
        self.heard_committed(self.leader_epoch(), self.synced_end());
    }

    /// Makes a closed log readable up to its final offset, even on a replica that is neither leader nor follower. That
    /// is the case on a node that starts without reaching the cluster.
    pub(crate) fn commit_final(&self, end: Offset) {
        // Stop at an uncommitted transaction marker. Markers may be appended after the close, and another leader may write them
        // in a different order.
        let markers = self.first_uncommitted_marker().unwrap_or(Offset::MAX);
        let end = end.min(self.synced_end()).min(markers).get();
        if self.extent.end.fetch_max(end, Ordering::SeqCst) < end {
            self.context.waiters.notify(self.id.index);
        }
    }

    pub fn is_written(&self) -> bool {
        let log = self.lock_log();
        log.next == self.synced_end()
    }

    /// Returns the log's end offset and last epoch, if they are cached and no write is in flight.
    pub fn known_tip(&self) -> Option<LogEnd> {
        let log = self.log.lock();
        let end = self.synced_end();
        let epoch = log.last_epoch;
        let is_known = epoch.is_some() || end == Offset::ZERO;
        (is_known && log.next == end).then_some(LogEnd { end, epoch })
    }

    /// Returns the durable log's end offset and last epoch. May block.
    pub fn tip(&self, store: &dyn Store) -> Result<LogEnd, ReadError> {
        let mut log = self.log.lock();
        let end = self.synced_end();
        let history = StoredHistory::of(self, store)?;
        let is_empty = end <= history.start;
        if is_empty || log.next != end {
            // Do not cache the epoch, because a write in flight may change it.
            let epoch = (!is_empty).then(|| history.epoch_before(end)).transpose()?;
            return Ok(LogEnd { end, epoch });
        }
        let epoch = match log.last_epoch {
            Some(epoch) => epoch,
            None => history.epoch_before(end)?,
        };
        log.last_epoch = Some(epoch);
        let epoch = Some(epoch);
        Ok(LogEnd { end, epoch })
    }

    /// Truncates the log where it diverges from the leader's. `end` and `epoch` are the leader's divergence point and
    /// the epoch of its preceding record.
    pub fn truncate_diverged(
        &self,
        store: &dyn Store,
        leader_epoch: LeaderEpoch,
        end: Offset,
        epoch: LeaderEpoch,
    ) -> Result<(), StoreError> {
        let unreadable = |error: ReadError| StoreError::Damaged(error.to_string());
        let history = StoredHistory::of(self, store).map_err(unreadable)?;
        let end = truncation_offset(&history, end, epoch).map_err(unreadable)?;
        self.truncate_before(store, leader_epoch, end)
    }

    /// Truncates the log at `end`. Fails if that would drop committed records.
    ///
    /// Does nothing once `leader_epoch` has ended, because the next leader may have the records after `end`, and may
    /// rely on this replica to keep them.
    pub fn truncate_before(
        &self,
        store: &dyn Store,
        leader_epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<(), StoreError> {
        let mut log = self.log.lock();
        if log.leads || self.leader_epoch() != leader_epoch {
            return Ok(());
        }

        if end < self.end() {
            let message = format!(
                "the leader lacks committed records from {end} on, and this replica keeps them"
            );
            return Err(StoreError::Invalid(message));
        }
        self.set_end(&mut log, store, end)
    }

    /// Discards all records, and restarts the log at `start`.
    pub fn begin_at(&self, store: &dyn Store, start: Offset) -> Result<(), StoreError> {
        self.end_at(store, start)?;
        self.delete_before(store, start)?;
        if self.is_origin_log() {
            // Commit the new end now. The next write would do that too, but there may never be one.
            self.update(|machine| machine.synced(start));
        }
        // The markers that end the open transactions may lie in the offsets that this replica has skipped. Set the end
        // again now that the log is empty, which resets the transaction table.
        if self.has_transactions() {
            self.end_at(store, start)
        } else {
            Ok(())
        }
    }

    /// Deletes the records before `start`, unless they are already deleted. May block.
    pub fn delete_before(&self, store: &dyn Store, start: Offset) -> Result<(), StoreError> {
        if self.start() < start {
            let bounds = store.delete_before(self.id, start)?;
            self.shrunk(store, bounds.start);
        }
        Ok(())
    }

    /// Sets the log's end, even below committed records. Does nothing on the leader of a partition in leader mode.
    pub fn end_at(&self, store: &dyn Store, end: Offset) -> Result<(), StoreError> {
        let mut log = self.log.lock();
        if log.leads && !self.is_origin_log() {
            return Ok(());
        }
        self.set_end(&mut log, store, end)
    }

    pub(super) fn set_end(
        &self,
        log: &mut Log,
        store: &dyn Store,
        end: Offset,
    ) -> Result<(), StoreError> {
        self.apply_losses(log);
        let bounds = store.set_end(self.id, end);
        // Invalidate even after an error, because the truncation may have been partial.
        self.cache.partial.forget();
        let bounds = bounds?;

        log.next = bounds.end;
        log.last_epoch = None;
        if bounds.start == bounds.end {
            // The producer table may hold batches that only this replica had, so discard it. Producers may then
            // continue at any sequence number.
            log.producers.replace(|_| ProducerTable::lacking());
            log.ids.roll_back(Offset::ZERO);
        } else {
            log.producers.roll_back(bounds.end);
            log.ids.roll_back(bounds.end);
        }

        self.cache.tail.clear();
        self.marks.lock().cut(bounds.end);
        self.origin.skipped.truncate(bounds.end);

        let mut outcomes = self.outcomes.lock();
        outcomes.replica.truncate(bounds.end);
        let extent = &self.extent;
        let end = bounds.end.get();
        extent.start.store(bounds.start.get(), Ordering::SeqCst);
        extent.synced_end.store(end, Ordering::SeqCst);
        extent.end.fetch_min(end, Ordering::SeqCst);
        drop(outcomes);

        self.context.waiters.changes.advance();
        let followed = self.truncate_transactions(store, bounds);
        followed.map_err(|error| StoreError::Damaged(error.to_string()))
    }

    pub fn lacks_producers(&self, up_to: Offset, catches_up: bool) -> bool {
        let log = self.log.lock();
        log.producers.table().is_lacking(up_to, catches_up)
    }

    /// Installs the producer table of the leader of `epoch`, which has committed the offsets before `committed`. With `None`,
    /// keeps the local table and treats it as complete.
    ///
    /// Uncommitted batches that this log lacks are removed from the table. The next leader may assign their offsets to
    /// other batches, and a retry would then be acknowledged without being stored.
    pub fn learn_producers(
        &self,
        epoch: LeaderEpoch,
        from_leader: Option<ProducerTable>,
        committed: Offset,
    ) {
        let mut log = self.lock_log();
        if log.leads || self.leader_epoch() != epoch {
            return;
        }

        let end = committed.max(log.next);
        log.producers.replace(|own| {
            let mut table = from_leader.unwrap_or(own);
            table.roll_back(end);
            table.complete_before(committed)
        });
    }

    pub fn producers_for_follower(&self) -> (Vec<u8>, Offset) {
        let log = self.lock_log();
        (log.producers.table().encode(Offset::MAX), log.next)
    }

    /// Compares a follower's log with this one. Reads the disk only if the follower's position is not already known.
    pub fn joint(
        &self,
        store: &dyn Store,
        follower: NodeId,
        tip: LogEnd,
    ) -> Result<LogMatch, ReadError> {
        let start = self.start();
        let outcomes = self.outcomes.lock();
        if outcomes.replica.can_skip_compare(follower, tip, start) || self.has_sent(&outcomes, tip)
        {
            return Ok(LogMatch::Matches);
        }
        drop(outcomes);
        compare(&StoredHistory::of(self, store)?, tip)
    }

    /// Returns true if all in-sync replicas have deleted their records before `start`.
    pub fn is_deleted_before(&self, start: Offset) -> bool {
        !self.is_replicated() || self.query(|machine| machine.is_deleted_before(start))
    }

    pub fn lags(&self, now: Instant) -> Vec<Lag> {
        self.query(|machine| machine.lags(now, self.start()))
    }

    /// Returns each follower's last reported end offset, and the time of the report. Empty unless this node leads.
    pub fn follower_ends(&self) -> Vec<(NodeId, Offset, Instant)> {
        self.query(|machine| machine.follower_ends().collect())
    }

    /// Returns how long this node has been the leader with an unchanged ISR.
    pub fn steady_for(&self, now: Instant) -> Duration {
        self.outcomes.lock().replica.steady_for(now)
    }

    /// Returns the ISR to propose, if it should change.
    pub fn next_isr(
        &self,
        now: Instant,
        grace: Duration,
        is_receiving: impl Fn(NodeId) -> bool,
        is_fenced: impl Fn(NodeId) -> bool,
    ) -> Option<Vec<NodeId>> {
        self.update(|machine| machine.next_isr(now, grace, is_receiving, is_fenced))
    }

    pub fn set_full_replicas(&self, is_full: impl Fn(NodeId) -> bool) {
        self.update(|machine| machine.set_full_replicas(is_full));
    }

    pub fn isr_request_rejected(&self) {
        self.update(replica::Replica::isr_request_rejected);
    }

    pub fn isr_request_unanswered(&self) {
        self.update(replica::Replica::isr_request_unanswered);
    }

    pub fn silent_followers(&self, now: Instant, since: Duration) -> Vec<NodeId> {
        let silent = || self.query(|machine| machine.silent(now, since));
        self.is_replicated().then(silent).unwrap_or_default()
    }

    pub fn can_commit_with(&self, isr_size: usize) -> bool {
        self.outcomes.lock().replica.can_commit_with(isr_size)
    }

    /// Returns the actual and the required ISR size, if the ISR is too small to commit.
    pub fn isr_shortfall(&self) -> Option<(usize, usize)> {
        let shortfall = || self.outcomes.lock().replica.isr_shortfall();
        self.is_replicated().then(shortfall).flatten()
    }
}

/// The leader epoch history of the durable log, read from the store.
struct StoredHistory<'a> {
    replica: &'a Replica,
    store: &'a dyn Store,
    start: Offset,
    end: Offset,
}

impl<'a> StoredHistory<'a> {
    fn of(replica: &'a Replica, store: &'a dyn Store) -> Result<Self, ReadError> {
        let bounds = store.bounds(replica.id)?;
        let mut log = Self {
            replica,
            store,
            start: bounds.start,
            end: bounds.end,
        };
        if log.start < log.end {
            // The start offset may lie inside a batch, and batches are replicated whole.
            log.start = log.batch(log.start)?.header().base_offset;
        }
        Ok(log)
    }

    fn batch(&self, at: Offset) -> Result<Batch, ReadError> {
        let first = batch_at(self.store, self.replica.id, at)?;
        first.ok_or_else(|| ReadError::Io(format!("there is no batch at offset {at}")))
    }
}

impl EpochHistory for StoredHistory<'_> {
    type Error = ReadError;

    fn bounds(&self) -> (Offset, Offset) {
        (self.start, self.end)
    }

    fn epoch_before(&self, offset: Offset) -> Result<LeaderEpoch, ReadError> {
        let last = Offset::new(offset.get().saturating_sub(1)).unwrap_or_default();
        Ok(self.batch(last)?.header().leader_epoch)
    }

    /// Uses binary search, since epochs never decrease.
    fn end_of(&self, epoch: LeaderEpoch) -> Result<Offset, ReadError> {
        let mut low = self.start;
        let mut high = self.end;
        while low < high {
            let half = low.saturating_add(high.since(low) / 2);
            let header = self.batch(half)?.header();
            if header.leader_epoch <= epoch {
                low = header.next_offset();
            } else {
                // If `half` is among the unused offsets before a jump, the batch that was read starts after `half`.
                high = header.base_offset.clamp(low, half);
            }
        }
        Ok(low)
    }
}
