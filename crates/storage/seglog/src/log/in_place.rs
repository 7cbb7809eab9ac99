//! Writes large appends once: straight to their segments, instead of through the journal.
//!
//! A *run* is one partition's appends in a group. A large run is written beyond its segment's end and synced. Only then
//! does the journal record the segment's new extent, so recovery needs no check of the run. A run without that entry
//! was never acknowledged, and is truncated like any other data beyond the durable end.
//!
//! A run that cannot take this path at once goes through the journal.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::PartitionId;
use sorted::SortedMap;

use crate::{AppendDone, DiskFile};

use super::flush::FlushState;
use super::partition::Partition;
use super::poison::Failure;
use super::queue::{Change, Item};
use super::segment::{Extension, Segment};
use super::stored::StoredBatch;
use super::{Log, StepOutcome};

/// The large runs of a group must total this many minimum runs, to make up for the additional round of syncs.
const GROUP_RUNS_MIN: usize = 4;
/// The largest flush backlog, in groups, that a commit writes ahead of its runs.
const BACKLOG_GROUPS_MAX: usize = 2;
const SYNCS_AT_ONCE: usize = 4;

type ClaimedRun = (Extension, Arc<dyn DiskFile>);

struct Run {
    partition: Arc<Partition>,
    batches: Vec<StoredBatch>,
}

impl Log {
    /// Writes and syncs the large runs of a group, and replaces each by one [`Change::Extend`]. An error has poisoned
    /// the log.
    ///
    /// The caller holds the journal lock, so the locks that precede it are only tried.
    pub(super) fn write_in_place(&self, items: &mut Vec<Item>) -> Result<(), String> {
        let runs = large_runs(items, self.options.in_place_from_bytes);
        if runs.is_empty() {
            return Ok(());
        }
        self.wants_extents.store(true, Ordering::Relaxed);
        // Excludes other syncs of segments: of two concurrent syncs of a file, only one reports a writeback error.
        let Some(_checkpointing) = self.checkpointing.try_lock() else {
            return Ok(());
        };
        match self.write_runs(runs) {
            Ok(extensions) => replace_runs(items, extensions),
            // The journal's space is already allocated.
            Err(Failure::Full) => {}
            Err(Failure::Fatal(reason)) => {
                self.poison.set(reason.clone());
                return Err(reason);
            }
        }
        Ok(())
    }

    fn write_runs(&self, runs: Vec<Run>) -> Result<Vec<Extension>, Failure> {
        let (extensions, files): (Vec<_>, Vec<_>) = self.claim_all(runs)?.into_iter().unzip();
        for (extension, file) in extensions.iter().zip(&files) {
            extension
                .write(&**file, self.options.send_from_bytes)
                .map_err(|error| Failure::of_write("cannot write a segment", &error))?;
        }
        let synced = self.disk.sync_files(&files, SYNCS_AT_ONCE);
        synced.map_err(|error| Failure::fatal("cannot sync a segment", error))?;
        Ok(extensions)
    }

    fn claim_all(&self, runs: Vec<Run>) -> Result<Vec<ClaimedRun>, Failure> {
        let mut claimed = Vec::new();
        let backlog = self.backlog.lock().bytes;
        if !self.poison.is_set()
            && backlog <= BACKLOG_GROUPS_MAX * self.options.group_commit_bytes
            && let Some(mut flushing) = self.flushing.try_lock()
        {
            // The files stay open until they are synced.
            for run in runs.into_iter().take(self.options.read_files_max()) {
                claimed.extend(self.claim(&mut flushing, run)?);
            }
        }
        Ok(claimed)
    }

    /// Flushes the partition's earlier batches, and claims the end of its active segment. The flush step then has
    /// nothing to write there until the next commit.
    fn claim(
        &self,
        flushing: &mut FlushState,
        Run { partition, batches }: Run,
    ) -> Result<Option<ClaimedRun>, Failure> {
        if self.flush_partition(flushing, &partition, u64::MAX)? == StepOutcome::Blocked {
            return Ok(None);
        }
        let state = partition.state.lock();
        let segment_bytes = self.roll_bytes(&state);
        let active = state.segments.values().next_back();
        let Some(segment) = active.filter(|it| self.is_extensible(it, segment_bytes)) else {
            return Ok(None);
        };
        let limit = self.allocation_limit(segment, &batches, segment_bytes);
        let Some(extension) = Extension::claim(segment, batches, limit) else {
            return Ok(None);
        };
        drop(state);
        let file = self.file_to_append(flushing, &extension.segment)?;
        Ok(file.map(|file| (extension, file)))
    }

    /// Returns true if recovery could apply a new extent to the segment. Otherwise requests the checkpoint that it
    /// needs, unless segments are so small that checkpoints would become more frequent than journal files.
    fn is_extensible(&self, segment: &Segment, segment_bytes: u64) -> bool {
        let is_checkpointed = segment.is_checkpointed();
        if !is_checkpointed && segment_bytes >= self.options.journal_file_bytes {
            self.wakes.checkpoint.notify();
        }
        is_checkpointed
    }
}

/// Returns the runs of at least `bytes_min` bytes, of the partitions that have no other change in the group.
fn large_runs(items: &[Item], bytes_min: usize) -> Vec<Run> {
    let total_min = bytes_min.saturating_mul(GROUP_RUNS_MIN);
    if items.iter().map(Item::frame_bytes).sum::<usize>() < total_min {
        return Vec::new();
    }
    let mut changes: SortedMap<PartitionId, Vec<&Item>> = SortedMap::new();
    for item in items {
        changes.entry(item.partition.id).or_default().push(item);
    }
    let mut total = 0;
    let runs = changes.into_values().filter_map(|items| {
        let bytes: usize = items.iter().map(|item| item.frame_bytes()).sum();
        let partition = Arc::clone(&items.first().filter(|_| bytes >= bytes_min)?.partition);
        let batches = items.iter().map(|item| match &item.change {
            Change::Append(stored) => Some(stored.clone()),
            _ => None,
        });
        let batches = batches.collect::<Option<_>>()?;
        total += bytes;
        Some(Run { partition, batches })
    });
    let runs = runs.collect();
    if total >= total_min { runs } else { Vec::new() }
}

/// Replaces the appends of each extended partition by one item, which calls their callbacks in order.
fn replace_runs(items: &mut Vec<Item>, extensions: Vec<Extension>) {
    for extension in extensions {
        let id = extension.segment.partition;
        let run = items.extract_if(.., |item| item.partition.id == id);
        let run: Vec<Item> = run.collect();
        let Some(partition) = run.first().map(|item| Arc::clone(&item.partition)) else {
            continue;
        };
        let dones: Vec<AppendDone> = run.into_iter().filter_map(|item| item.done).collect();
        items.push(Item {
            partition,
            change: Change::Extend(extension),
            done: Some(Box::new(move |result| {
                dones.into_iter().for_each(|done| done(result.clone()));
            })),
        });
    }
}
