//! The large runs in the commit queue. A *run* is the queued appends of one partition.
//!
//! A run stays in the queue while it is written in place. So if the queued changes are rejected in the meantime, all
//! appends of the partition fail in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use crate::AppendDone;

use super::super::partition::Partition;
use super::super::segment::PendingExtension;
use super::super::stored::StoredBatch;
use super::{Change, Item, Queue};

/// The total size of one partition's queued appends, and whether they can be written in place. It is accessed only under
/// the queue lock.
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
    /// The queue's count of rejections when the run began. A later rejection has failed the run's appends.
    rejections: u64,
}

impl QueuedAppends {
    /// Returns true if the in-place step is responsible for the run: the run has at least `bytes_min` bytes, and that
    /// step has not declined it.
    pub(super) fn is_large(&self, bytes_min: usize) -> bool {
        self.bytes.load(Relaxed) >= bytes_min && !self.is_declined.load(Relaxed)
    }

    pub(super) fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Relaxed);
    }

    pub(super) fn begin_commit(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Relaxed);
        self.is_committing.store(true, Relaxed);
        self.is_declined.store(false, Relaxed);
    }

    pub(super) fn clear(&self) {
        self.bytes.store(0, Relaxed);
        self.is_committing.store(false, Relaxed);
        self.is_declined.store(false, Relaxed);
    }
}

impl Queue {
    /// Returns the oldest large run of a partition without a commit in progress, and begins its commit. The run ends with
    /// the batch that brings its size to `bytes_max`.
    pub(in super::super) fn begin_run(&mut self, bytes_max: usize) -> Option<LargeRun> {
        let mut partitions = self.items.iter().map(|item| &item.partition);
        let partition = Arc::clone(partitions.find(|it| self.has_ready_run(it))?);
        partition.queued.is_committing.store(true, Relaxed);

        let mut batches = Vec::new();
        let mut bytes = 0;
        let is_own = |item: &&Item| item.partition.id == partition.id;
        for item in self.items.iter().filter(is_own) {
            if let Change::Append(stored) = &item.change {
                batches.push(stored.clone());
                bytes += item.frame_bytes();
            }
            if bytes >= bytes_max {
                break;
            }
        }

        // The expectation also covers the batches that did not fit into this run.
        let expects_reads = partition.take_expects_reads();
        if expects_reads && bytes < partition.queued.bytes.load(Relaxed) {
            partition.expect_reads();
        }

        Some(LargeRun {
            expects_reads,
            partition,
            batches,
            rejections: self.rejections,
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
        if run.rejections != self.rejections {
            return;
        }
        let LargeRun {
            partition, batches, ..
        } = run;
        let Some(extension) = extension else {
            return partition.queued.is_declined.store(true, Relaxed);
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

    /// Ends the commits of these partitions, and returns the number of large runs that can now begin.
    ///
    /// A partition may be listed twice. The queue lock keeps its next run from beginning in between, which the second entry
    /// would end while it is being written.
    pub(in super::super) fn end_commits(&mut self, partitions: &[Arc<Partition>]) -> usize {
        let mut ready = 0;
        for partition in partitions {
            let was_committing = partition.queued.is_committing.swap(false, Relaxed);
            ready += usize::from(was_committing && self.has_ready_run(partition));
        }
        ready
    }

    /// Returns true if the partition has a large run, and no commit in progress.
    pub(super) fn has_ready_run(&self, partition: &Partition) -> bool {
        let queued = &partition.queued;
        queued.is_large(self.run_bytes_min) && !queued.is_committing.load(Relaxed)
    }

    pub(super) fn is_in_run(&self, item: &Item) -> bool {
        matches!(item.change, Change::Append(_))
            && item.partition.queued.is_large(self.run_bytes_min)
    }
}
