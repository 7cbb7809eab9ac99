//! Handles a full disk, and resumes when there is space again.
//!
//! Appends are rejected while the disk is full. The *reserve*, a placeholder file, is deleted to make room for the writes
//! that free space: the journal group that drops a partition, and the checkpoint that releases its files. Even overwrites
//! may need space, because of copy-on-write or reflinks.

use std::io;
use std::sync::atomic::Ordering;

use crate::{AppendError, StepOutcome};

use super::Log;
use super::checkpoint::{self, CheckpointState};
use super::group::GROUP_ALIGN;
use super::journal::Journal;
use super::poison::Failure;
use super::queue::{Item, RejectScope};
use super::waits::WaitReason;

const RESERVE_FILE: &str = "reserve";
const UNFINISHED: &str = "reserve.new";

impl Log {
    /// Enters the disk-full state, in which queued and new appends are rejected.
    pub(super) fn enter_full(&self) -> StepOutcome {
        self.enter_full_between_groups(&self.journal.lock(), RejectScope::Appends)
    }

    /// Like [`Self::enter_full`], for a caller that holds the journal lock. `refused` selects the queued changes to
    /// fail.
    pub(super) fn enter_full_between_groups(
        &self,
        journal: &Journal,
        refused: RejectScope,
    ) -> StepOutcome {
        self.waits.blocked_by(WaitReason::Space);
        let was_full = self.is_full();
        self.refuse(journal, AppendError::Full, refused);
        if self.is_full() && !was_full {
            // Wake the flush thread, which polls for free space.
            self.wakes.flush.notify();
        }
        StepOutcome::Blocked
    }

    pub(super) fn is_full(&self) -> bool {
        self.queue.lock().is_full()
    }

    /// Leaves the disk-full state if a checkpoint succeeds and the reserve can be recreated. Requiring room for a whole
    /// reserve keeps the log from alternating between full and not full.
    pub(super) fn try_leave_full(&self) -> StepOutcome {
        let stops = self.queue.lock().stops();
        if self.checkpoint_step() == StepOutcome::Blocked || self.poison.is_set() {
            return StepOutcome::Blocked;
        }
        if self.make_reserve(&self.checkpointing.write()).is_err() {
            return StepOutcome::Blocked;
        }
        self.queue.lock().resume(stops);
        self.wakes.commit.notify();
        StepOutcome::Worked
    }

    /// Handles a group whose journal write hit a full disk, which can happen on a copy-on-write file system. Appends
    /// are rejected; metadata changes are retried with the reserve's space.
    pub(super) fn commit_with_reserve(
        &self,
        journal: &mut Journal,
        items: Vec<Item>,
    ) -> StepOutcome {
        let has_appends = items.iter().any(Item::is_append);
        let written = self
            .release_reserve()
            // Overwrite the torn group before failing its callers, so that recovery cannot resurrect a rejected batch.
            .and_then(|()| self.repair(journal))
            .and_then(|()| match &*items {
                [] => Ok(None),
                _ if has_appends || !journal.has_room_for(&items) => Ok(None),
                changes => journal.write(changes).map(Some),
            });

        match written {
            Ok(Some(written)) => {
                self.enter_full_between_groups(journal, RejectScope::Appends);
                self.committed(journal, &written, items)
            }
            Ok(None) => {
                self.queue.lock().put_back(items);
                self.enter_full_between_groups(journal, RejectScope::Appends);
                // The metadata changes stay queued for the next group.
                StepOutcome::Worked
            }
            Err(Failure::Full) => {
                self.queue.lock().put_back(items);
                self.enter_full_between_groups(journal, RejectScope::All)
            }
            Err(Failure::Fatal(reason)) => self.fail_group(journal, items, reason),
        }
    }

    /// Writes an empty group over the remains of a group whose write failed on a full disk.
    pub(super) fn repair(&self, journal: &mut Journal) -> Result<(), Failure> {
        if !journal.is_torn() {
            return Ok(());
        }
        let written = match journal.write(&[]) {
            Err(Failure::Full) => {
                self.release_reserve()?;
                journal.write(&[])?
            }
            written => written?,
        };
        self.apply(&written, Vec::new());
        Ok(())
    }

    /// Runs a checkpoint write. On a full disk, enters the disk-full state so that appends cannot use the freed space,
    /// deletes the reserve, and retries once.
    pub(super) fn with_reserve<T>(
        &self,
        mut write: impl FnMut() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        match write() {
            Err(Failure::Full) => {
                self.enter_full();
                self.release_reserve()?;
                write()
            }
            other => other,
        }
    }

