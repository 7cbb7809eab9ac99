//! Tracks appended batches until they are committed or lost, and sends their receipts.
//!
//! The store reports completed local writes in order, on its own thread. Followers report their writes through fetches.
//! A failed write is only recorded here; the next caller that takes the `log` lock rolls it back.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker_api::error::{Outage, PublishError};
use broker_api::{Acks, NodeSet, Receipt};
use model::{Instant, LeaderEpoch, NodeId, Offset, Timestamp};
use parking_lot::MutexGuard;
use seglog::AppendError;
use sorted::SortedMap;
use tokio::sync::oneshot;
use wire::{Batch, BatchHeader};

use super::idle::IdleState;
use super::unsynced::UnsyncedBatches;
use super::{Log, Replica};

/// The error cause reported for batches that were still uncommitted when leadership moved.
pub(super) const MOVED: &Outage = &Outage::LeaderChanged;

pub type AppendOutcome = Result<Receipt, PublishError>;

#[derive(Debug)]
pub(super) struct AppendOutcomes {
    pub(super) replica: replica::Replica,
    pub(super) idle: IdleState,
    /// `None` until the first unsynced batch is offered to followers, which keeps unused replicas small.
    pub(super) unsynced: Option<Box<UnsyncedBatches>>,
    /// The first failed write that is not rolled back yet: the value of `Log::attempt` when it began, and its offset.
    lost_from: Option<(u64, Offset)>,
    /// Retries of batches whose local write is still in flight, keyed by the `Log::attempt` and offset of the original
    /// batch. Each retry gets the same outcome as its original.
    retries: SortedMap<(u64, Offset), Vec<oneshot::Sender<AppendOutcome>>>,
    /// Locally durable batches that are not committed yet, in offset order.
    waiting: VecDeque<PendingBatch>,
    /// True once no follower will fetch from this replica again.
    is_abandoned: bool,
}

/// The stored batch that a retry repeats.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OriginalBatch {
    pub(crate) offset: Offset,
    pub(crate) timestamp: Timestamp,
}

#[derive(Debug)]
struct PendingBatch {
    /// One past its last record.
    end: Offset,
    receipt: Receipt,
    /// `None` if the batch was already acknowledged.
    reply: Option<oneshot::Sender<AppendOutcome>>,
    retries: Vec<oneshot::Sender<AppendOutcome>>,
}

/// Outcomes to send once all locks are released.
#[must_use]
pub(super) struct DueOutcomes(Vec<(PendingBatch, Result<NodeSet, PublishError>)>);

impl DueOutcomes {
    pub(super) fn send(self) {
        for (waiting, outcome) in self.0 {
            let receipt = |duplicate| {
                let nodes = outcome.clone()?;
                Ok(Receipt {
                    duplicate,
                    copies: nodes.copies(),
                    nodes,
                    ..waiting.receipt
                })
            };
            if let Some(reply) = waiting.reply {
                let _ = reply.send(receipt(false));
            }
            for retry in waiting.retries {
                let _ = retry.send(receipt(true));
            }
        }
    }
}

impl Replica {
    /// Handles the completion of a leader's local write. Runs on the store's thread, in offset order.
    pub(super) fn finish(
        self: &Arc<Self>,
        attempt: u64,
        batch: Batch,
        acks: Acks,
        result: Result<(), AppendError>,
        reply: oneshot::Sender<AppendOutcome>,
    ) {
        let header = batch.header();
        match result {
            Ok(()) => self.on_disk(attempt, batch, acks, reply),
            Err(error) => {
                let base = header.base_offset;
                tracing::debug!(partition = %self.id, %base, %error, "append refused");
                self.context.counts.publishes_failed.add(1);
                let mut outcomes = self.outcomes.lock();
                let error = if self.lose_unsynced(&mut outcomes, base) {
                    PublishError::OutcomeUnknown(Outage::WriteFailedOnLeader)
                } else {
                    PublishError::from_append(error, self.id)
                };
                let retries = outcomes.lose(attempt, base);
                drop(outcomes);
                self.context.waiters.changes.advance();
                for reply in retries.into_iter().chain([reply]) {
                    let _ = reply.send(Err(error.clone()));
                }
            }
        }
    }

