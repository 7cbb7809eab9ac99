//! The in-place step: writes large appends once, straight to their segments, instead of through the journal.
//!
//! A large run (the queued appends of one partition) is written beyond its segment's end and synced, while the commits
//! of other partitions continue. Only then does the journal record the segment's new extent (its valid length and end
//! offset), so recovery does not need to verify the run. A run without such a journal entry was never acknowledged, and
//! is truncated like any other data beyond the durable end.
//!
//! A run that cannot be written in place immediately goes through the journal instead.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::DiskFile;

use super::flush::FlushState;
use super::poison::Failure;
use super::queue::LargeRun;
use super::segment::{PendingExtension, Segment};
use super::{Log, StepOutcome};

const SYNCS_AT_ONCE: usize = 4;

type ClaimedRun = (PendingExtension, Arc<dyn DiskFile>);

impl Log {
    /// Writes the oldest large runs of queued appends directly to their segments, and syncs them. Then queues the
    /// segments' new extents for the next journal group.
    pub fn in_place_step(&self) -> StepOutcome {
        let _alone = self.writing_in_place.lock();
        // The checkpoint lock excludes other syncs of segments. That is needed because if a file is synced twice
        // concurrently, only one sync reports a writeback error. The lock has a second purpose if a full disk fails
        // these runs during the write. Leaving the disk-full state needs this lock, so no new append can be accepted
        // and flushed to the file positions that this step is still writing.
        let checkpointing = self.checkpointing.try_lock();

        let queue = self.queue.lock();
        let stops = queue.stops();
        // The files stay open until they are synced.
        let files_max = self.options.read_files_max();
        let runs = queue.large_runs(self.options.group_commit_bytes, files_max);
        drop(queue);
        if runs.is_empty() || self.poison.is_set() {
            return StepOutcome::Idle;
        }

        self.wants_extents.store(true, Ordering::Relaxed);
        let mut extensions = match checkpointing.as_ref().map(|_| self.write_runs(&runs)) {
            Some(Ok(extensions)) => extensions,
            // A checkpoint is running, or the disk is full. Let the runs go through the journal, whose space is already
            // allocated.
            None | Some(Err(Failure::Full)) => Vec::new(),
            Some(Err(Failure::Fatal(reason))) => return self.fail(reason),
        };

        let mut queue = self.queue.lock();
        if queue.stops() == stops {
            for run in runs.into_iter().rev() {
                let extension = extensions.pop_if(|it| it.segment.partition == run.partition.id);
                queue.finish_run(run, extension);
            }
        }
        drop(queue);

        self.wakes.commit.notify();
        StepOutcome::Worked
    }

    /// Returns the extensions in the order of their runs.
    fn write_runs(&self, runs: &[LargeRun]) -> Result<Vec<PendingExtension>, Failure> {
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

    fn claim_all(&self, runs: &[LargeRun]) -> Result<Vec<ClaimedRun>, Failure> {
        let mut flushing = self.flushing.lock();
        let claimed = runs.iter().map(|run| self.claim(&mut flushing, run));
        claimed.filter_map(Result::transpose).collect()
    }

    /// Flushes the partition's earlier batches, and reserves the end of its active segment for the run. The flush step
    /// then has nothing to write to that segment until the run is committed.
    fn claim(
        &self,
        flushing: &mut FlushState,
        LargeRun { partition, batches }: &LargeRun,
    ) -> Result<Option<ClaimedRun>, Failure> {
        if self.flush_partition(flushing, partition, u64::MAX)? == StepOutcome::Blocked {
            return Ok(None);
        }
        let state = partition.state.lock();
        let segment_bytes = self.roll_bytes(&state);
        let active = state.segments.values().next_back();
        let Some(segment) = active.filter(|it| self.is_extensible(it, segment_bytes)) else {
            return Ok(None);
        };
        let limit = self.allocation_limit(segment, batches, segment_bytes);
        let Some(extension) = PendingExtension::claim(segment, batches.clone(), limit) else {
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
