//! One partition: where it begins and ends, what is not flushed yet, and its segments.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use model::{Offset, PartitionId};
use parking_lot::Mutex;

use crate::{AppendError, Bounds, PartitionSettings, StoreError};

use super::queue::Change;
use super::segment::Segment;
use super::stored::{Stored, StoredHeader};

/// The directory of all partitions' directories.
pub(super) const PARTITIONS_DIR: &str = "partitions";

/// One partition of the log.
pub(super) struct Partition {
    pub(super) id: PartitionId,
    pub(super) state: Mutex<State>,
    queued: Queued,
}

/// What was promised to the queue. Only read and written under the queue's lock, which is what
/// orders these accesses.
#[derive(Default)]
struct Queued {
    /// One past the last record queued.
    end: AtomicU64,
    /// One past the last record handed to the journal.
    taken: AtomicU64,
    dropping: AtomicBool,
    /// The end is being moved: no append is taken.
    closed: AtomicBool,
}

/// What readers see.
pub(super) struct State {
    pub(super) settings: PartitionSettings,
    /// First offset kept.
    pub(super) start: Offset,
    /// One past the last durable record.
    pub(super) end: Offset,
    /// One past the last record in segments.
    pub(super) flushed: Offset,
    /// Durable batches from `flushed` on, held in memory until they are flushed.
    pub(super) tail: VecDeque<TailEntry>,
    pub(super) segments: BTreeMap<Offset, Arc<Segment>>,
    /// Nothing of it is to be written any more.
    pub(super) dropped: bool,
    /// Its directory exists.
    pub(super) has_directory: bool,
}

/// A batch in memory and the group that made it durable.
pub(super) struct TailEntry {
    pub(super) sequence: u64,
    pub(super) stored: Stored,
}

/// Path of a partition's directory.
pub(super) fn directory(id: PartitionId) -> String {
    format!("{PARTITIONS_DIR}/{id}")
}

impl Partition {
    /// An empty partition, or one that ends at `flushed` with segments still to be added.
    pub(super) fn new(id: PartitionId, settings: PartitionSettings, flushed: Offset) -> Self {
        let state = State {
            settings,
            start: Offset::ZERO,
            end: flushed,
            flushed,
            tail: VecDeque::new(),
            segments: BTreeMap::new(),
            dropped: false,
            has_directory: false,
        };
        let partition = Self {
            id,
            state: Mutex::new(state),
            queued: Queued::default(),
        };
        partition.queue_from(flushed);
        partition
    }

    /// Appends continue here; for a start.
    pub(super) fn queue_from(&self, end: Offset) {
        self.queued.end.store(end.get(), Ordering::Relaxed);
        self.queued.taken.store(end.get(), Ordering::Relaxed);
    }

    /// Lets a batch into the queue if it continues the partition.
    pub(super) fn continue_queue(&self, header: &StoredHeader) -> Result<(), AppendError> {
        if self.queued.dropping.load(Ordering::Relaxed) {
            return Err(AppendError::NoPartition);
        }
        let expected = Offset::new(self.queued.end.load(Ordering::Relaxed)).unwrap_or(Offset::MAX);
        if !header.follows(expected) || self.queued.closed.load(Ordering::Relaxed) {
            return Err(AppendError::OutOfOrder {
                expected,
                given: header.base,
            });
        }
        self.queued
            .end
            .store(header.next().get(), Ordering::Relaxed);
        Ok(())
    }

    /// Takes no appends for a while. None may be under way.
    pub(super) fn close_queue(&self) -> Result<(), StoreError> {
        let (queued, durable) = (
            self.queued.end.load(Ordering::Relaxed),
            self.state.lock().end,
        );
        let was_closed = self.queued.closed.load(Ordering::Relaxed);
        if !was_closed && queued != durable.get() {
            let message = "appends are under way; the end of a partition moves between them";
            return Err(StoreError::Invalid(message.to_owned()));
        }
        self.queued.closed.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Takes appends again, at the end as it is now. One that has moved, and not for good, would come back
    /// with the next start: then only another try opens the partition.
    pub(super) fn reopen_queue(&self, is_durable: bool) {
        let end = self.state.lock().end;
        if is_durable || end.get() == self.queued.end.load(Ordering::Relaxed) {
            self.queue_from(end);
            self.queued.closed.store(false, Ordering::Relaxed);
        }
    }

    /// Closes the queue to appends; false when that was so already.
    pub(super) fn begin_drop(&self) -> bool {
        !self.queued.dropping.swap(true, Ordering::Relaxed)
    }

    pub(super) fn is_dropping(&self) -> bool {
        self.queued.dropping.load(Ordering::Relaxed)
    }

    /// A change leaves the queue for the journal.
    pub(super) fn taken(&self, change: &Change) {
        if let Change::Append(stored) = change {
            self.queued
                .taken
                .store(stored.header.next().get(), Ordering::Relaxed);
        }
    }

    /// A change returns from the journal to the queue, the last one first.
    pub(super) fn put_back(&self, change: &Change) {
        if let Change::Append(stored) = change {
            self.queued
                .taken
                .store(stored.header.base.get(), Ordering::Relaxed);
        }
    }

    /// A change leaves the queue unmade: the next append continues what the journal has.
    pub(super) fn roll_back(&self, change: &Change) {
        match change {
            Change::Append(_) => {
                let taken = self.queued.taken.load(Ordering::Relaxed);
                self.queued.end.store(taken, Ordering::Relaxed);
            }
            Change::Drop => self.queued.dropping.store(false, Ordering::Relaxed),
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

    /// Makes a durable batch readable.
    pub(super) fn commit(&mut self, sequence: u64, stored: Stored) {
        if self.dropped {
            return;
        }
        self.end = stored.header.next();
        self.tail.push_back(TailEntry { sequence, stored });
    }

    /// Forgets the first `count` batches in memory: they are in segments now.
    pub(super) fn flush(&mut self, count: usize) {
        if let Some(last) = count.checked_sub(1).and_then(|last| self.tail.get(last)) {
            self.flushed = last.stored.header.next();
        }
        self.tail.drain(..count.min(self.tail.len()));
        if self.tail.is_empty() {
            // A partition that is written to rarely must not hold on to its busiest moment.
            self.tail.shrink_to(16);
        }
    }

    /// Lets a partition of which memory holds nothing end here, with `last` as its last segment if that had
    /// to be shortened. One that ended before or begins later has nothing left. Gives the segments that go.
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
        (self.end, self.flushed) = (end, end);
        gone.into_values().collect()
    }

    /// Bytes in segments and in memory.
    pub(super) fn size(&self) -> u64 {
        let (mut flushed, mut end) = (0, Offset::ZERO);
        for extent in self.segments.values().map(|segment| segment.extent()) {
            flushed += extent.bytes;
            end = extent.end;
        }
        // For a moment what is being flushed is in both.
        let tail = self.tail.iter().map(|entry| &entry.stored.header);
        let tail = tail.filter(|header| header.base >= end);
        flushed + tail.map(StoredHeader::stored_bytes).sum::<u64>()
    }

    /// Takes out the segments that lie wholly below the start, never the newest.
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