    fn on_disk(
        &self,
        attempt: u64,
        batch: Batch,
        acks: Acks,
        reply: oneshot::Sender<AppendOutcome>,
    ) {
        let header = batch.header();
        let size = batch.bytes().len() as u64;
        if !header.is_control {
            let records = u64::from(header.record_count);
            self.context
                .counts
                .add_published(&self.context.topic_counts, records, size);
        }

        // Cache the batch before it becomes visible, so that the cache never ends before the log.
        if !self.context.waiters.is_empty() || self.is_replicated() {
            self.cache.tail.push(batch);
        } else {
            self.cache.tail.clear();
        }

        let mut outcomes = self.outcomes.lock();
        let retries = outcomes.take_retries(attempt, header.base_offset);
        let receipt = Receipt {
            leader_epoch: header.leader_epoch,
            ..self.receipt(header.base_offset, header.max_timestamp)
        };
        let (early, reply) = match acks {
            Acks::None | Acks::Leader => (Some((reply, receipt.clone())), None),
            _ => (None, Some(reply)),
        };

        debug_assert!(
            outcomes
                .waiting
                .back()
                .is_none_or(|it| it.end <= header.base_offset),
            "two batches await receipts for one offset"
        );
        outcomes.waiting.push_back(PendingBatch {
            end: header.next_offset(),
            receipt,
            reply,
            retries,
        });

        let due = self.synced(&mut outcomes, &header, size);
        // If leadership moved during the write, the new leader may have other records at these offsets.
        let can_commit = outcomes.replica.leads() && !outcomes.is_abandoned;
        let moved = (!can_commit).then(|| Self::give_up(&mut outcomes, MOVED));
        drop(outcomes);

        // Acknowledge only now, so that a publisher that has its receipt can read the batch.
        if let Some((reply, receipt)) = early {
            let _ = reply.send(Ok(receipt));
        }
        due.send();
        if let Some(moved) = moved {
            moved.send();
        }
        self.context.waiters.notify(self.id.index);
    }

    /// Handles the completion of a write of a replicated batch.
    pub(super) fn copied(
        &self,
        attempt: u64,
        header: &BatchHeader,
        result: &Result<(), AppendError>,
    ) {
        match result {
            Ok(()) => {
                let due = self.synced(&mut self.outcomes.lock(), header, header.size as u64);
                due.send();
            }
            Err(error) => {
                tracing::debug!(partition = %self.id, %error, "could not write a replicated batch");
                drop(self.outcomes.lock().lose(attempt, header.base_offset));
                self.context.waiters.changes.advance();
            }
        }
    }

    fn synced(
        &self,
        outcomes: &mut AppendOutcomes,
        header: &BatchHeader,
        size: u64,
    ) -> DueOutcomes {
        self.snapshot
            .unsaved_bytes
            .fetch_add(size, Ordering::Relaxed);
        self.extent.bytes.fetch_add(size, Ordering::Relaxed);
        let end = header.next_offset();
        debug_assert!(end >= self.synced_end(), "writes completed out of order");
        self.extent.synced_end.store(end.get(), Ordering::SeqCst);
        self.wake(outcomes, None);
        outcomes.replica.synced(end);
        if let Some(unsynced) = &mut outcomes.unsynced {
            unsynced.synced(end);
        }
        if let Some(grown) = &self.context.grown {
            grown.note(self.id);
        } else if self.is_replicated() {
            self.context.written.notify_waiters();
        }
        self.commit(outcomes)
    }

