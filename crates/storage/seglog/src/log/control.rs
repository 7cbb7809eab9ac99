//! Metadata changes: creating and dropping partitions, and advancing start offsets. They are journal entries like
//! appends, so a thousand partitions are created with one sync.

use std::sync::Arc;

use model::limits::SEGMENT_BYTES_MAX;
use model::{Offset, PartitionId};
use parking_lot::{Condvar, Mutex};
use wire::segment::SEGMENT_HEADER_BYTES;

use crate::{AppendDone, AppendError, Bounds, PartitionSettings, StoreError};

use super::partition::Partition;
use super::queue::{Change, Item};
use super::{Log, StepOutcome};

/// A handle for waiting until a change is durable or has failed.
#[derive(Debug, Clone, Default)]
pub(super) struct CommitTicket(Arc<TicketState>);

#[derive(Debug, Default)]
struct TicketState {
    result: Mutex<Option<Result<(), AppendError>>>,
    changed: Condvar,
}

impl CommitTicket {
    fn completed() -> Self {
        let ticket = Self::default();
        ticket.complete(Ok(()));
        ticket
    }

    fn complete(&self, result: Result<(), AppendError>) {
        self.0.result.lock().get_or_insert(result);
        self.0.changed.notify_all();
    }

    pub(super) fn result(&self) -> Option<Result<(), StoreError>> {
        self.0
            .result
            .lock()
            .clone()
            .map(|result| result.map_err(store_error))
    }

    /// Blocks until the result is set. Another thread must run the steps.
    pub(super) fn wait(&self) -> Result<(), StoreError> {
        let mut result = self.0.result.lock();
        loop {
            if let Some(result) = result.clone() {
                return result.map_err(store_error);
            }
            self.0.changed.wait(&mut result);
        }
    }
}

/// The sending side of a ticket. Dropping it fails the ticket, so the waiter wakes even if an earlier `done` callback
/// panicked.
struct TicketSender(CommitTicket);

impl Drop for TicketSender {
    fn drop(&mut self) {
        let lost =
            AppendError::Stopped("the change was dropped before it was committed".to_owned());
        self.0.complete(Err(lost));
    }
}

impl Log {
    /// Implements [`crate::Store::create_partitions`], running the steps on the calling thread.
    pub fn create_partitions(
        &self,
        partitions: &[PartitionId],
        settings: PartitionSettings,
    ) -> Result<(), StoreError> {
        let ticket = self.begin_create(partitions, settings)?;
        self.drive(&ticket)
    }

    /// Implements [`crate::Store::drop_partitions`], running the steps on the calling thread.
    pub fn drop_partitions(&self, partitions: &[PartitionId]) -> Result<(), StoreError> {
        let ticket = self.begin_drop(partitions)?;
        self.drive(&ticket)
    }

    /// Implements [`crate::Store::delete_before`], running the steps on the calling thread.
    pub fn delete_before(
        &self,
        partition: PartitionId,
        before: Offset,
    ) -> Result<Bounds, StoreError> {
        let ticket = self.begin_delete_before(partition, before)?;
        self.drive(&ticket)?;
        self.bounds(partition)
            .map_err(|error| StoreError::Invalid(error.to_string()))
    }

    pub(super) fn begin_create(
        &self,
        partitions: &[PartitionId],
        settings: PartitionSettings,
    ) -> Result<CommitTicket, StoreError> {
        let known = self.partitions.read();
        let new = partitions.iter().filter(|id| !known.contains_key(id));
        let partitions_then = known.len() + new.count();
        drop(known);
        let partitions_max = self.options.partitions_max;
        if partitions_then > partitions_max {
            return Err(StoreError::TooMany(format!(
                "a node stores at most {partitions_max} partitions, and this would be number {partitions_then}; delete topics that are no longer needed, or add a node"
            )));
        }

        self.forget_dropped(partitions)?;

        let least = SEGMENT_HEADER_BYTES as u64 + 1;
        let segment_bytes = settings.segment_bytes.clamp(least, SEGMENT_BYTES_MAX);
        let settings = PartitionSettings {
            segment_bytes,
            ..settings
        };

        let change = |id: &PartitionId| {
            let made = || Arc::new(Partition::new(*id, settings, Offset::ZERO));
            (
                self.partition(*id).unwrap_or_else(made),
                Change::Create(settings),
            )
        };
        self.begin(|| {
            let changes = partitions.iter().map(change).collect();
            // Check for pending deletions after looking up the partitions. A drop adds to `garbage` before it removes
            // the partition from the map, so in this order a concurrent drop cannot be missed.
            if self.garbage.lock().holds_any(partitions) {
                return Err(being_dropped());
            }
            Ok(changes)
        })
    }

    pub(super) fn begin_drop(
        &self,
        partitions: &[PartitionId],
    ) -> Result<CommitTicket, StoreError> {
        self.begin(|| {
            let known = partitions.iter().filter_map(|id| self.partition(*id));
            Ok(known.map(|partition| (partition, Change::Drop)).collect())
        })
    }

