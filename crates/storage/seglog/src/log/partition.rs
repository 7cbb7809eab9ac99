//! The state of one partition: its bounds, its unflushed batches and its segments.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use model::{Offset, PartitionId};
use parking_lot::Mutex;
use sorted::SortedMap;

use crate::{AppendError, Bounds, PartitionSettings, StoreError};

use super::queue::{Change, QueuedAppends};
use super::segment::{PendingExtension, Segment};
use super::stored::{StoredBatch, StoredHeader};

pub(super) const PARTITIONS_DIR: &str = "partitions";

pub(super) struct Partition {
    pub(super) id: PartitionId,
    pub(super) state: Mutex<State>,
    pub(super) queued: QueuedAppends,
    position: QueuePosition,
    /// True if the next large run should stay in the page cache.
    expects_reads: AtomicBool,
}

/// The partition's state as it will be once its queued changes are committed. It is accessed only under the queue lock,
/// so relaxed ordering suffices.
#[derive(Default)]
struct QueuePosition {
    /// The offset after the last queued record.
    end: AtomicU64,
    dropping: AtomicBool,
    /// True while `set_end` runs, during which appends are rejected.
    closed: AtomicBool,
}

/// The durable state of a partition, which readers see.
pub(super) struct State {
    pub(super) settings: PartitionSettings,
    pub(super) start: Offset,
    /// The offset after the last durable record.
    pub(super) end: Offset,
    /// The offset after the last record in segments.
    pub(super) flushed: Offset,
    /// Durable batches from `flushed` on, held in memory until they are flushed.
    pub(super) tail: VecDeque<TailEntry>,
    pub(super) segments: SortedMap<Offset, Arc<Segment>>,
    /// True once the partition is dropped. Nothing more is flushed for it.
    pub(super) dropped: bool,
    pub(super) has_directory: bool,
}

pub(super) struct TailEntry {
    pub(super) sequence: u64,
    pub(super) stored: StoredBatch,
}

pub(super) fn directory(id: PartitionId) -> String {
    format!("{PARTITIONS_DIR}/{id}")
}

impl Partition {
    /// Creates a partition that ends at `flushed`. Recovery adds the segments afterwards.
    pub(super) fn new(id: PartitionId, settings: PartitionSettings, flushed: Offset) -> Self {
        let state = State {
            settings,
            start: Offset::ZERO,
            end: flushed,
            flushed,
            tail: VecDeque::new(),
            segments: SortedMap::new(),
            dropped: false,
            has_directory: false,
        };
        let partition = Self {
            id,
            state: Mutex::new(state),
            queued: QueuedAppends::default(),
            position: QueuePosition::default(),
            expects_reads: AtomicBool::new(false),
        };
        partition.queue_from(flushed);
        partition
    }

    /// Keeps the next large run in the page cache. Every read calls this, so a follower with readers caches its runs too.
    pub(super) fn expect_reads(&self) {
        self.expects_reads.store(true, Ordering::Relaxed);
    }

    /// Returns true if [`Self::expect_reads`] was called since the previous call of this function.
    pub(super) fn take_expects_reads(&self) -> bool {
        self.expects_reads.swap(false, Ordering::Relaxed)
    }

    /// Sets the offset that the next append must have.
    pub(super) fn queue_from(&self, end: Offset) {
        self.position.end.store(end.get(), Ordering::Relaxed);
    }

    /// Checks that a batch continues the partition, and advances the queued end offset.
    pub(super) fn continue_queue(&self, header: &StoredHeader) -> Result<(), AppendError> {
        if self.position.dropping.load(Ordering::Relaxed) {
            return Err(AppendError::NoPartition);
        }
        let expected =
            Offset::new(self.position.end.load(Ordering::Relaxed)).unwrap_or(Offset::MAX);
        if !header.follows(expected) || self.position.closed.load(Ordering::Relaxed) {
            return Err(AppendError::OutOfOrder {
                expected,
                given: header.base,
            });
        }
        self.position
            .end
            .store(header.next().get(), Ordering::Relaxed);
        Ok(())
    }