    /// Publishes the new high watermark, and returns the outcomes of the batches that it commits.
    pub(super) fn commit(&self, outcomes: &mut AppendOutcomes) -> DueOutcomes {
        let committed = outcomes.replica.committed();
        debug_assert!(
            committed <= self.synced_end(),
            "a committed record is not on disk"
        );
        self.extent.end.fetch_max(committed.get(), Ordering::SeqCst);
        let serves = outcomes.replica.serves() && !self.role.resigns.load(Ordering::Acquire);
        self.role.serves.store(serves, Ordering::Release);
        self.context.waiters.changes.advance();
        let done = outcomes.waiting.partition_point(|it| it.end <= committed);
        let mut due = Vec::with_capacity(done);
        for waiting in outcomes.waiting.drain(..done) {
            let nodes = outcomes.replica.synced_replicas(waiting.end).collect();
            due.push((waiting, Ok(nodes)));
        }
        DueOutcomes(due)
    }

    /// Returns the number of disks that are known to have all committed records.
    pub fn committed_copies(&self) -> u16 {
        let outcomes = self.outcomes.lock();
        let nodes: NodeSet = outcomes.replica.synced_replicas(self.end()).collect();
        nodes.copies()
    }

    /// Returns the offset after the last acknowledged record. It exceeds the high watermark if a publisher did not wait
    /// for the followers.
    pub fn acknowledged_end(&self) -> Offset {
        let outcomes = self.outcomes.lock();
        let last = outcomes.waiting.iter().rfind(|it| it.reply.is_none());
        last.map_or_else(|| self.end(), |it| it.end)
    }

    pub fn has_waiting(&self) -> bool {
        !self.outcomes.lock().waiting.is_empty()
    }

    /// Fails all batches that wait for followers, now or after their local write. For a shutdown or a deleted topic.
    pub fn abandon(&self) {
        let mut outcomes = self.outcomes.lock();
        outcomes.is_abandoned = true;
        let given_up = Self::give_up(&mut outcomes, &Outage::Stopping);
        drop(outcomes);
        given_up.send();
    }

    /// Fails all uncommitted batches with an unknown outcome, because another replica may have them.
    pub(super) fn give_up(outcomes: &mut AppendOutcomes, why: &Outage) -> DueOutcomes {
        let unknown = || Err(PublishError::OutcomeUnknown(why.clone()));
        let waiting = std::mem::take(&mut outcomes.waiting).into_iter();
        DueOutcomes(waiting.map(|waiting| (waiting, unknown())).collect())
    }

    /// Records a follower's report of the offsets that it has on disk. Ignores a report for another leader epoch.
    pub fn follower_synced(
        &self,
        node: NodeId,
        epoch: LeaderEpoch,
        held: Range<Offset>,
        now: Instant,
    ) {
        self.update_outcomes(|outcomes| {
            if self.leader_epoch() == epoch {
                self.wake(outcomes, Some(node));
                outcomes.replica.follower_synced(node, held.end, now);
                outcomes.replica.set_follower_start(node, held.start);
            }
        });
    }

    /// Queries the state machine, after passing it the heartbeats of sleeping followers.
    pub(super) fn query<T>(&self, read: impl FnOnce(&replica::Replica) -> T) -> T {
        let mut outcomes = self.outcomes.lock();
        outcomes.count_heartbeats();
        read(&outcomes.replica)
    }