    pub(super) fn begin_delete_before(
        &self,
        partition: PartitionId,
        before: Offset,
    ) -> Result<CommitTicket, StoreError> {
        let Some(known) = self.partition(partition) else {
            return Err(StoreError::Invalid("no such partition".to_owned()));
        };
        let bounds = known.state.lock().bounds();
        if before > bounds.end {
            let message = format!("offset {before} is past the end {}", bounds.end);
            return Err(StoreError::Invalid(message));
        }
        if before == Offset::ZERO {
            return Ok(CommitTicket::completed());
        }
        // Journal the change even at or below the current start offset. Retention may have advanced the start offset in
        // memory, and such an advance is not durable until the next checkpoint.
        self.begin(|| Ok(vec![(known, Change::Start(before))]))
    }

    /// Builds and queues the changes atomically under the queue lock. The ticket completes when the last change is
    /// durable, which implies that all earlier ones are.
    fn begin(
        &self,
        changes: impl FnOnce() -> Result<Vec<(Arc<Partition>, Change)>, StoreError>,
    ) -> Result<CommitTicket, StoreError> {
        let mut queue = self.queue.lock();
        match queue.check_open() {
            // Accept metadata changes on a full disk: deletions release space, and the journal reserves room for them.
            Err(AppendError::Full) if self.has_begun() => {}
            open => open.map_err(store_error)?,
        }
        let changes = changes()?;

        let ticket = CommitTicket::default();
        let promise = TicketSender(ticket.clone());
        let mut done: Option<AppendDone> = Some(Box::new(move |result| promise.0.complete(result)));

        // Iterate in reverse, so that the last change to be queued takes the callback.
        let mut items = Vec::with_capacity(changes.len());
        for (partition, change) in changes.into_iter().rev() {
            match change {
                Change::Drop if !partition.begin_drop() => continue,
                // No change may follow a partition's drop. Otherwise, once a checkpoint covered the drop, recovery
                // would find a change to an unknown partition.
                Change::Create(_) | Change::Start(_) if partition.is_dropping() => {
                    return Err(being_dropped());
                }
                _ => items.push(Item {
                    partition,
                    change,
                    done: done.take(),
                }),
            }
        }

        items.into_iter().rev().for_each(|item| queue.push(item));
        drop(queue);
        self.wakes.commit.notify();

        match done {
            None => Ok(ticket),
            // No change was queued, so there is nothing to wait for.
            Some(_) => Ok(CommitTicket::completed()),
        }
    }

    /// Waits until the files of dropped partitions with these ids are removed, so that recreated partitions start
    /// clean.
    fn forget_dropped(&self, partitions: &[PartitionId]) -> Result<(), StoreError> {
        self.run_background_steps_while(|| self.garbage.lock().holds_any(partitions))
    }

    /// Runs the background steps until the work that the caller is waiting for is done, or the log is full or stopped.
    pub(super) fn run_background_steps_while(
        &self,
        is_pending: impl Fn() -> bool,
    ) -> Result<(), StoreError> {
        while is_pending() {
            // Wait for a commit in progress. The flush step sees only finished groups.
            drop(self.journal.lock());
            // A round without progress is not necessarily a failure: another thread may have run the step that unblocks the
            // next round.
            if self.run_background_steps() != StepOutcome::Worked && is_pending() {
                if let Some(reason) = self.poison.reason() {
                    return Err(StoreError::Stopped(reason));
                }
                self.queue.lock().check_open().map_err(store_error)?;
            }
        }
        Ok(())
    }

    fn drive(&self, ticket: &CommitTicket) -> Result<(), StoreError> {
        loop {
            if let Some(result) = ticket.result() {
                return result;
            }
            let progress = match self.append_step() {
                StepOutcome::Blocked => self.run_background_steps(),
                progress => progress,
            };
            if progress != StepOutcome::Worked && ticket.result().is_none() {
                let reason = self.poison.reason();
                return Err(reason.map_or(StoreError::Full, StoreError::Stopped));
            }
        }
    }

    /// Runs each step that can unblock a commit.
    pub(super) fn run_background_steps(&self) -> StepOutcome {
        let steps = [
            Self::flush_step,
            Self::checkpoint_step,
            Self::make_journal_step,
        ];
        if steps.map(|step| step(self)).contains(&StepOutcome::Worked) {
            StepOutcome::Worked
        } else {
            StepOutcome::Blocked
        }
    }
}

fn being_dropped() -> StoreError {
    StoreError::Invalid("the partition is being dropped".to_owned())
}

fn store_error(error: AppendError) -> StoreError {
    match error {
        AppendError::Full => StoreError::Full,
        AppendError::Stopped(reason) => StoreError::Stopped(reason),
        other => StoreError::Invalid(other.to_string()),
    }
}
