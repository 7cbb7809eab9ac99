//! The large runs in the commit queue. A *run* is the queued appends of one partition.
//!
//! A run stays in the queue while it is written in place. So if the queued changes are rejected in the meantime, all
//! appends of the partition fail in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use crate::AppendDone;

use super::super::partition::Partition;
use super::super::segment::PendingExtension;
use super::super::stored::StoredBatch;
use super::{Change, Item, Queue};

/// The total size of one partition's queued appends, and whether they can be written in place.
#[derive(Default)]
pub(in super::super) struct QueuedAppends {
    bytes: AtomicUsize,
    /// True while earlier appends of the partition are being written, in place or to the journal, and are not applied yet.
    is_committing: AtomicBool,
    /// True if the run could not be written in place. Cleared when the next journal group takes appends from the run.
    is_declined: AtomicBool,
}

/// The first queued batches of a partition, cloned for the in-place step. The originals stay in the queue.
pub(in super::super) struct LargeRun {
    pub(in super::super) partition: Arc<Partition>,
    pub(in super::super) batches: Vec<StoredBatch>,
    /// True if the batches should stay in the page cache.
    pub(in super::super) expects_reads: bool,
    /// The value of [`Queue::stops`] when the run began. A later stop has rejected its appends.
    stops: u64,
}

impl QueuedAppends {
    /// Returns true if the in-place step is responsible for the run: the run has at least `bytes_min` bytes, and that
    /// step has not declined it.
    pub(in super::super) fn is_large(&self, bytes_min: usize) -> bool {
        self.bytes.load(SeqCst) >= bytes_min && !self.is_declined.load(SeqCst)
    }

    pub(super) fn is_committing(&self) -> bool {
        self.is_committing.load(SeqCst)
    }

    pub(in super::super) fn end_commit(&self) {
        self.is_committing.store(false, SeqCst);
    }

    pub(super) fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, SeqCst);
    }

    pub(super) fn begin_commit(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, SeqCst);
        self.is_committing.store(true, SeqCst);
        self.is_declined.store(false, SeqCst);
    }

    pub(super) fn clear(&self) {
        self.bytes.store(0, SeqCst);
        self.is_committing.store(false, SeqCst);
        self.is_declined.store(false, SeqCst);
    }
}

impl Queue {
    /// Returns the oldest large run of a partition without a commit in progress, and begins its commit. The run ends with
    /// the batch that brings its size to `bytes_max`.
    pub(in super::super) fn begin_run(&mut self, bytes_max: usize) -> Option<LargeRun> {
        let is_ready =
            |item: &&Item| self.is_in_run(item) && !item.partition.queued.is_committing();
        let partition = Arc::clone(&self.items.iter().find(is_ready)?.partition);
        partition.queued.is_committing.store(true, SeqCst);

        // Search from the front again: the partition's previous commit may have ended after the search passed its first
        // batch.
        let mut batches = Vec::new();
        let mut bytes = 0;
        for item in self
            .items
            .iter()
            .filter(|it| it.partition.id == partition.id)
        {
            if let Change::Append(stored) = &item.change {
                batches.push(stored.clone());
                bytes += item.frame_bytes();
            }
            if bytes >= bytes_max {
                break;
            }
        }

        Some(LargeRun {
            expects_reads: partition.take_expects_reads(),
            partition,
            batches,
            stops: self.stops,
        })
    }

    /// Replaces the queued appends of `run`, which are now durable in their segment, with one `Change::Extend` item
    /// that calls their callbacks in order.
    ///
    /// If `extension` is `None`, the run was not written in place. It then stays queued, and goes through the journal.
    pub(in super::super) fn finish_run(
        &mut self,
        run: LargeRun,
        extension: Option<PendingExtension>,
    ) {
        if run.stops != self.stops {
            return;
        }
        let LargeRun {
            partition, batches, ..
        } = run;
        let Some(extension) = extension else {
            return partition.queued.is_declined.store(true, SeqCst);
        };
        let is_own = |_: &Self, item: &Item| item.is_append() && item.partition.id == partition.id;
        let items = self.remove(batches.len(), is_own);
        let bytes = items.iter().map(Item::frame_bytes).sum();
        partition.queued.begin_commit(bytes);
        let dones: Vec<AppendDone> = items.into_iter().filter_map(|item| item.done).collect();
        self.items.push_front(Item {
            partition,
            change: Change::Extend(extension),
            done: Some(Box::new(move |result| {
                dones.into_iter().for_each(|done| done(result.clone()));
            })),
        });
    }

    pub(super) fn is_in_run(&self, item: &Item) -> bool {
        matches!(item.change, Change::Append(_))
            && item.partition.queued.is_large(self.run_bytes_min)
    }
}
