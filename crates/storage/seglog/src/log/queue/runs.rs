//! The large runs in the commit queue. A *run* is the queued appends of one partition.
//!
//! A run stays in the queue while it is written in place. So if the queued changes are rejected in the meantime, all
//! appends of the partition fail in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use model::PartitionId;
use sorted::SortedMap;

use crate::AppendDone;

use super::super::partition::Partition;
use super::super::segment::PendingExtension;
use super::super::stored::StoredBatch;
use super::{Change, Item, Queue};

/// The total size of one partition's queued appends, and whether they can be written in place.
#[derive(Default)]
pub(in super::super) struct QueuedAppends {
    bytes: AtomicUsize,
    /// True while earlier appends of the partition have been taken from the queue, but are not applied yet.
    is_committing: AtomicBool,
    /// True if the run could not be written in place. Cleared when the next journal group takes appends from the run.
    is_declined: AtomicBool,
}

/// The first queued batches of a partition, cloned for the in-place step. The originals stay in the queue.
pub(in super::super) struct LargeRun {
    pub(in super::super) partition: Arc<Partition>,
    pub(in super::super) batches: Vec<StoredBatch>,
}

impl QueuedAppends {
    /// Returns true if the in-place step is responsible for the run: the run has at least `bytes_min` bytes, and that
    /// step has not declined it.
    pub(in super::super) fn is_large(&self, bytes_min: usize) -> bool {
        self.bytes.load(SeqCst) >= bytes_min && !self.is_declined.load(SeqCst)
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
    /// Returns the oldest large runs, skipping partitions with a commit in progress. Stops after the batch that brings
    /// their total size to `bytes_max`.
    pub(in super::super) fn large_runs(&self, bytes_max: usize, runs_max: usize) -> Vec<LargeRun> {
        // Check `is_committing` only once per partition, because its commit may end during the loop.
        let mut runs: SortedMap<PartitionId, Option<LargeRun>> = SortedMap::new();
        let mut bytes = 0;
        for item in self.items.iter().filter(|item| self.is_in_run(item)) {
            let run = runs.entry(item.partition.id).or_insert_with(|| {
                let is_ready = !item.partition.queued.is_committing.load(SeqCst);
                is_ready.then(|| LargeRun {
                    partition: Arc::clone(&item.partition),
                    batches: Vec::new(),
                })
            });
            if let (Some(run), Change::Append(stored)) = (run, &item.change) {
                run.batches.push(stored.clone());
                bytes += item.frame_bytes();
            }
            if bytes >= bytes_max {
                break;
            }
        }
        runs.into_values().flatten().take(runs_max).collect()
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
        let LargeRun { partition, batches } = run;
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
