//! What becomes of batches: lost, on this disk, or committed, which is on those of all copies in sync.
//!
//! The store tells of this disk on its own thread, in order, and the followers of theirs. A loss is only
//! noted here; the next holder of `log` applies it.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use model::{Instant, NodeId, Offset, Timestamp};
use seglog::AppendError;
use tokio::sync::oneshot;
use wire::{Batch, BatchHeader};

use super::producers::Remembered;
use super::{Log, Replica};
use crate::api::{Acks, Receipt};
use crate::error::{Outage, PublishError};

/// Why the outcome of a batch is not known.
pub(super) const MOVED: &Outage = &Outage::LeaderChanged;

/// The outcome of a batch that the partition took.
pub(crate) type Appended = Result<Receipt, PublishError>;

/// What became of batches.
#[derive(Debug)]
pub(super) struct Outcomes {
    pub(super) replica: replica::Replica,
    /// Attempt and offset from which on everything was lost.
    lost_from: Option<(u64, Offset)>,
    /// Retries of batches whose outcome on this disk is open: they get the same answer.
    retries: Vec<Retry>,
    /// Batches on this disk that are not committed yet, in their order.
    waiting: VecDeque<Waiting>,
}

#[derive(Debug)]
struct Retry {
    attempt: u64,
    base: Offset,
    answer: oneshot::Sender<Appended>,
}

/// A batch that the other copies do not have yet.
#[derive(Debug)]
struct Waiting {
    /// One past its last record.
    end: Offset,
    receipt: Receipt,
    /// None if that was given already.
    answer: Option<oneshot::Sender<Appended>>,
    retries: Vec<oneshot::Sender<Appended>>,
}

/// Answers that are due. They are given once no lock is held.
#[must_use]
pub(super) struct Due(Vec<(Waiting, Result<u16, PublishError>)>);

impl Due {
    pub(super) fn tell(self) {
        for (waiting, outcome) in self.0 {
            let receipt = |duplicate| {
                let copies = outcome.clone()?;
                Ok(Receipt {
                    duplicate,
                    copies,
                    ..waiting.receipt
                })
            };
            if let Some(answer) = waiting.answer {
                // The publisher may have gone away; the batch stays where it is.
                let _ = answer.send(receipt(false));
            }
            for retry in waiting.retries {
                let _ = retry.send(receipt(true));
            }
        }
    }
}

impl Replica {
    /// Runs on the store's thread, in order, when a batch that this node took is on its disk, or lost.
    pub(super) fn finish(
        &self,
        attempt: u64,
        (batch, acks): (Batch, Acks),
        result: Result<(), AppendError>,
        answer: oneshot::Sender<Appended>,
    ) {
        let header = batch.header();
        match result {
            Ok(()) => self.on_disk(attempt, batch, acks, answer),
            Err(error) => {
                let base = header.base_offset;
                tracing::debug!(partition = %self.id, %base, %error, "append refused");
                self.context.counts.publishes_failed.add(1);
                let retries = self.lost(attempt, base);
                let error = PublishError::from_append(error, self.id);
                for answer in retries.into_iter().chain([answer]) {
                    let _ = answer.send(Err(error.clone()));
                }
            }
        }
    }

    fn on_disk(&self, attempt: u64, batch: Batch, acks: Acks, answer: oneshot::Sender<Appended>) {
        let header = batch.header();
        let size = batch.bytes().len() as u64;
        if !header.is_control {
            let records = u64::from(header.record_count);
            self.context.counts.published.add(records, size);
        }
        // Kept before it can be seen, so that the run of kept batches never ends before the log.
        if !self.context.waiters.is_empty() || self.is_copied() {
            self.cache.fresh.push(batch);
        } else {
            self.cache.fresh.clear();
        }
        let mut outcomes = self.outcomes.lock();
        let retries = outcomes.take_retries(attempt, header.base_offset);
        let receipt = Receipt {
            leader_epoch: header.leader_epoch,
            ..self.receipt(header.base_offset, header.max_timestamp)
        };
        let answer = match acks {
            Acks::None | Acks::Leader => {
                // The publisher may have gone away.
                let _ = answer.send(Ok(receipt));
                None
            }
            _ => Some(answer),
        };
        outcomes.waiting.push_back(Waiting {
            end: next_of(&header),
            receipt,
            answer,
            retries,
        });
        let due = self.synced(&mut outcomes, &header, size);
        // It was on its way to the disk when another node began to lead, whose records may stand in its place.
        let moved = (!outcomes.replica.leads()).then(|| Self::give_up(&mut outcomes, MOVED));
        drop(outcomes);
        due.tell();
        if let Some(moved) = moved {
            moved.tell();
        }
        self.context.waiters.notify(self.id.index);
    }

    /// The same for a batch that the leader has sent.
    pub(super) fn copied(
        &self,
        attempt: u64,
        header: &BatchHeader,
        result: &Result<(), AppendError>,
    ) {
        match result {
            Ok(()) => {
                let due = self.synced(&mut self.outcomes.lock(), header, header.size as u64);
                due.tell();
            }
            Err(error) => {
                tracing::debug!(partition = %self.id, %error, "a copy was refused");
                drop(self.lost(attempt, header.base_offset));
            }
        }
    }

    fn synced(&self, outcomes: &mut Outcomes, header: &BatchHeader, size: u64) -> Due {
        self.snapshot
            .unsaved_bytes
            .fetch_add(size, Ordering::Relaxed);
        self.extent.bytes.fetch_add(size, Ordering::Relaxed);
        let end = next_of(header);
        self.extent.synced_end.store(end.get(), Ordering::SeqCst);
        outcomes.replica.synced(end);
        if let Some(grown) = &self.context.grown {
            grown.note(self.id);
        } else if self.is_copied() {
            self.context.copying.notify_waiters();
        }
        self.commit(outcomes)
    }

