//! The commit queue: changes that wait for the next group.
//!
//! Changes are committed in order, with one exception: while a large run (the queued appends of one partition) waits to
//! be written directly to its segment, the changes of other partitions overtake it.

mod runs;

use std::collections::VecDeque;
use std::sync::Arc;

use model::{Offset, PartitionId};
use wire::Batch;

use crate::{AppendDone, AppendError, Appender, Frame, PartitionSettings};

use super::group::{GROUP_ENTRY_BYTES, group_bytes};
use super::partition::Partition;
use super::segment::PendingExtension;
use super::stored::StoredBatch;
use super::{Log, LogStore};

pub(super) use runs::{LargeRun, QueuedAppends};

impl Appender for LogStore {
    fn append(
        &self,
        partition: PartitionId,
        batch: Batch,
        done: AppendDone,
    ) -> Result<(), AppendError> {
        self.log.append(partition, batch, done)
    }

    fn append_uncached(
        &self,
        partition: PartitionId,
        batch: Batch,
        done: AppendDone,
    ) -> Result<(), AppendError> {
        self.log.append_uncached(partition, batch, done)
    }
}

impl Log {
    /// Implements [`crate::Appender::append`]. The batch is encrypted on the caller's thread.
    ///
    /// The queue is unbounded, so the caller must limit its bytes in flight.
    pub fn append(
        &self,
        partition: PartitionId,
        batch: Batch,
        done: AppendDone,
    ) -> Result<(), AppendError> {
        let target = self.partition(partition).ok_or(AppendError::NoPartition)?;
        target.expect_reads();
        self.enqueue(&target, batch, done)
    }

    /// Implements [`crate::Appender::append_uncached`].
    pub fn append_uncached(
        &self,
        partition: PartitionId,
        batch: Batch,
        done: AppendDone,
    ) -> Result<(), AppendError> {
        let target = self.partition(partition).ok_or(AppendError::NoPartition)?;
        self.enqueue(&target, batch, done)
    }

    fn enqueue(
        &self,
        target: &Arc<Partition>,
        batch: Batch,
        done: AppendDone,
    ) -> Result<(), AppendError> {
        let sealed = Frame::store(target.id, batch, self.sealer.as_deref())
            .map_err(|error| AppendError::Stopped(error.to_string()))?;
        let stored = StoredBatch::sound(sealed);

        let bytes = stored.bytes().len();
        let bytes_max = self.options.frame_bytes_max();
        if bytes > bytes_max {
            return Err(AppendError::TooLarge { bytes, bytes_max });
        }

        let mut queue = self.queue.lock();
        queue.check_open()?;
        target.continue_queue(&stored.header)?;
        queue.push(Item {
            partition: Arc::clone(target),
            change: Change::Append(stored),
            done: Some(done),
        });
        let is_large = target.queued.is_large(queue.run_bytes_min);
        let is_ready = queue.has_ready_run(target);
        drop(queue);

        // A large run that is not ready waits for its partition's commit, whose end wakes the in-place step.
        if is_ready {
            self.wakes.in_place.notify();
        } else if !is_large {
            self.wakes.commit.notify();
        }
        Ok(())
    }
}

pub(super) struct Item {
    pub(super) partition: Arc<Partition>,
    pub(super) change: Change,
    pub(super) done: Option<AppendDone>,
}

#[derive(Debug)]
pub(super) enum Change {
    Append(StoredBatch),
    /// Appends that are already durable in their segment; see `in_place.rs`.
    Extend(PendingExtension),
    Create(PartitionSettings),
    Drop,
    Start(Offset),
}

impl Item {
    pub(super) fn frame_bytes(&self) -> usize {
        match &self.change {
            Change::Append(stored) => stored.bytes().len(),
            _ => 0,
        }
    }

    pub(super) const fn is_append(&self) -> bool {
        matches!(self.change, Change::Append(_) | Change::Extend(_))
    }
}

#[derive(Default)]
pub(super) struct Queue {
    items: VecDeque<Item>,
    /// The minimum total size at which a partition's queued appends count as a large run, which bypasses the journal.
    run_bytes_min: usize,
    /// The error with which new changes are currently rejected. `Full` normally rejects only appends.
    refusal: Option<AppendError>,
    /// The number of threads that are running the `done` callbacks of failed changes. New appends are rejected while it
    /// is above zero.
    refusing: usize,
    stops: u64,
    /// The number of times that the queued appends were rejected. A shutdown stops the queue without rejecting them.
    rejections: u64,
}

