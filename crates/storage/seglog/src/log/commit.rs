//! The first step: from the queue into the journal.

use std::sync::Arc;

use super::backlog::Committed;
use super::group::group_bytes;
use super::journal::{Journal, Space, Written};
use super::partition::Partition;
use super::poison::Failure;
use super::queue::{Change, Item, Refused};
use super::waits::Blocker;
use super::{Log, Progress};

/// What the next group may take.
struct Limits {
    /// Bytes left in the journal file.
    room: u64,
    /// Bytes of frames.
    frames: usize,
}

impl Log {
    /// Makes the next group durable and readable, and calls its `done`s.
    ///
    /// `Blocked` until a flush step or a checkpoint has made room.
    pub fn commit_step(&self) -> Progress {
        let mut journal = self.journal.lock();
        if self.poison.is_set() {
            return Progress::Idle;
        }
        let Some(first) = self.queue.lock().first_frame_bytes() else {
            return Progress::Idle;
        };
        match self.repair(&mut journal) {
            Ok(()) => {}
            Err(Failure::Full) => return self.enter_full_between_groups(&journal, Refused::All),
            Err(Failure::Fatal(reason)) => return self.fail_group(&journal, Vec::new(), reason),
        }
        let limits = match self.limits(&mut journal, first, self.is_full()) {
            Ok(limits) => limits,
            Err(blocker) => return self.blocked_by(blocker),
        };
        let items = self.queue.lock().take_group(limits.room, limits.frames);
        if items.is_empty() {
            // Refused meanwhile.
            return Progress::Idle;
        }
        self.commit(&mut journal, items)
    }

    /// Writes a group of nothing behind the last one, if that is not marked yet: later damage to
    /// the last acknowledged group can then be told from a torn write. Cheap; called when no
    /// appends come.
    pub fn mark_durable_end(&self) -> Progress {
        let mut journal = self.journal.lock();
        if self.poison.is_set() || !journal.is_unmarked() {
            return Progress::Idle;
        }
        match self.repair(&mut journal) {
            Ok(()) => {}
            Err(Failure::Full) => return Progress::Blocked,
            Err(Failure::Fatal(reason)) => return self.fail_group(&journal, Vec::new(), reason),
        }
        match self.limits(&mut journal, 0, true) {
            Ok(_) => self.commit(&mut journal, Vec::new()),
            Err(blocker) => self.blocked_by(blocker),
        }
    }

    /// What the next group may take if its first frame has `first` bytes, or which step has to come first. See
    /// [`Journal::make_room`] for `to_the_end`.
    fn limits(
        &self,
        journal: &mut Journal,
        first: usize,
        to_the_end: bool,
    ) -> Result<Limits, Blocker> {
        let needed = group_bytes(1, first);
        // Whatever the limit, a single batch must get through once nothing is before it. Changes
        // without a frame always do: on a full disk nothing is flushed, and some of them make room.
        let most = self.options.unflushed_bytes_max;
        let Some(free) = self.backlog.lock().room(most, first) else {
            return Err(Blocker::Flushing);
        };
        let frames = self.options.group_commit_bytes.min(free);
        match journal.make_room(needed, self.covered(), to_the_end) {
            Space::Bytes(room) => Ok(Limits { room, frames }),
            Space::None => Err(Blocker::Journal),
        }
    }

    /// Wakes those who can make room.
    fn blocked_by(&self, blocker: Blocker) -> Progress {
        self.waits.blocked_by(blocker);
        self.wakes.flush.notify();
        if blocker == Blocker::Journal {
            self.wakes.checkpoint.notify();
            self.wakes.journal.notify();
        }
        Progress::Blocked
    }

    fn commit(&self, journal: &mut Journal, items: Vec<Item>) -> Progress {
        match journal.write(&items) {
            Ok(written) => self.committed(journal, &written, items),
            Err(Failure::Full) => self.commit_with_reserve(journal, items),
            Err(Failure::Fatal(reason)) => self.fail_group(journal, items, reason),
        }
    }

    /// A group is durable. It counts, unless the log has failed meanwhile.
    pub(super) fn committed(
        &self,
        journal: &Journal,
        written: &Written,
        items: Vec<Item>,
    ) -> Progress {
        if let Some(reason) = self.poison.reason() {
            return self.fail_group(journal, items, reason);
        }
        self.apply(written, items);
        // Once a file, so that a checkpoint under way is not followed by one of little use.
        if written.begins_file && journal.is_checkpoint_due(self.covered()) {
            self.wakes.checkpoint.notify();
        }
        if written.needs_next_file {
            self.wakes.journal.notify();
        }
        Progress::Worked
    }

    /// Makes a durable group take effect, then tells those who wait for it.
    pub(super) fn apply(&self, written: &Written, items: Vec<Item>) {
        let mut dones = Vec::with_capacity(items.len());
        let mut appended: Vec<Arc<Partition>> = Vec::new();
        let mut bytes = 0;
        for item in items {
            bytes += item.frame_bytes();
            // Neighbours are often of one partition; flushing tells the others apart.
            let repeated = appended
                .last()
                .is_some_and(|last| Arc::ptr_eq(last, &item.partition));
            if matches!(item.change, Change::Append(_)) && !repeated {
                appended.push(Arc::clone(&item.partition));
            }
            self.apply_change(written.sequence, &item.partition, item.change);
            dones.extend(item.done);
        }
        let unflushed = self.backlog.lock().push(Committed {
            sequence: written.sequence,
            end: written.end,
            bytes,
            partitions: appended,
        });
        for done in dones {
            done(Ok(()));
        }
        // In between the flush step need not be woken: it comes by itself after a while.
        if unflushed >= self.options.flush_from_bytes() || unflushed == bytes {
            self.wakes.flush.notify();
        }
    }

    /// Makes one durable change take effect; a start replays the journal through it too.
    pub(super) fn apply_change(&self, sequence: u64, partition: &Arc<Partition>, change: Change) {
        match change {
            Change::Append(stored) => partition.state.lock().commit(sequence, stored),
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

    /// The group is not durable, or nobody knows: the log ends here. Its `done`s come before those
    /// of the queue, and nothing new is taken in between.
    pub(super) fn fail_group(
        &self,
        journal: &Journal,
        items: Vec<Item>,
        reason: String,
    ) -> Progress {
        self.poison.set(reason);
        let error = self.queue.lock().stop(self.poison.error());
        for done in items.into_iter().filter_map(|item| item.done) {
            done(Err(error.clone()));
        }
        self.fail_between_groups(journal)
    }
}