    /// Rejects appends until [`Self::reopen_queue`]. Fails if appends are in flight.
    pub(super) fn close_queue(&self) -> Result<(), StoreError> {
        let queued = self.position.end.load(Ordering::Relaxed);
        let durable = self.state.lock().end;
        let was_closed = self.position.closed.load(Ordering::Relaxed);
        if !was_closed && queued != durable.get() {
            let message = "cannot truncate a partition while appends are in flight";
            return Err(StoreError::Invalid(message.to_owned()));
        }
        self.position.closed.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Accepts appends again after `set_end`, if the new end offset is durable. Otherwise a restart would undo the
    /// change, so appends stay rejected until a retry of `set_end` succeeds.
    pub(super) fn reopen_queue(&self, is_durable: bool) {
        let end = self.state.lock().end;
        if is_durable || end.get() == self.position.end.load(Ordering::Relaxed) {
            self.queue_from(end);
            self.position.closed.store(false, Ordering::Relaxed);
        }
    }

    /// Marks the partition as being dropped, which rejects appends. Returns false if it was already marked.
    pub(super) fn begin_drop(&self) -> bool {
        !self.position.dropping.swap(true, Ordering::Relaxed)
    }

    pub(super) fn is_dropping(&self) -> bool {
        self.position.dropping.load(Ordering::Relaxed)
    }

    /// Undoes the queueing of a failed change, so that the next append must continue from the last durable record. Must
    /// not be called while a commit is running.
    pub(super) fn roll_back(&self, change: &Change) {
        match change {
            Change::Append(_) | Change::Extend(_) => self.queue_from(self.state.lock().end),
            Change::Drop => self.position.dropping.store(false, Ordering::Relaxed),
            Change::Create(_) | Change::Start(_) => {}
        }
    }
}

impl State {
    pub(super) const fn bounds(&self) -> Bounds {
        Bounds {
            start: self.start,
            end: self.end,
        }
    }

    pub(super) fn commit(&mut self, sequence: u64, stored: StoredBatch) {
        if self.dropped {
            return;
        }
        self.end = stored.header.next();
        self.tail.push_back(TailEntry { sequence, stored });
    }

    pub(super) fn extend(&mut self, extension: PendingExtension) {
        self.end = extension.extent.end;
        self.flushed = extension.extent.end;
        extension.apply();
    }

    /// Removes the first `count` batches from the tail after they were written to segments.
    pub(super) fn flush(&mut self, count: usize) {
        if let Some(last) = count.checked_sub(1).and_then(|last| self.tail.get(last)) {
            self.flushed = last.stored.header.next();
        }
        self.tail.drain(..count.min(self.tail.len()));
        if self.tail.is_empty() {
            // Release the capacity left by a burst, because the partition may stay idle.
            self.tail.shrink_to(16);
        }
    }

    /// Sets the end offset of a fully flushed partition, and returns the removed segments. `last` replaces the segment
    /// that contains `end`. If `end` is outside the bounds, the partition becomes empty and starts at `end`.
    pub(super) fn end_at(&mut self, end: Offset, last: Option<Arc<Segment>>) -> Vec<Arc<Segment>> {
        let is_within = self.start <= end && end <= self.end;
        let gone = if is_within {
            self.segments.split_off(&end)
        } else {
            self.start = end;
            std::mem::take(&mut self.segments)
        };
        if let Some(last) = last {
            self.segments.insert(last.base, last);
        }
        self.end = end;
        self.flushed = end;
        gone.into_values().collect()
    }

    /// Returns the total size of the segments and the unflushed batches.
    pub(super) fn size(&self) -> u64 {
        let mut flushed = 0;
        let mut end = Offset::ZERO;
        for extent in self.segments.values().map(|segment| segment.extent()) {
            flushed += extent.bytes;
            end = extent.end;
        }
        // During a flush, a batch is briefly in both the segment and the tail. Count it once.
        let tail = self.tail.iter().map(|entry| &entry.stored.header);
        let tail = tail.filter(|header| header.base >= end);
        flushed + tail.map(StoredHeader::stored_bytes).sum::<u64>()
    }

    /// Returns the size without the records before the start offset. Assumes that all records of a segment have the same
    /// size.
    pub(super) fn retained_size(&self) -> u64 {
        let mut deleted = 0;
        let mut end = Offset::ZERO;
        for segment in self.segments.values().take_while(|it| it.base < self.start) {
            let extent = segment.extent();
            let offsets = u128::from(extent.end.since(segment.base).max(1));
            let share = u128::from(self.start.since(segment.base)).min(offsets);
            deleted += (u128::from(extent.bytes) * share / offsets) as u64;
            end = extent.end;
        }
        let tail = self.tail.iter().map(|entry| &entry.stored.header);
        let tail = tail
            .take_while(|header| header.next() <= self.start)
            .filter(|header| header.base >= end);
        self.size()
            .saturating_sub(deleted + tail.map(StoredHeader::stored_bytes).sum::<u64>())
    }

    /// Removes and returns the segments that lie entirely below the start offset, except the active one.
    pub(super) fn take_below_start(&mut self) -> Vec<Arc<Segment>> {
        let mut taken = Vec::new();
        while self.segments.len() > 1
            && let Some(first) = self.segments.first_entry()
            && first.get().extent().end <= self.start
        {
            taken.push(first.remove());
        }
        taken
    }
}
