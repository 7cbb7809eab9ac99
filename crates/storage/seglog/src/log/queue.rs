//! Changes that wait for the next group.

use std::collections::VecDeque;
use std::sync::Arc;

use model::{Offset, PartitionId};
use wire::Batch;

use crate::{AppendError, Appender, Done, Frame, PartitionSettings};

use super::group::{GROUP_ENTRY_BYTES, group_bytes};
use super::partition::Partition;
use super::stored::Stored;
use super::{Log, LogStore};

impl Appender for LogStore {
    fn append(&self, partition: PartitionId, batch: Batch, done: Done) -> Result<(), AppendError> {
        self.log.append(partition, batch, done)
    }
}

impl Log {
    /// Queues a batch; see [`crate::Appender::append`]. Sealing happens here, on the caller's thread.
    ///
    /// The queue itself has no bound: the caller counts its bytes in flight.
    pub fn append(
        &self,
        partition: PartitionId,
        batch: Batch,
        done: Done,
    ) -> Result<(), AppendError> {
        let known = self.partition(partition).ok_or(AppendError::NoPartition)?;
        let sealed = Frame::store(partition, batch, self.sealer.as_deref())
            .map_err(|error| AppendError::Stopped(error.to_string()))?;
        let stored = Stored::sound(sealed);
        let bytes = stored.bytes().len();
        let bytes_max = self.options.frame_bytes_max();
        if bytes > bytes_max {
            return Err(AppendError::TooLarge { bytes, bytes_max });
        }
        let mut queue = self.queue.lock();
        queue.check_open()?;
        known.continue_queue(&stored.header)?;
        queue.push(Item {
            partition: known,
            change: Change::Append(stored),
            done: Some(done),
        });
        drop(queue);
        self.wakes.commit.notify();
        Ok(())
    }
}

/// One change that must become durable, and who waits for it.
pub(super) struct Item {
    pub(super) partition: Arc<Partition>,
    pub(super) change: Change,
    pub(super) done: Option<Done>,
}

/// What is to change in a partition.
#[derive(Debug)]
pub(super) enum Change {
    Append(Stored),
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
        matches!(self.change, Change::Append(_))
    }
}

/// What waits, and whether more may come.
#[derive(Default)]
pub(super) struct Queue {
    items: VecDeque<Item>,
    /// Why nothing is taken at present.
    refusal: Option<AppendError>,
    /// Refusals whose `done`s are still being called: nothing may overtake them.
    refusing: usize,
    stops: u64,
}

/// What a refusal takes out of the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refused {
    /// Everything.
    All,
    /// Not the other changes: some of them make room on a full disk.
    Appends,
}

impl Queue {
    /// Whether changes are taken.
    pub(super) fn check_open(&self) -> Result<(), AppendError> {
        match &self.refusal {
            Some(reason) => Err(reason.clone()),
            None if self.refusing > 0 => Err(AppendError::Full),
            None => Ok(()),
        }
    }

    pub(super) fn push(&mut self, item: Item) {
        self.items.push_back(item);
    }

    /// Bytes of the first item's frame, if there is an item.
    pub(super) fn first_frame_bytes(&self) -> Option<usize> {
        self.items.front().map(Item::frame_bytes)
    }

    /// Takes the items of the next group: the first, and as many more as keep it within both
    /// limits.
    pub(super) fn take_group(&mut self, room: u64, frames_max: usize) -> Vec<Item> {
        let (mut count, mut frames) = (0, 0);
        for item in &self.items {
            let with_it = frames + item.frame_bytes();
            let over = with_it + (count + 1) * GROUP_ENTRY_BYTES > frames_max;
            if (count > 0 && over) || group_bytes(count + 1, with_it) > room {
                break;
            }
            (count, frames) = (count + 1, with_it);
        }
        let taken: Vec<Item> = self.items.drain(..count).collect();
        for item in &taken {
            item.partition.taken(&item.change);
        }
        taken
    }

    /// Puts back the items of a group that was not written.
    pub(super) fn put_back(&mut self, items: Vec<Item>) {
        for item in items.into_iter().rev() {
            item.partition.put_back(&item.change);
            self.items.push_front(item);
        }
    }

    /// From now on nothing is taken, for this reason, or an older one that weighs more. Returns the
    /// one that counts.
    pub(super) fn stop(&mut self, reason: AppendError) -> AppendError {
        match &self.refusal {
            Some(stopped @ AppendError::Stopped(_)) => stopped.clone(),
            _ => {
                self.stops += 1;
                self.refusal.insert(reason).clone()
            }
        }
    }

    /// How often something was refused so far.
    pub(super) fn stops(&self) -> u64 {
        self.stops
    }

    /// Takes changes again, unless the log has stopped for good, or again since there were `stops`.
    pub(super) fn resume(&mut self, stops: u64) {
        if self.refusal == Some(AppendError::Full) && self.stops == stops {
            self.refusal = None;
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.refusal == Some(AppendError::Full)
    }

    /// Takes out what is to be refused; until [`Queue::refused`] nothing is taken.
    pub(super) fn begin_refusal(&mut self, refused: Refused) -> Vec<Item> {
        self.refusing += 1;
        let out = |item: &Item| refused == Refused::All || item.is_append();
        let (items, kept): (Vec<Item>, Vec<Item>) = self.items.drain(..).partition(out);
        self.items.extend(kept);
        for item in &items {
            item.partition.roll_back(&item.change);
        }
        items
    }

    /// All `done`s of one refusal have returned.
    pub(super) fn refused(&mut self) {
        self.refusing -= 1;
    }
}
