//! Lets followers fetch a batch while the leader still syncs it, so that a commit waits for one sync instead of two.
//!
//! A follower may then have a batch that the leader loses, in a crash or on a full disk. Logs are compared by offset and
//! epoch, so the leader must not give those offsets to other records in the same epoch. Such an epoch is *spent*: the
//! replica accepts no appends until the catalog has begun a new one. After a restart, every earlier epoch is spent.
//!
//! Internal topics do not offer unsynced batches, so that they can accept writes without waiting for the catalog.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use catalog::PartitionState;
use model::{LeaderEpoch, Offset};
use parking_lot::Mutex;
use replica::LogEnd;
use tokio::sync::Notify;
use tokio::time::timeout;
use wire::Batch;

use super::Replica;
use super::outcome::AppendOutcomes;
use crate::revision::RevisionCounter;

/// The first usable epoch of a replica that existed before the node restarted, which makes every epoch count as spent.
/// It is replaced by the real value once the catalog is known to be current.
const UNKNOWN: u32 = u32::MAX;
const EPOCH_TIMEOUT: Duration = Duration::from_secs(3);

/// The batches that the leader has passed to its store, and that are not durable yet.
#[derive(Debug, Default)]
pub(super) struct UnsyncedBatches {
    batches: VecDeque<Batch>,
    /// The offset after the last unsynced batch that was sent to a follower.
    sent_end: Offset,
}

/// The replicas of a node that may need a new leader epoch, because they may have lost a batch that a follower has.
#[derive(Debug, Default)]
pub struct EpochBumpQueue {
    replicas: Mutex<Vec<Weak<Replica>>>,
    pub added: Notify,
    /// True while attempts to begin new leader epochs in the catalog are failing. Publishers then do not wait for a new
    /// epoch.
    pub is_stalled: AtomicBool,
    /// Counts the attempts to begin new epochs.
    pub attempts: RevisionCounter,
}

impl EpochBumpQueue {
    pub fn take(&self) -> Vec<Weak<Replica>> {
        std::mem::take(&mut self.replicas.lock())
    }
}

impl Replica {
    /// Returns the offset after the last record that followers can fetch.
    pub fn offered_end(&self) -> Offset {
        let unsynced = Offset::new(self.extent.unsynced_end.load(Ordering::SeqCst));
        unsynced.unwrap_or_default().max(self.synced_end())
    }

    /// Appends unsynced batches to the `batches` for a follower, which end at `next`. Stays within `bytes_max`, except
    /// that the first batch may exceed it.
    pub fn add_unsynced(&self, batches: &mut Vec<Batch>, mut next: Offset, bytes_max: usize) {
        let mut bytes = super::bytes_of(batches);
        let mut outcomes = self.outcomes.lock();
        let Some(unsynced) = &mut outcomes.unsynced else {
            return;
        };
        let first = unsynced
            .batches
            .partition_point(|it| it.header().base_offset < next);
        for batch in unsynced.batches.range(first..) {
            bytes += batch.bytes().len();
            if batch.header().base_offset != next || bytes > bytes_max && !batches.is_empty() {
                break;
            }
            next = batch.next_offset();
            unsynced.sent_end = unsynced.sent_end.max(next);
            batches.push(batch.clone());
        }
    }

    /// Returns true if this replica must not append in `epoch`, because it may have lost a batch of that epoch which a
    /// follower has.
    pub fn is_spent(&self, epoch: LeaderEpoch) -> bool {
        epoch.0 < self.role.first_usable_epoch.load(Ordering::SeqCst)
    }

    /// Waits briefly while the catalog begins a new leader epoch in place of a spent one.
    pub async fn until_epoch_is_usable(&self) {
        let spent = &self.context.spent_epochs;
        let is_over =
            || !self.is_spent(self.leader_epoch()) || spent.is_stalled.load(Ordering::Relaxed);
        if !is_over() {
            let usable = self
                .context
                .waiters
                .changes
                .until_with(&spent.attempts, is_over);
            let _ = Box::pin(timeout(EPOCH_TIMEOUT, usable)).await;
        }
    }

