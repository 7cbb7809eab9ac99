//! Clean shutdown: commits the queue, flushes the backlog, and writes a checkpoint marked as clean.

use std::sync::atomic::Ordering;

use crate::AppendError;

use super::checkpoint::CheckpointMode;
use super::queue::RejectScope;
use super::{Log, StepOutcome};

impl Log {
    /// Completes the queued changes and shuts down cleanly. Later changes are rejected, but reads still work.
    pub fn close(&self) {
        if self.closed.swap(true, Ordering::AcqRel) {
            return;
        }
        self.refuse_new();
        self.commit_rest();
        self.mark_durable_end();
        // Flush the backlog. Run a checkpoint in between only if the flush is blocked, because the final checkpoint
        // follows anyway.
        let advance = || {
            self.restore_partial_reserve();
            [Self::flush_step, Self::checkpoint_step]
                .iter()
                .any(|step| step(self) == StepOutcome::Worked)
        };
        while self.unflushed().is_some() && advance() {}
        if self.unflushed().is_none() {
            self.save(CheckpointMode::Closing);
        }
        // Recreate the reserve file. Otherwise another program could use its space, and after a restart no topic could
        // be dropped on the full disk.
        self.restore_partial_reserve();
    }

    /// Rejects new changes. Queued changes are still committed.
    pub(super) fn refuse_new(&self) {
        self.queue.lock().stop(closed());
    }

    /// Returns the unflushed bytes, or `None` if the backlog is empty. Groups without batches yield `Some(0)`.
    pub(super) fn unflushed(&self) -> Option<usize> {
        let backlog = self.backlog.lock();
        (!backlog.groups.is_empty()).then_some(backlog.bytes)
    }

    /// Commits as much of the queue as possible, and fails the rest.
    fn commit_rest(&self) {
        loop {
            match self.append_step() {
                StepOutcome::Worked => {}
                StepOutcome::Blocked if self.run_background_steps() == StepOutcome::Worked => {}
                _ => break,
            }
        }
        self.refuse(&self.journal.lock(), closed(), RejectScope::All);
    }
}

fn closed() -> AppendError {
    AppendError::Stopped("it was closed".to_owned())
}
