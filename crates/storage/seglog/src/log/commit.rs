//! The commit step: writes queued changes to the journal as one group (group commit).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::backlog::{CommittedGroup, SMALL_BACKLOG_BYTES};
use super::group::group_bytes;
use super::journal::{Journal, JournalSpace, WrittenGroup};
use super::partition::Partition;
use super::poison::Failure;
use super::queue::{Change, Item, RejectScope};
use super::waits::WaitReason;
use super::{Log, StepOutcome};

struct GroupLimits {
    room: u64,
    /// The maximum total size of the frames.
    frames: usize,
}

impl Log {
    /// Runs the in-place step and then the commit step, for an owner that does not run them on separate threads.
    pub fn append_step(&self) -> StepOutcome {
        match (self.in_place_step(), self.commit_step()) {
            (in_place, StepOutcome::Idle) => in_place,
            (_, commit) => commit,
        }
    }

    /// Makes the next group durable and readable, and calls its `done` callbacks.
    ///
    /// Returns `Blocked` until a flush or a checkpoint has freed space.
    pub fn commit_step(&self) -> StepOutcome {
        let mut journal = self.journal.lock();
        if self.poison.is_set() {
            return StepOutcome::Idle;
        }
        let Some(first) = self.queue.lock().first_frame_bytes() else {
            return StepOutcome::Idle;
        };
        match self.repair(&mut journal) {
            Ok(()) => {}
            Err(Failure::Full) => {
                return self.enter_full_between_groups(&journal, RejectScope::All);
            }
            Err(Failure::Fatal(reason)) => return self.fail_group(&journal, Vec::new(), reason),
        }
        let limits = match self.limits(&mut journal, first, self.is_full()) {
            Ok(limits) => limits,
            Err(blocker) => return self.blocked_by(blocker),
        };
        let items = self.queue.lock().take_group(limits.room, limits.frames);
        if items.is_empty() {
            // Meanwhile, each partition's queued appends have grown large enough to bypass the journal. The in-place
            // step writes them.
            return StepOutcome::Idle;
        }
        self.commit(&mut journal, items)
    }

    /// Writes an empty group after the last non-empty one. Called when the log is idle.
    ///
    /// Recovery treats a corrupt last group as a torn write, and drops it. The empty group proves that its predecessor
    /// was durable, so that corruption of the predecessor is reported instead.
    pub fn mark_durable_end(&self) -> StepOutcome {
        let mut journal = self.journal.lock();
        if self.poison.is_set() || !journal.is_unmarked() {
            return StepOutcome::Idle;
        }
        match self.repair(&mut journal) {
            Ok(()) => {}
            Err(Failure::Full) => return StepOutcome::Blocked,
            Err(Failure::Fatal(reason)) => return self.fail_group(&journal, Vec::new(), reason),
        }
        match self.limits(&mut journal, 0, true) {
            Ok(_) => self.commit(&mut journal, Vec::new()),
            Err(blocker) => self.blocked_by(blocker),
        }
    }

    /// Returns the size limits of the next group, or the reason why the group must wait. `first` is the size of the
    /// group's first frame in bytes. See [`Journal::make_room`] for `use_reserved`.
    fn limits(
        &self,
        journal: &mut Journal,
        first: usize,
        use_reserved: bool,
    ) -> Result<GroupLimits, WaitReason> {
        let needed = group_bytes(1, first);
        // An empty backlog admits one batch of any size. Metadata changes have no frame (`first` is 0), and are always
        // admitted: on a full disk the backlog cannot be flushed, and some of these changes free space.
        let most = self.options.unflushed_bytes_max;
        let Some(free) = self.backlog.lock().room(most, first) else {
            return Err(WaitReason::Flushing);
        };
        let frames = self.options.group_commit_bytes.min(free);
        match journal.make_room(needed, self.covered(), use_reserved) {
            JournalSpace::Bytes(room) => Ok(GroupLimits { room, frames }),
            JournalSpace::None => Err(WaitReason::Journal),
        }
    }

    /// Wakes the steps that can unblock the commit.
    fn blocked_by(&self, blocker: WaitReason) -> StepOutcome {
        self.waits.blocked_by(blocker);
        self.wakes.flush.notify();
        if blocker == WaitReason::Journal {
            self.wakes.checkpoint.notify();
            self.wakes.journal.notify();
        }
        StepOutcome::Blocked
    }