    /// Shows what is committed by now, and gives the answers that waited for it.
    pub(super) fn commit(&self, outcomes: &mut Outcomes) -> Due {
        let committed = outcomes.replica.committed();
        self.extent.end.fetch_max(committed.get(), Ordering::SeqCst);
        let serves = outcomes.replica.serves() && !self.role.resigns.load(Ordering::Acquire);
        self.role.serves.store(serves, Ordering::Release);
        let done = outcomes.waiting.partition_point(|it| it.end <= committed);
        let mut due = Vec::with_capacity(done);
        for waiting in outcomes.waiting.drain(..done) {
            let copies = outcomes.replica.copies(waiting.end);
            due.push((waiting, Ok(u16::try_from(copies).unwrap_or(u16::MAX))));
        }
        Due(due)
    }

    /// Whether somebody waits for the other copies to have a batch.
    pub(crate) fn has_waiting(&self) -> bool {
        !self.outcomes.lock().waiting.is_empty()
    }

    /// The node stops, and nothing is copied from it any more.
    pub(crate) fn abandon(&self) {
        let given_up = Self::give_up(&mut self.outcomes.lock(), &Outage::Stopping);
        given_up.tell();
    }

    /// Another copy may have what was not committed, or not.
    pub(super) fn give_up(outcomes: &mut Outcomes, why: &Outage) -> Due {
        let unknown = || Err(PublishError::OutcomeUnknown(why.clone()));
        let waiting = std::mem::take(&mut outcomes.waiting).into_iter();
        Due(waiting.map(|waiting| (waiting, unknown())).collect())
    }

    /// A follower has all records between these offsets on its disk.
    pub(crate) fn follower_synced(&self, node: NodeId, start: Offset, end: Offset, now: Instant) {
        self.update(|machine| {
            machine.follower_synced(node, end, now);
            machine.follower_begins(node, start);
        });
    }

    /// Changes the state machine, then acknowledges and shows whatever that has committed.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut replica::Replica) -> T) -> T {
        let mut outcomes = self.outcomes.lock();
        let before = self.end();
        let result = change(&mut outcomes.replica);
        let due = self.commit(&mut outcomes);
        drop(outcomes);
        due.tell();
        if self.end() > before {
            self.context.waiters.notify(self.id.index);
        }
        result
    }

    fn lost(&self, attempt: u64, base: Offset) -> Vec<oneshot::Sender<Appended>> {
        let mut outcomes = self.outcomes.lock();
        // Failures of one attempt come in order, so the first of them says from where.
        if outcomes
            .lost_from
            .is_none_or(|(earlier, _)| earlier < attempt)
        {
            outcomes.lost_from = Some((attempt, base));
        }
        outcomes.take_retries(attempt, base)
    }

    /// Waits with a batch that was taken before; `None` when that one was lost just now.
    pub(super) fn follow(
        &self,
        log: &Log,
        original: Remembered,
    ) -> Option<oneshot::Receiver<Appended>> {
        let (answer, receiver) = oneshot::channel();
        let mut guard = self.outcomes.lock();
        let outcomes = &mut *guard;
        let base = original.base_offset;
        let mut waiting = outcomes.waiting.iter_mut();
        if base < self.end() {
            let copies = outcomes.replica.copies(base.saturating_add(1));
            let receipt = Receipt {
                duplicate: true,
                copies: u16::try_from(copies).unwrap_or(u16::MAX),
                ..self.receipt(base, original.timestamp)
            };
            // The receiver is right here, so it cannot be gone.
            let _ = answer.send(Ok(receipt));
        } else if let Some(waiting) = waiting.find(|it| it.receipt.offset == base) {
            waiting.retries.push(answer);
        } else if outcomes.lost_from.is_some_and(|lost| lost.0 == log.attempt) {
            return None;
        } else {
            outcomes.retries.push(Retry {
                attempt: log.attempt,
                base,
                answer,
            });
        }
        Some(receiver)
    }

    /// Takes back what was lost since the last time. Gives the attempt that begins then.
    pub(super) fn apply_losses(&self, log: &mut Log) -> u64 {
        let lost = self.outcomes.lock().lost_from.take();
        if let Some((attempt, from)) = lost
            && attempt == log.attempt
        {
            debug_assert!(from >= self.synced_end(), "a durable batch cannot be lost");
            // Nothing is before the start of an epoch that was lost: the log ends where it did.
            let epoch_start = log.epoch_start.filter(|(first, _)| *first == from);
            let end = epoch_start.map_or(from, |(_, previous_end)| previous_end);
            log.next = log.next.min(end);
            log.producers.roll_back(from);
            log.attempt += 1;
        }
        log.attempt
    }

    /// The receipt of a new batch that is on this disk only.
    pub(super) fn receipt(&self, offset: Offset, timestamp: Timestamp) -> Receipt {
        Receipt {
            mode: self.context.mode,
            partition: self.id.index,
            offset,
            leader_epoch: self.leader_epoch(),
            copies: 1,
            timestamp,
            duplicate: false,
        }
    }
}

impl Outcomes {
    pub(super) const fn new(replica: replica::Replica) -> Self {
        Self {
            replica,
            lost_from: None,
            retries: Vec::new(),
            waiting: VecDeque::new(),
        }
    }

    fn take_retries(&mut self, attempt: u64, base: Offset) -> Vec<oneshot::Sender<Appended>> {
        let of_it = |retry: &mut Retry| retry.attempt == attempt && retry.base == base;
        let taken = self.retries.extract_if(.., of_it);
        taken.map(|retry| retry.answer).collect()
    }
}

fn next_of(header: &BatchHeader) -> Offset {
    header.last_offset.saturating_add(1)
}
