//! What becomes of batches: lost, on this disk, or committed, which is on those of all copies in sync.
//!
//! The store tells of this disk on its own thread, in order, and the followers of theirs. A loss is only
//! noted here; whoever takes the partition's `log` next applies it.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use model::{Instant, LeaderEpoch, NodeId, Offset, Timestamp};
use replica::Replica;
use seglog::AppendError;
use tokio::sync::oneshot;
use wire::{Batch, BatchHeader};

use super::{Log, Partition};
use crate::api::Acks;
use crate::error::PublishError;
use crate::producers::Remembered;

/// Why the outcome of a batch is not known.
pub(super) const MOVED: &str = "another node leads the partition since it was written here";

/// The fate of a batch that the partition took.
pub(crate) type Appended = Result<Place, PublishError>;

/// Where a batch stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) offset: Offset,
    /// The reign under which it was accepted; of a batch that was there before, the present one.
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) timestamp: Timestamp,
    pub(crate) duplicate: bool,
    /// On how many disks it is.
    pub(crate) copies: u16,
}

/// What became of batches.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) replica: Replica,
    /// Attempt and offset from which on everything was lost.
    lost_from: Option<(u64, Offset)>,
    /// Retries of batches whose fate on this disk is open: they get the same answer.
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
    place: Place,
    /// None if that was given already.
    answer: Option<oneshot::Sender<Appended>>,
    retries: Vec<oneshot::Sender<Appended>>,
}

/// Answers that are due. They are given once no lock is held.
#[must_use]
pub(super) struct Due(Vec<(Waiting, Result<u16, PublishError>)>);

impl Due {
    pub(super) fn tell(self) {
        for (waiting, fate) in self.0 {
            let place = |duplicate| {
                let copies = fate.clone()?;
                Ok(Place {
                    duplicate,
                    copies,
                    ..waiting.place
                })
            };
            if let Some(answer) = waiting.answer {
                // The publisher may have gone away; the batch stays where it is.
                let _ = answer.send(place(false));
            }
            for retry in waiting.retries {
                let _ = retry.send(place(true));
            }
        }
    }
}