    /// Applies a change to the state machine, then acknowledges and exposes any newly committed records.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut replica::Replica) -> T) -> T {
        self.update_outcomes(|outcomes| {
            outcomes.count_heartbeats();
            change(&mut outcomes.replica)
        })
    }

    pub(super) fn update_outcomes<T>(&self, change: impl FnOnce(&mut AppendOutcomes) -> T) -> T {
        let mut outcomes = self.outcomes.lock();
        let before = self.end();
        let result = change(&mut outcomes);
        let due = self.commit(&mut outcomes);
        drop(outcomes);
        due.send();
        if self.end() > before {
            self.context.waiters.notify(self.id.index);
        }
        result
    }

    /// Attaches a retry to the outcome of its original batch. Returns `None` if the original's write just failed.
    pub(super) fn follow(
        &self,
        log: &Log,
        original: OriginalBatch,
    ) -> Option<oneshot::Receiver<AppendOutcome>> {
        let (reply, receiver) = oneshot::channel();
        let mut guard = self.outcomes.lock();
        let outcomes = &mut *guard;
        let base = original.offset;
        let at = outcomes.waiting.partition_point(|it| it.end <= base);
        let waiting = outcomes.waiting.get_mut(at);

        if base < self.end() {
            let end = base.saturating_add(1);
            let nodes: NodeSet = outcomes.replica.synced_replicas(end).collect();
            let receipt = Receipt {
                duplicate: true,
                copies: nodes.copies(),
                nodes,
                ..self.receipt(base, original.timestamp)
            };
            let _ = reply.send(Ok(receipt));
        } else if let Some(waiting) = waiting.filter(|it| it.receipt.offset == base) {
            waiting.retries.push(reply);
        } else if outcomes.has_lost(log.attempt) {
            return None;
        } else {
            let retries = outcomes.retries.entry((log.attempt, base));
            retries.or_default().push(reply);
        }

        Some(receiver)
    }

    /// Locks the log state, and first rolls back any failed writes.
    pub(super) fn lock_log(&self) -> MutexGuard<'_, Log> {
        let mut log = self.log.lock();
        self.apply_losses(&mut log);
        log
    }

    /// Rolls back failed writes in the log state. Returns `Log::attempt`, the number of rollbacks so far.
    pub(super) fn apply_losses(&self, log: &mut Log) -> u64 {
        let lost = self.outcomes.lock().lost_from.take();
        if let Some((attempt, from)) = lost
            && attempt == log.attempt
        {
            debug_assert!(from >= self.synced_end(), "a durable batch cannot be lost");
            // If the failed write was the marker of an offset jump, the log ends where it did before that jump.
            let epoch_start = log.epoch_start.filter(|(first, _)| *first == from);
            let end = epoch_start.map_or(from, |(_, previous_end)| previous_end);
            log.next = log.next.min(end);
            log.producers.roll_back(from);
            log.ids.roll_back(from);
            self.roll_back_transactions(from);
            log.attempt += 1;
        }
        log.attempt
    }

    /// Returns the receipt of a new batch that is only on the local disk.
    pub(super) fn receipt(&self, offset: Offset, timestamp: Timestamp) -> Receipt {
        Receipt {
            mode: self.context.mode,
            partition: self.id.index,
            offset,
            leader_epoch: self.leader_epoch(),
            copies: 1,
            nodes: NodeSet::of(self.context.me),
            timestamp,
            duplicate: false,
        }
    }
}

impl AppendOutcomes {
    pub(super) fn new(replica: replica::Replica) -> Self {
        Self {
            replica,
            idle: IdleState::default(),
            unsynced: None,
            lost_from: None,
            is_abandoned: false,
            retries: SortedMap::new(),
            waiting: VecDeque::new(),
        }
    }

    pub(super) fn has_lost(&self, attempt: u64) -> bool {
        self.lost_from.is_some_and(|lost| lost.0 == attempt)
    }

    /// Records a failed write, and returns the retries that waited for it.
    fn lose(&mut self, attempt: u64, base: Offset) -> Vec<oneshot::Sender<AppendOutcome>> {
        // Failures of one attempt arrive in order, so the first one has the lowest offset.
        if self.lost_from.is_none_or(|lost| lost.0 < attempt) {
            self.lost_from = Some((attempt, base));
        }
        self.take_retries(attempt, base)
    }

    fn take_retries(&mut self, attempt: u64, base: Offset) -> Vec<oneshot::Sender<AppendOutcome>> {
        self.retries.remove(&(attempt, base)).unwrap_or_default()
    }
}