/// Selects which queued changes to fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RejectScope {
    All,
    /// Reject only the appends. Metadata changes stay queued, because deletions release disk space.
    Appends,
}

impl Queue {
    pub(super) fn new(run_bytes_min: usize) -> Self {
        Self {
            run_bytes_min,
            ..Self::default()
        }
    }

    pub(super) fn check_open(&self) -> Result<(), AppendError> {
        match &self.refusal {
            Some(reason) => Err(reason.clone()),
            None if self.refusing > 0 => Err(AppendError::Full),
            None => Ok(()),
        }
    }

    pub(super) fn push(&mut self, item: Item) {
        item.partition.queued.add(item.frame_bytes());
        self.items.push_back(item);
    }

    pub(super) fn first_frame_bytes(&self) -> Option<usize> {
        self.ready().next().map(Item::frame_bytes)
    }

    /// Removes the items of the next group: as many as fit into `room` and `frames_max`. The first item may exceed
    /// `frames_max`.
    pub(super) fn take_group(&mut self, room: u64, frames_max: usize) -> Vec<Item> {
        let mut count = 0;
        let mut frames = 0;
        for item in self.ready() {
            let with_it = frames + item.frame_bytes();
            let over = with_it + (count + 1) * GROUP_ENTRY_BYTES > frames_max;
            if (count > 0 && over) || group_bytes(count + 1, with_it) > room {
                break;
            }
            count += 1;
            frames = with_it;
        }
        let taken = self.remove(count, |queue, item| !queue.is_in_run(item));
        for item in taken.iter().filter(|item| item.is_append()) {
            item.partition.queued.begin_commit(item.frame_bytes());
        }
        taken
    }

    /// Returns the changes that the next group may include. A partition's drop waits for that partition's large run to
    /// be written, and blocks all later changes until then.
    fn ready(&self) -> impl Iterator<Item = &Item> {
        let waits = |item: &Item| {
            matches!(item.change, Change::Drop)
                && item.partition.queued.is_large(self.run_bytes_min)
        };
        let items = self.items.iter().take_while(move |item| !waits(item));
        items.filter(|item| !self.is_in_run(item))
    }

    /// Removes the first `count` selected items.
    fn remove(&mut self, count: usize, selects: impl Fn(&Self, &Item) -> bool) -> Vec<Item> {
        let mut removed = Vec::with_capacity(count);
        let mut passed = Vec::new();
        while removed.len() < count
            && let Some(item) = self.items.pop_front()
        {
            if selects(self, &item) {
                removed.push(item);
            } else {
                passed.push(item);
            }
        }
        self.put_back(passed);
        removed
    }

    /// Puts items back at the front of the queue. If they include the appends of a group, the caller must then
    /// [reject](Self::begin_refusal) them.
    pub(super) fn put_back(&mut self, items: Vec<Item>) {
        for item in items.into_iter().rev() {
            self.items.push_front(item);
        }
    }

    /// Starts rejecting changes, and returns the effective error. An earlier `Stopped` error takes precedence over
    /// `reason`.
    pub(super) fn stop(&mut self, reason: AppendError) -> AppendError {
        match &self.refusal {
            Some(stopped @ AppendError::Stopped(_)) => stopped.clone(),
            _ => {
                self.stops += 1;
                self.refusal.insert(reason).clone()
            }
        }
    }

    /// Returns the number of times that the queue has been stopped. A caller compares two readings to detect a stop
    /// between them.
    pub(super) fn stops(&self) -> u64 {
        self.stops
    }

    /// Accepts changes again after a full disk, unless the queue was stopped again since `stops` was read.
    pub(super) fn resume(&mut self, stops: u64) {
        if self.refusal == Some(AppendError::Full) && self.stops == stops {
            self.refusal = None;
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.refusal == Some(AppendError::Full)
    }

    /// Removes the items to fail. New appends are rejected until [`Queue::refused`] is called.
    pub(super) fn begin_refusal(&mut self, refused: RejectScope) -> Vec<Item> {
        self.refusing += 1;
        self.rejections += 1;
        let out = |item: &Item| refused == RejectScope::All || item.is_append();
        let (items, kept): (Vec<Item>, Vec<Item>) = self.items.drain(..).partition(out);
        self.items.extend(kept);
        for item in &items {
            item.partition.queued.clear();
            item.partition.roll_back(&item.change);
        }
        items
    }

    /// Ends the rejection that [`Queue::begin_refusal`] started. Call this after the `done` callbacks of the failed
    /// items have returned.
    pub(super) fn refused(&mut self) {
        self.refusing -= 1;
    }
}
