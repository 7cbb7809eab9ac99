//! The in-place step: writes large appends once, straight to their segments, instead of through the journal.
//!
//! A large run (the queued appends of one partition) is written beyond its segment's end and synced, while the commits
//! of other partitions continue. Only then does the journal record the segment's new extent (its valid length and end
//! offset), so recovery does not need to verify the run. A run without such a journal entry was never acknowledged, and
//! is truncated like any other data beyond the durable end.
//!
//! Steps for different partitions run concurrently, so that the disk syncs one run while the next is copied. A run that
//! cannot be written in place immediately goes through the journal instead.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::DiskFile;

use super::poison::Failure;
use super::queue::LargeRun;
use super::segment::{PendingExtension, Segment};
use super::{Log, StepOutcome};

type ClaimedRun = (PendingExtension, Arc<dyn DiskFile>);

impl Log {
    /// Writes the oldest large run of queued appends directly to its segment, and syncs it. Then queues the segment's
    /// new extent for the next journal group.
    pub fn in_place_step(&self) -> StepOutcome {
        // The checkpoint lock excludes other syncs of the segment. That is needed because if a file is synced twice
        // concurrently, only one sync reports a writeback error. The lock has a second purpose if a full disk fails
        // this run during the write. Leaving the disk-full state needs this lock, so no new append can be accepted
        // and flushed to the file positions that this step is still writing.
        let no_checkpoint = self.checkpointing.try_read();
        if self.poison.is_set() {
            return StepOutcome::Idle;
        }
        let Some(run) = self.queue.lock().begin_run(self.options.group_commit_bytes) else {
            return StepOutcome::Idle;
        };

        self.wants_extents.store(true, Ordering::Relaxed);
        let extension = match no_checkpoint.as_ref().map(|_| self.write_run(&run)) {
            Some(Ok(extension)) => extension,
            // A checkpoint is running, or the disk is full. Let the run go through the journal, whose space is already
            // allocated.
            None | Some(Err(Failure::Full)) => None,
            Some(Err(Failure::Fatal(reason))) => return self.fail(reason),
        };

        self.queue.lock().finish_run(run, extension);
        self.wakes.commit.notify();
        StepOutcome::Worked
    }

    /// Returns `None` if the run's segment cannot be extended now.
    fn write_run(&self, run: &LargeRun) -> Result<Option<PendingExtension>, Failure> {
        let Some((extension, file)) = self.claim(run)? else {
            return Ok(None);
        };
        let written = if run.expects_reads {
            extension.write(&*file, self.options.send_from_bytes)
        } else {
            extension.write_uncached(&*file)
        };
        written.map_err(|error| Failure::of_write("cannot write a segment", &error))?;

        let synced = file.sync_data();
        synced.map_err(|error| Failure::fatal("cannot sync a segment", error))?;
        Ok(Some(extension))
    }

    /// Flushes the partition's earlier batches, and reserves the end of its active segment for the run. The flush step
    /// then has nothing to write to that segment until the run is committed.
    fn claim(&self, run: &LargeRun) -> Result<Option<ClaimedRun>, Failure> {
        let flushing = &mut *self.flushing.lock();
        if self.flush_partition(flushing, &run.partition, u64::MAX)? == StepOutcome::Blocked {
            return Ok(None);
        }

        let state = run.partition.state.lock();
        let segment_bytes = self.roll_bytes(&state);
        let active = state.segments.values().next_back();
        let Some(segment) = active.filter(|it| self.is_extensible(it, segment_bytes)) else {
            return Ok(None);
        };
        let limit = self.allocation_limit(segment, &run.batches, segment_bytes);
        let Some(extension) = PendingExtension::claim(segment, run.batches.clone(), limit) else {
            return Ok(None);
        };
        drop(state);

        let file = self.file_to_append(flushing, &extension.segment)?;
        Ok(file.map(|file| (extension, file)))
    }

    /// Returns true if recovery could apply a new extent to the segment, which requires a checkpoint that lists the
    /// segment.
    ///
    /// If no checkpoint lists the segment yet, requests one. The request is skipped if segments are smaller than
    /// journal files, because such small segments would cause too many checkpoints.
    fn is_extensible(&self, segment: &Segment, segment_bytes: u64) -> bool {
        let is_checkpointed = segment.is_checkpointed();
        if !is_checkpointed && segment_bytes >= self.options.journal_file_bytes {
            self.wakes.checkpoint.notify();
        }
        is_checkpointed
    }
}
