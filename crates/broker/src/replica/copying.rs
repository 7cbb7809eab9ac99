//! A copy of a partition that another node leads: takes the leader's batches as they are.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::{Instant, LeaderEpoch, NodeId, Offset};
use replica::{History, Joint, Lag, Tip, compare, cut_at};
use seglog::{ReadError, Store, StoreError};
use tokio::sync::oneshot;
use wire::Batch;

use super::producers::ProducerTable;
use super::{Log, Replica};

/// Tells whether everything that was taken together is on disk.
pub(crate) type Copied = oneshot::Receiver<bool>;

impl Replica {
    /// Takes batches of the leader of this epoch behind what is there, as many as fit on. `None` when none
    /// did: another node leads by now, or the store takes nothing.
    pub(crate) fn copy(
        self: &Arc<Self>,
        store: &dyn Store,
        epoch: LeaderEpoch,
        batches: Vec<Batch>,
    ) -> Option<Copied> {
        let mut log = self.log.lock();
        if log.leads || self.leader_epoch() != epoch {
            return None;
        }
        let attempt = self.apply_losses(&mut log);
        let mut last = None;
        for batch in batches {
            let copied = (batch.header().base_offset == log.next)
                .then(|| self.copy_one(&mut log, store, batch, attempt));
            match copied.flatten() {
                Some(copied) => last = Some(copied),
                None => break,
            }
        }
        last
    }

    /// Hands over a batch of another node. `None` if the store takes nothing.
    pub(super) fn copy_one(
        self: &Arc<Self>,
        log: &mut Log,
        store: &dyn Store,
        batch: Batch,
        attempt: u64,
    ) -> Option<Copied> {
        let header = batch.header();

        let (answer, receiver) = oneshot::channel();
        let this = Arc::clone(self);
        // Readers and other nodes may want a gossiped batch in a moment.
        let kept = self.is_origin_log().then(|| batch.clone());
        kept.iter().for_each(|it| self.origin.left_out.note(it));
        let is_visible = kept.is_some();
        let done = Box::new(move |result: Result<(), seglog::AppendError>| {
            if let Some(kept) = kept.filter(|_| result.is_ok()) {
                this.cache.fresh.push(kept);
            }
            this.copied(attempt, &header, &result);
            if is_visible {
                this.context.waiters.notify(this.id.index);
            }
            // They come in order: the last tells of all.
            let _ = answer.send(result.is_ok());
        });
        store.append(self.id, batch, done).ok()?;
        log.next = header.last_offset.saturating_add(1);
        log.last_epoch = Some(header.leader_epoch);
        log.producers.record(&header, self.end());
        Some(receiver)
    }

    /// The leader of this epoch says that everything up to here is committed. To be told only if the log fits the
    /// leader's: what a deposed leader took alone is not among that.
    pub(crate) fn heard_committed(&self, epoch: LeaderEpoch, committed: Offset) {
        let mut outcomes = self.outcomes.lock();
        if self.leader_epoch() != epoch {
            return;
        }
        let before = self.end();
        outcomes.replica.heard_committed(committed);
        let due = self.commit(&mut outcomes);
        drop(outcomes);
        due.tell();
        if self.end() > before {
            // Some read from this copy.
            self.context.waiters.notify(self.id.index);
        }
    }

    /// Whether everything that was taken is on the disk, or lost.
    pub(crate) fn is_written(&self) -> bool {
        let mut log = self.log.lock();
        self.apply_losses(&mut log);
        log.next == self.synced_end()
    }

    /// How the log ends on this disk, if that is known without reading it and nothing is on its way there.
    pub(crate) fn known_tip(&self) -> Option<Tip> {
        let log = self.log.lock();
        let end = self.synced_end();
        let epoch = log.last_epoch;
        let is_known = epoch.is_some() || end == Offset::ZERO;
        (is_known && log.next == end).then_some(Tip { end, epoch })
    }

    /// How the log ends on this disk. May read it.
    pub(crate) fn tip(&self, store: &dyn Store) -> Result<Tip, ReadError> {
        let mut log = self.log.lock();
        let end = self.synced_end();
        let history = Stored::of(self, store)?;
        let is_empty = end <= history.start;
        if is_empty || log.next != end {
            // What is on its way belongs to the end as soon as it is there.
            let epoch = (!is_empty).then(|| history.epoch_before(end)).transpose()?;
            return Ok(Tip { end, epoch });
        }
        let epoch = match log.last_epoch {
            Some(epoch) => epoch,
            None => history.epoch_before(end)?,
        };
        log.last_epoch = Some(epoch);
        let epoch = Some(epoch);
        Ok(Tip { end, epoch })
    }