    pub(super) fn release_reserve(&self) -> Result<(), Failure> {
        self.reserve_released.store(true, Ordering::Relaxed);
        let freed = self.disk.remove(RESERVE_FILE);
        freed.map_err(|error| Failure::of_write("cannot free the reserve", &error))
    }

    /// Recreates as much of a deleted reserve as fits. Call this before flushing. Otherwise the flush would use up the
    /// space that the next partition drop needs.
    pub(super) fn restore_partial_reserve(&self) {
        if !self.reserve_released.load(Ordering::Relaxed) || self.poison.is_set() {
            return;
        }
        self.make_what_fits(&self.checkpointing.write());
    }

    fn make_what_fits(&self, alone: &CheckpointState) {
        let mut bytes = self.options.reserve_bytes;
        while bytes >= GROUP_ALIGN && self.make_reserve_of(bytes, alone).is_err() {
            bytes -= bytes.div_ceil(8);
        }
    }

    /// Shrinks the reserve so that a compaction can use the space. Enough remains for the checkpoint that follows.
    pub(super) fn lend_reserve(&self, alone: &CheckpointState) -> Result<(), Failure> {
        let failed = |error: io::Error| {
            Failure::of_write("cannot release the reserve for compaction", &error)
        };
        let [name, _] = checkpoint::COPIES;
        let checkpoint = self.disk.open(name).and_then(|file| file.len());
        // Keep room for both copies of the checkpoint, plus a margin.
        let needed = 3 * checkpoint.map_err(failed)? + GROUP_ALIGN;
        let kept = needed.max(self.options.reserve_bytes / 4);
        if kept >= self.options.reserve_bytes {
            return Err(Failure::Full);
        }
        self.release_reserve()?;
        self.make_reserve_of(kept, alone).map_err(failed)
    }

    /// Restores as much of the reserve as fits after a compaction.
    pub(super) fn take_back_reserve(&self, alone: &CheckpointState) {
        if self.release_reserve().is_ok() {
            self.make_what_fits(alone);
        }
    }

    /// Recreates the reserve at startup, because the previous process may have left only part of it. Enters the
    /// disk-full state if it does not fit.
    pub(super) fn renew_reserve(&self) {
        let made = self.release_reserve().is_ok()
            && match self.make_reserve(&self.checkpointing.write()) {
                Err(error) => !files::durable::is_full(&error),
                Ok(()) => true,
            };
        if !made {
            self.enter_full();
            self.restore_partial_reserve();
        }
    }

    /// Recreates the reserve on a copy-on-write file system. A snapshot may share the old file's blocks, and deleting
    /// that file would then free no space.
    pub(super) fn renew_shared_reserve(&self, alone: &CheckpointState) {
        if self.disk.moves_blocks() && !self.is_full() {
            // If the new reserve does not fit, the old one stays.
            let _ = self.make_reserve(alone);
        }
    }

    /// Allocates a new reserve next to the old one, and then replaces the old one. Success therefore proves that a
    /// whole reserve's worth of space was free.
    pub(super) fn make_reserve(&self, alone: &CheckpointState) -> io::Result<()> {
        match self.options.reserve_bytes {
            0 => Ok(()),
            bytes => self.make_reserve_of(bytes, alone),
        }
    }

    /// Allocates a reserve of `bytes` bytes. `_alone` proves that the caller holds the checkpoint lock, which excludes
    /// concurrent calls.
    fn make_reserve_of(&self, bytes: u64, _alone: &CheckpointState) -> io::Result<()> {
        self.disk.remove(UNFINISHED)?;
        let file = self.disk.create(UNFINISHED)?;
        if let Err(error) = file.occupy(bytes) {
            drop(file);
            self.disk.remove(UNFINISHED)?;
            return Err(error);
        }
        // Clear the flag before the rename, so that a concurrent deletion of the reserve is not missed.
        self.reserve_released.store(false, Ordering::Relaxed);
        self.disk.rename(UNFINISHED, RESERVE_FILE)
    }

    /// Fails the queued changes that `refused` selects, and rejects further appends.
    ///
    /// Returns once the `done` callbacks of the failed changes have run. The caller holds the journal lock, so no
    /// running commit can invoke a callback later.
    pub(super) fn refuse(
        &self,
        _between_groups: &Journal,
        reason: AppendError,
        refused: RejectScope,
    ) {
        let (items, reason) = {
            let mut queue = self.queue.lock();
            let reason = queue.stop(reason);
            (queue.begin_refusal(refused), reason)
        };
        for done in items.into_iter().filter_map(|item| item.done) {
            done(Err(reason.clone()));
        }
        self.queue.lock().refused();
    }
}