    fn commit(&self, journal: &mut Journal, items: Vec<Item>) -> StepOutcome {
        match journal.write(&items) {
            Ok(written) => self.committed(journal, &written, items),
            Err(Failure::Full) => self.commit_with_reserve(journal, items),
            Err(Failure::Fatal(reason)) => self.fail_group(journal, items, reason),
        }
    }

    /// Applies a durable group, unless the log was poisoned during the write.
    pub(super) fn committed(
        &self,
        journal: &Journal,
        written: &WrittenGroup,
        items: Vec<Item>,
    ) -> StepOutcome {
        if let Some(reason) = self.poison.reason() {
            return self.fail_group(journal, items, reason);
        }
        self.apply(written, items);
        // Request a checkpoint at most once per journal file. Otherwise a nearly empty checkpoint would follow the one
        // that is running.
        if written.begins_file && journal.is_checkpoint_due(self.covered()) {
            self.wakes.checkpoint.notify();
        }
        let is_ending = journal.is_file_ending();
        let was_ending = self.is_file_ending.swap(is_ending, Ordering::Relaxed);
        if written.needs_next_file || is_ending && !was_ending {
            self.wakes.journal.notify();
        }
        StepOutcome::Worked
    }

    /// Applies a durable group to the partitions, then calls its `done` callbacks.
    pub(super) fn apply(&self, written: &WrittenGroup, items: Vec<Item>) {
        let mut dones = Vec::with_capacity(items.len());
        let mut appended: Vec<Arc<Partition>> = Vec::new();
        let mut bytes = 0;
        for item in items {
            bytes += item.frame_bytes();
            // Remove only adjacent duplicates here. The flush step removes the rest.
            let repeated = appended
                .last()
                .is_some_and(|last| Arc::ptr_eq(last, &item.partition));
            if item.is_append() && !repeated {
                appended.push(Arc::clone(&item.partition));
            }
            self.apply_change(written.sequence, &item.partition, item.change);
            dones.extend(item.done);
        }

        // Hold the backlog lock from here on. After `end_commits`, the in-place step may flush these batches and subtract
        // them from the backlog, which must not happen before they are added.
        let mut backlog = self.backlog.lock();
        let ready_runs = self.queue.lock().end_commits(&appended);
        for _ in 0..ready_runs {
            self.wakes.in_place.notify();
        }
        let unflushed = backlog.push(CommittedGroup {
            sequence: written.sequence,
            end: written.end,
            bytes,
            partitions: appended,
        });
        drop(backlog);

        for done in dones {
            done(Ok(()));
        }

        // Wake the flush thread when the backlog becomes non-empty, when it reaches `SMALL_BACKLOG_BYTES`, or when it
        // is large enough to flush immediately. At other sizes, the thread is already waiting for its timer.
        let has_grown = (unflushed - bytes..unflushed).contains(&(SMALL_BACKLOG_BYTES - 1));
        let has_begun = unflushed == bytes;
        let is_large = unflushed >= self.options.flush_from_bytes();
        if has_begun || has_grown || is_large {
            self.wakes.flush.notify();
        }
    }

    /// Applies one durable change. Recovery also uses this to replay the journal.
    pub(super) fn apply_change(&self, sequence: u64, partition: &Arc<Partition>, change: Change) {
        match change {
            Change::Append(stored) => partition.state.lock().commit(sequence, stored),
            Change::Extend(extension) => partition.state.lock().extend(extension),
            Change::Create(settings) => {
                let known = Arc::clone(
                    self.partitions
                        .write()
                        .entry(partition.id)
                        .or_insert_with(|| Arc::clone(partition)),
                );
                known.state.lock().settings = settings;
            }
            Change::Drop => self.forget(partition, sequence),
            Change::Start(start) => self.move_start(partition, start),
        }
    }

    /// Poisons the log after a failed group write, whose outcome is unknown. The group's callbacks fail before those of
    /// the queue, and no new change is accepted in between.
    pub(super) fn fail_group(
        &self,
        journal: &Journal,
        items: Vec<Item>,
        reason: String,
    ) -> StepOutcome {
        self.poison.set(reason);
        let error = self.queue.lock().stop(self.poison.error());
        for done in items.into_iter().filter_map(|item| item.done) {
            done(Err(error.clone()));
        }
        self.fail_between_groups(journal)
    }
}
