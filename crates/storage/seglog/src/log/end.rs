//! Sets the log end offset: truncates a replica that diverged from its leader, or resets it to the leader's start
//! offset.
//!
//! The change is not journaled. The journal is flushed, the partition's state is changed, and a checkpoint makes the
//! result durable. That checkpoint covers all older batches of the partition, so recovery never replays them. Appends
//! to the partition are rejected until then.

use std::sync::Arc;

use model::{Offset, PartitionId};

use crate::{AppendError, Bounds, StoreError};

use super::checkpoint::CheckpointMode;
use super::partition::Partition;
use super::segment::Segment;
use super::{Log, StepOutcome};

impl Log {
    /// Implements [`crate::Store::set_end`], running the steps on the calling thread.
    pub fn set_end(&self, partition: PartitionId, end: Offset) -> Result<Bounds, StoreError> {
        let known = self.partition(partition).ok_or_else(unknown)?;
        {
            let queue = self.queue.lock();
            if let Err(AppendError::Stopped(reason)) = queue.check_open() {
                return Err(StoreError::Stopped(reason));
            }
            known.close_queue()?;
        }
        let moved = self.move_end(&known, end);
        let _order = self.queue.lock();
        known.reopen_queue(moved.is_ok());
        moved
    }

    fn move_end(&self, partition: &Arc<Partition>, end: Offset) -> Result<Bounds, StoreError> {
        self.flush_all()?;
        if self.poison.is_set() {
            return Err(self.stopped());
        }

        if partition.state.lock().end != end {
            let last = self.shortened(partition, end)?;
            let mut state = partition.state.lock();
            if state.dropped {
                return Err(unknown());
            }
            let removed = state.end_at(end, last);
            self.discard(&state, removed);
        }

        // Checkpoint even if the end is unchanged: an earlier call may have moved it in memory and then failed to
        // checkpoint.
        match self.save(CheckpointMode::Always) {
            StepOutcome::Worked => {}
            StepOutcome::Blocked => return Err(StoreError::Full),
            StepOutcome::Idle => return Err(self.stopped()),
        }

        let state = partition.state.lock();
        if let Some(last) = state.segments.values().next_back() {
            // The index may point past the new end. It is rebuilt on demand.
            let _derivable = self.disk.remove(&last.index_path());
        }
        Ok(state.bounds())
    }

    /// Flushes all groups that are now in the journal, so that the next checkpoint covers them.
    ///
    /// Otherwise recovery could replay a truncated batch. Any group may hold such a batch, even if the batch was
    /// already flushed before a restart.
    fn flush_all(&self) -> Result<(), StoreError> {
        // Wait for a commit in progress to reach the backlog.
        drop(self.journal.lock());
        let last = self
            .backlog
            .lock()
            .groups
            .back()
            .map_or(0, |it| it.sequence);
        self.run_background_steps_while(|| self.backlog.lock().waits_up_to(last))
    }

    /// Returns the truncated version of the segment that contains `end`, if there is one.
    fn shortened(
        &self,
        partition: &Partition,
        end: Offset,
    ) -> Result<Option<Arc<Segment>>, StoreError> {
        let segment = {
            let state = partition.state.lock();
            let before = state.segments.range(..end).next_back();
            let before = before.map(|(_, segment)| Arc::clone(segment));
            before.filter(|it| end < it.extent().end && state.start <= end)
        };
        let Some(segment) = segment else {
            return Ok(None);
        };
        let extent = segment.extent_before(&self.files, end);
        let extent = extent.map_err(|source| StoreError::Io {
            what: format!("cannot read {}", segment.path()),
            source,
        })?;
        let Some(extent) = extent else {
            let message = format!("no batch begins at offset {end}");
            return Err(StoreError::Invalid(message));
        };
        let shorter = Segment::new(segment.partition, segment.base, extent);
        Ok(Some(Arc::new(shorter.of_generation(segment.generation))))
    }
}

fn unknown() -> StoreError {
    StoreError::Invalid("no such partition".to_owned())
}