    /// Lets the copy end where it can fit the leader's log, which parts from it at `end`, behind a record of
    /// this epoch.
    pub(crate) fn cut(
        &self,
        store: &dyn Store,
        end: Offset,
        epoch: LeaderEpoch,
    ) -> Result<(), StoreError> {
        let unreadable = |error: ReadError| StoreError::Damaged(error.to_string());
        let history = Stored::of(self, store).map_err(unreadable)?;
        let end = cut_at(&history, end, epoch).map_err(unreadable)?;
        self.cut_before(store, end)
    }

    /// Lets the copy end at `end`, unless it is known that more is committed.
    pub(crate) fn cut_before(&self, store: &dyn Store, end: Offset) -> Result<(), StoreError> {
        if end < self.end() {
            let message = format!(
                "the leader lacks committed records from {end} on, and this copy keeps them"
            );
            return Err(StoreError::Invalid(message));
        }
        self.end_at(store, end)
    }

    /// Lets the copy begin again where the leader's log does, without any record.
    pub(crate) fn begin_at(&self, store: &dyn Store, start: Offset) -> Result<(), StoreError> {
        self.end_at(store, start)?;
        if self.start() < start {
            let bounds = store.delete_before(self.id, start)?;
            self.shrunk(store, bounds.start);
        }
        Ok(())
    }

    /// Takes back what an origin log has from `end` on, which stands elsewhere by now.
    pub(crate) fn take_back(&self, store: &dyn Store, end: Offset) -> Result<(), StoreError> {
        self.end_at(store, end)?;
        self.origin.left_out.cut(end);
        Ok(())
    }

    fn end_at(&self, store: &dyn Store, end: Offset) -> Result<(), StoreError> {
        let mut log = self.log.lock();
        if log.leads && !self.is_origin_log() {
            return Ok(());
        }
        self.apply_losses(&mut log);
        let bounds = store.set_end(self.id, end);
        // Also after an error, which does not say how far it came.
        self.cache.unfinished.forget();
        let bounds = bounds?;
        log.next = bounds.end;
        log.last_epoch = None;
        if bounds.start == bounds.end {
            // What this copy remembers may be what it took alone. Who wrote here may go on with any number.
            log.producers = ProducerTable::lacking();
        } else {
            log.producers.roll_back(bounds.end);
        }
        self.cache.fresh.clear();
        self.marks.lock().cut(bounds.end);
        let mut outcomes = self.outcomes.lock();
        outcomes.replica.cut(bounds.end);
        self.extent
            .start
            .store(bounds.start.get(), Ordering::SeqCst);
        self.extent
            .synced_end
            .store(bounds.end.get(), Ordering::SeqCst);
        self.extent
            .end
            .fetch_min(bounds.end.get(), Ordering::SeqCst);
        Ok(())
    }

    /// Whether the leader has to be asked what producers wrote, before batches up to here are copied.
    pub(crate) fn lacks_producers(&self, up_to: Offset, catches_up: bool) -> bool {
        self.log.lock().producers.is_lacking(up_to, catches_up)
    }

    /// Records what the leader has told of producers, or could not tell, for batches up to here.
    pub(crate) fn learn_producers(&self, told: Option<ProducerTable>, up_to: Offset) {
        let mut log = self.log.lock();
        if !log.leads {
            log.producers = told.unwrap_or_else(|| std::mem::take(&mut log.producers).told(up_to));
        }
    }

    // -- the leader's side ------------------------------------------------------------

    /// What producers have written, as [`ProducerTable::encode`] gives it, and up to where.
    pub(crate) fn told_producers(&self) -> (Vec<u8>, Offset) {
        let mut log = self.log.lock();
        self.apply_losses(&mut log);
        (log.producers.encode(Offset::MAX), log.next)
    }