    /// Marks a replica as having existed before this node restarted. If it may offer unsynced batches, all its epochs
    /// count as spent until `bound_inherited_epochs` is called.
    pub fn inherit(self: &Arc<Self>) {
        if self.may_offer_unsynced() {
            self.spend_before(UNKNOWN);
        }
    }

    /// Sets the first usable epoch to one in which this node cannot have lost a batch before its restart. `current`
    /// must come from a catalog that has registered the restart.
    pub fn bound_inherited_epochs(&self, current: &PartitionState) {
        let never_had_followers = current.replicas.len() == 1 && current.epoch == 0;
        let first = if never_had_followers {
            0
        } else {
            current.leader_epoch.0.saturating_add(1)
        };
        let usable = &self.role.first_usable_epoch;
        let order = Ordering::SeqCst;
        let _known = usable.compare_exchange(UNKNOWN, first, order, order);
        self.context.waiters.changes.advance();
    }

    /// Makes an accepted batch available to followers before it is synced. Does nothing if its write has finished or failed.
    /// The caller must hold the `log` lock.
    pub(super) fn offer(&self, attempt: u64, batch: Batch) {
        let header = batch.header();
        let mut outcomes = self.outcomes.lock();
        if outcomes.has_lost(attempt) || header.last_offset < self.synced_end() {
            return;
        }
        self.wake(&mut outcomes, None);
        let unsynced = outcomes.unsynced.get_or_insert_default();
        unsynced.sent_end = unsynced.sent_end.min(header.base_offset);
        unsynced.batches.push_back(batch);
        let end = header.next_offset().get();
        self.extent.unsynced_end.store(end, Ordering::SeqCst);
        drop(outcomes);
        self.context.written.notify_waiters();
    }

    pub(super) fn offers_unsynced(&self) -> bool {
        self.may_offer_unsynced() && self.role.is_replicated.load(Ordering::Relaxed)
    }

    pub(super) fn withdraw_unsynced(&self, outcomes: &mut AppendOutcomes) {
        if let Some(unsynced) = &mut outcomes.unsynced {
            unsynced.batches = VecDeque::new();
        }
        self.extent.unsynced_end.store(0, Ordering::SeqCst);
    }

    /// Handles the failed write of the batch at `base`. Returns true if a follower may have it.
    pub(super) fn lose_unsynced(
        self: &Arc<Self>,
        outcomes: &mut AppendOutcomes,
        base: Offset,
    ) -> bool {
        self.withdraw_unsynced(outcomes);
        let was_sent = base < outcomes.sent_end();
        if was_sent && !self.is_spent(self.leader_epoch()) {
            self.spend_before(self.leader_epoch().0.saturating_add(1));
        }
        was_sent
    }

    /// Returns true if a follower's log ends with a batch that this leader has sent it, even if the batch is not
    /// durable here yet. The follower must not truncate that batch, because it may already have acknowledged it.
    pub(super) fn has_sent(&self, outcomes: &AppendOutcomes, tip: LogEnd) -> bool {
        tip.epoch == Some(self.leader_epoch())
            && self.start() < tip.end
            && tip.end <= outcomes.sent_end()
    }

    const fn may_offer_unsynced(&self) -> bool {
        !self.is_origin_log() && !self.is_internal()
    }

    fn spend_before(self: &Arc<Self>, first_usable: u32) {
        let usable = &self.role.first_usable_epoch;
        usable.fetch_max(first_usable, Ordering::SeqCst);
        let spent = &self.context.spent_epochs;
        spent.replicas.lock().push(Arc::downgrade(self));
        spent.added.notify_one();
    }
}

impl AppendOutcomes {
    fn sent_end(&self) -> Offset {
        (self.unsynced.as_ref()).map_or(Offset::ZERO, |it| it.sent_end)
    }
}

impl UnsyncedBatches {
    /// Drops the batches that are durable up to `end`.
    pub(super) fn synced(&mut self, end: Offset) {
        let is_durable = |it: &mut Batch| it.header().last_offset < end;
        while self.batches.pop_front_if(is_durable).is_some() {}
        if self.batches.is_empty() {
            // An idle partition must not keep the capacity of its largest burst.
            self.batches.shrink_to(4);
        }
    }
}