impl Partition {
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
                self.counts.publishes_failed.add(1);
                let retries = self.lost(attempt, base);
                let error = PublishError::from(error);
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
            self.counts.records_published.add(records);
            self.counts.bytes_published.add(size);
        }
        // Kept before it can be seen, so that the run of kept batches never ends before the log.
        if !self.waiters.is_empty() || self.is_copied() {
            self.fresh.push(batch);
        } else {
            self.fresh.clear();
        }
        let mut outcome = self.outcome.lock();
        let retries = outcome.take_retries(attempt, header.base_offset);
        let place = Place {
            offset: header.base_offset,
            leader_epoch: header.leader_epoch,
            timestamp: header.max_timestamp,
            duplicate: false,
            copies: 1,
        };
        let answer = match acks {
            Acks::None | Acks::Leader => {
                // The publisher may have gone away.
                let _ = answer.send(Ok(place));
                None
            }
            _ => Some(answer),
        };
        outcome.waiting.push_back(Waiting {
            end: next_of(&header),
            place,
            answer,
            retries,
        });
        let due = self.synced(&mut outcome, &header, size);
        // It was on its way to the disk when another node began to lead, whose records may stand in its place.
        let moved = (!outcome.replica.leads()).then(|| Self::give_up(&mut outcome, MOVED));
        drop(outcome);
        due.tell();
        if let Some(moved) = moved {
            moved.tell();
        }
        self.waiters.notify(self.id.index);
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
                let due = self.synced(&mut self.outcome.lock(), header, header.size as u64);
                due.tell();
            }
            Err(error) => {
                tracing::debug!(partition = %self.id, %error, "a copy was refused");
                drop(self.lost(attempt, header.base_offset));
            }
        }
    }

    fn synced(&self, outcome: &mut Outcome, header: &BatchHeader, size: u64) -> Due {
        self.unsaved_bytes.fetch_add(size, Ordering::Relaxed);
        self.bytes.fetch_add(size, Ordering::Relaxed);
        let end = next_of(header);
        self.synced_end.store(end.get(), Ordering::SeqCst);
        outcome.replica.synced(end);
        if let Some(grown) = &self.grown {
            grown.note(self.id);
        } else if self.is_copied() {
            self.copying.notify_waiters();
        }
        self.commit(outcome)
    }

    /// Shows what is committed by now, and gives the answers that waited for it.
    pub(super) fn commit(&self, outcome: &mut Outcome) -> Due {
        let committed = outcome.replica.committed();
        self.end.fetch_max(committed.get(), Ordering::SeqCst);
        let serves = outcome.replica.serves() && !self.resigns.load(Ordering::Acquire);
        self.serves.store(serves, Ordering::Release);
        let done = outcome.waiting.partition_point(|it| it.end <= committed);
        let mut due = Vec::with_capacity(done);
        for waiting in outcome.waiting.drain(..done) {
            let copies = outcome.replica.copies(waiting.end);
            due.push((waiting, Ok(u16::try_from(copies).unwrap_or(u16::MAX))));
        }
        Due(due)
    }

    /// Whether somebody waits for the other copies to have a batch.
    pub(crate) fn has_waiting(&self) -> bool {
        !self.outcome.lock().waiting.is_empty()
    }

    /// The node stops, and nothing is copied from it any more.
    pub(crate) fn abandon(&self) {
        let given_up = Self::give_up(&mut self.outcome.lock(), "the node is stopping");
        given_up.tell();
    }

    /// Another copy may have what was not committed, or not.
    pub(super) fn give_up(outcome: &mut Outcome, why: &str) -> Due {
        let unknown = || Err(PublishError::OutcomeUnknown(why.to_owned()));
        let waiting = std::mem::take(&mut outcome.waiting).into_iter();
        Due(waiting.map(|waiting| (waiting, unknown())).collect())
    }

    /// A follower has all records between these offsets on its disk.
    pub(crate) fn follower_synced(&self, node: NodeId, start: Offset, end: Offset, now: Instant) {
        let mut outcome = self.outcome.lock();
        let before = self.end();
        outcome.replica.follower_synced(node, end, now);
        outcome.replica.follower_begins(node, start);
        let due = self.commit(&mut outcome);
        drop(outcome);
        due.tell();
        if self.end() > before {
            self.waiters.notify(self.id.index);
        }
    }

    fn lost(&self, attempt: u64, base: Offset) -> Vec<oneshot::Sender<Appended>> {
        let mut outcome = self.outcome.lock();
        // Failures of one attempt come in order, so the first of them says from where.
        if outcome
            .lost_from
            .is_none_or(|(earlier, _)| earlier < attempt)
        {
            outcome.lost_from = Some((attempt, base));
        }
        outcome.take_retries(attempt, base)
    }

    /// Waits with a batch that was taken before; `None` when that one was lost just now.
    pub(super) fn follow(
        &self,
        log: &Log,
        original: Remembered,
    ) -> Option<oneshot::Receiver<Appended>> {
        let (answer, receiver) = oneshot::channel();
        let mut guard = self.outcome.lock();
        let outcome = &mut *guard;
        let base = original.base_offset;
        let mut waiting = outcome.waiting.iter_mut();
        if base < self.end() {
            let copies = outcome.replica.copies(base.saturating_add(1));
            let place = Place {
                offset: base,
                leader_epoch: self.leader_epoch(),
                timestamp: original.timestamp,
                duplicate: true,
                copies: u16::try_from(copies).unwrap_or(u16::MAX),
            };
            // The receiver is right here, so it cannot be gone.
            let _ = answer.send(Ok(place));
        } else if let Some(waiting) = waiting.find(|it| it.place.offset == base) {
            waiting.retries.push(answer);
        } else if outcome.lost_from.is_some_and(|lost| lost.0 == log.attempt) {
            return None;
        } else {
            outcome.retries.push(Retry {
                attempt: log.attempt,
                base,
                answer,
            });
        }
        Some(receiver)
    }

    /// Takes back what was lost since the last time. Gives the attempt that begins then.
    pub(super) fn apply_losses(&self, log: &mut Log) -> u64 {
        let lost = self.outcome.lock().lost_from.take();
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
}

impl Outcome {
    pub(super) const fn new(replica: Replica) -> Self {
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