    /// How a follower's log goes with this one. Reads only for one that is not known.
    pub(crate) fn joint(
        &self,
        store: &dyn Store,
        follower: NodeId,
        tip: Tip,
    ) -> Result<Joint, ReadError> {
        if self.knows(follower, tip) {
            return Ok(Joint::Fits);
        }
        compare(&Stored::of(self, store)?, tip)
    }

    /// Whether a follower whose log ends like this can go on without a look at this one.
    pub(crate) fn knows(&self, follower: NodeId, tip: Tip) -> bool {
        let start = self.start();
        self.outcomes.lock().replica.knows(follower, tip, start)
    }

    /// Whether no copy in sync keeps anything before this offset.
    pub(crate) fn is_deleted_before(&self, start: Offset) -> bool {
        !self.is_copied() || self.outcomes.lock().replica.is_deleted_before(start)
    }

    /// How far the followers are behind.
    pub(crate) fn lags(&self, now: Instant) -> Vec<Lag> {
        let start = self.start();
        self.outcomes.lock().replica.lags(now, start)
    }

    /// How long this node has led with the same ISR.
    pub(crate) fn steady_for(&self, now: Instant) -> Duration {
        self.outcomes.lock().replica.steady_for(now)
    }

    /// Another ISR to ask the cluster for, if there should be one.
    pub(crate) fn next_isr(
        &self,
        now: Instant,
        is_fenced: impl Fn(NodeId) -> bool,
    ) -> Option<Vec<NodeId>> {
        self.update(|machine| machine.next_isr(now, is_fenced))
    }

    /// See [`replica::Replica::isr_request_rejected`].
    pub(crate) fn isr_request_rejected(&self) {
        self.update(replica::Replica::isr_request_rejected);
    }

    /// See [`replica::Replica::isr_request_unanswered`].
    pub(crate) fn isr_request_unanswered(&self) {
        self.update(replica::Replica::isr_request_unanswered);
    }

    /// Followers in sync that were not heard for so long.
    pub(crate) fn silent_followers(&self, now: Instant, since: Duration) -> Vec<NodeId> {
        if self.is_copied() {
            self.outcomes.lock().replica.silent(now, since)
        } else {
            Vec::new()
        }
    }

    /// How many copies are in sync and how many must be, if there are too few to commit anything.
    pub(crate) fn lacks_copies(&self) -> Option<(usize, usize)> {
        if self.is_copied() {
            self.outcomes.lock().replica.lacks_copies()
        } else {
            None
        }
    }
}

/// A log in the store, as far as epochs tell. Only what is on disk is in it.
struct Stored<'a> {
    replica: &'a Replica,
    store: &'a dyn Store,
    start: Offset,
    end: Offset,
}

impl<'a> Stored<'a> {
    fn of(replica: &'a Replica, store: &'a dyn Store) -> Result<Self, ReadError> {
        let bounds = store.bounds(replica.id)?;
        let mut log = Self {
            replica,
            store,
            start: bounds.start,
            end: bounds.end,
        };
        if log.start < log.end {
            // Deleted records may be in the same batch, which is copied whole.
            log.start = log.batch(log.start)?.header().base_offset;
        }
        Ok(log)
    }

    /// The batch that holds this offset.
    fn batch(&self, at: Offset) -> Result<Batch, ReadError> {
        let batches = self.store.read(self.replica.id, at, 1)?;
        let first = batches.into_iter().next();
        first.ok_or_else(|| ReadError::Io(format!("there is no batch at offset {at}")))
    }
}

impl History for Stored<'_> {
    type Error = ReadError;

    fn bounds(&self) -> (Offset, Offset) {
        (self.start, self.end)
    }

    fn epoch_before(&self, offset: Offset) -> Result<LeaderEpoch, ReadError> {
        let last = Offset::new(offset.get().saturating_sub(1)).unwrap_or_default();
        Ok(self.batch(last)?.header().leader_epoch)
    }

    /// Epochs never go down, so halving finds it with a few reads.
    fn end_of(&self, epoch: LeaderEpoch) -> Result<Offset, ReadError> {
        let (mut low, mut high) = (self.start, self.end);
        while low < high {
            let half = low.saturating_add(high.since(low) / 2);
            let header = self.batch(half)?.header();
            if header.leader_epoch <= epoch {
                low = header.last_offset.saturating_add(1);
            } else {
                high = header.base_offset.max(low);
            }
        }
        Ok(low)
    }
}
