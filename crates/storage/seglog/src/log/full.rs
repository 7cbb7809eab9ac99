//! What a full disk does to the log, and how it comes back.
//!
//! Appends are refused until there is space again. A reserve file is given up for what makes room:
//! the journal's group that drops a partition, and the checkpoint that lets its files go. Both may
//! need space even where files only change, because some file systems put every rewritten block, or
//! every one that a copy shares, in a new place.

use std::io;
use std::sync::atomic::Ordering;

use crate::{AppendError, Progress};

use super::Log;
use super::checkpoint::{self, Checkpointing};
use super::group::GROUP_ALIGN;
use super::journal::Journal;
use super::poison::Failure;
use super::queue::{Item, Refused};
use super::waits::Blocker;

/// Space kept back.
const RESERVE_FILE: &str = "reserve";
const UNFINISHED: &str = "reserve.new";

impl Log {
    /// The disk is full: refuses the appends that are queued and all that come, until it is not.
    pub(super) fn enter_full(&self) -> Progress {
        self.enter_full_between_groups(&self.journal.lock(), Refused::Appends)
    }

    /// The same for the commit step, which may have no room for other changes either.
    pub(super) fn enter_full_between_groups(
        &self,
        journal: &Journal,
        refused: Refused,
    ) -> Progress {
        self.waits.blocked_by(Blocker::Space);
        let was_full = self.is_full();
        self.refuse(journal, AppendError::Full, refused);
        if self.is_full() && !was_full {
            // It finds out when there is space again, and may be asleep for want of anything else.
            self.wakes.flush.notify();
        }
        Progress::Blocked
    }

    pub(super) fn is_full(&self) -> bool {
        self.queue.lock().is_full()
    }

    /// Takes appends again if a checkpoint succeeds and the reserve can be had again. That so much
    /// must be free for it keeps the log from going back and forth at the brink.
    pub(super) fn try_leave_full(&self) -> Progress {
        let stops = self.queue.lock().stops();
        if self.checkpoint_step() == Progress::Blocked || self.poison.is_set() {
            return Progress::Blocked;
        }
        if self.make_reserve(&self.checkpointing.lock()).is_err() {
            return Progress::Blocked;
        }
        self.queue.lock().resume(stops);
        self.wakes.commit.notify();
        Progress::Worked
    }

    /// Commits a group for which the disk had no room, though its place in the journal exists.
    /// Appends are refused; other changes are made with the space of the reserve.
    pub(super) fn commit_with_reserve(&self, journal: &mut Journal, items: Vec<Item>) -> Progress {
        let has_appends = items.iter().any(Item::is_append);
        let written = self
            .give_up_reserve()
            // Before anybody is refused, so that a crash cannot bring back what was.
            .and_then(|()| self.repair(journal))
            .and_then(|()| match &*items {
                [] => Ok(None),
                _ if has_appends || !journal.has_room_for(&items) => Ok(None),
                changes => journal.write(changes).map(Some),
            });
        match written {
            Ok(Some(written)) => {
                self.enter_full_between_groups(journal, Refused::Appends);
                self.committed(journal, &written, items)
            }
            Ok(None) => {
                self.queue.lock().put_back(items);
                self.enter_full_between_groups(journal, Refused::Appends);
                // The changes among them come next.
                Progress::Worked
            }
            Err(Failure::Full) => {
                self.queue.lock().put_back(items);
                self.enter_full_between_groups(journal, Refused::All)
            }
            Err(Failure::Fatal(reason)) => self.fail_group(journal, items, reason),
        }
    }

    /// Writes over what is left of a group that found no room.
    pub(super) fn repair(&self, journal: &mut Journal) -> Result<(), Failure> {
        if !journal.is_torn() {
            return Ok(());
        }
        let written = match journal.write(&[]) {
            Err(Failure::Full) => {
                self.give_up_reserve()?;
                journal.write(&[])?
            }
            written => written?,
        };
        self.apply(&written, Vec::new());
        Ok(())
    }

    /// Runs `write`, which is part of a checkpoint, and once more with the reserve given up if the
    /// disk was full. Then appends are refused in any case: they are not what it is kept for.
    pub(super) fn with_reserve<T>(
        &self,
        mut write: impl FnMut() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        match write() {
            Err(Failure::Full) => {
                self.enter_full();
                self.give_up_reserve()?;
                write()
            }
            other => other,
        }
    }

    /// Frees its space for the next write.
    pub(super) fn give_up_reserve(&self) -> Result<(), Failure> {
        self.reserve_given_up.store(true, Ordering::Relaxed);
        let freed = self.disk.remove(RESERVE_FILE);
        freed.map_err(|error| Failure::of_write("cannot free the reserve", &error))
    }

    /// Keeps back what is left of a reserve that was given up. Flushing comes after this: it would
    /// take that space and not give it back, and the next drop would find none.
    pub(super) fn keep_rest_of_reserve(&self) {
        if !self.reserve_given_up.load(Ordering::Relaxed) || self.poison.is_set() {
            return;
        }
        self.make_what_fits(&self.checkpointing.lock());
    }

    fn make_what_fits(&self, alone: &Checkpointing) {
        let mut bytes = self.options.reserve_bytes;
        while bytes >= GROUP_ALIGN && self.make_reserve_of(bytes, alone).is_err() {
            bytes -= bytes.div_ceil(8);
        }
    }

    /// Frees most of the reserve for a compaction that makes room. Enough stays for the checkpoint behind it.
    pub(super) fn lend_reserve(&self, alone: &Checkpointing) -> Result<(), Failure> {
        let failed = |error: io::Error| Failure::of_write("cannot lend the reserve", &error);
        let [name, _] = checkpoint::COPIES;
        let checkpoint = self.disk.open(name).and_then(|file| file.len());
        // Both copies, and a margin.
        let needed = 3 * checkpoint.map_err(failed)? + GROUP_ALIGN;
        let kept = needed.max(self.options.reserve_bytes / 4);
        if kept >= self.options.reserve_bytes {
            return Err(Failure::Full);
        }
        self.give_up_reserve()?;
        self.make_reserve_of(kept, alone).map_err(failed)
    }

    /// Keeps back what it can of a reserve that was lent.
    pub(super) fn take_back_reserve(&self, alone: &Checkpointing) {
        if self.give_up_reserve().is_ok() {
            self.make_what_fits(alone);
        }
    }

    /// Makes the reserve again at a start, which does not know how much of it the last run left. The
    /// disk counts as full if there is too little for it.
    pub(super) fn renew_reserve(&self) {
        let made = self.give_up_reserve().is_ok()
            && match self.make_reserve(&self.checkpointing.lock()) {
                Err(error) => !files::durable::is_full(&error),
                Ok(()) => true,
            };
        if !made {
            self.enter_full();
            self.keep_rest_of_reserve();
        }
    }

    /// Makes the reserve again where a snapshot may have it too: then giving it up would free nothing.
    pub(super) fn renew_shared_reserve(&self, alone: &Checkpointing) {
        if self.disk.moves_blocks() && !self.is_full() {
            // For want of space the old one has to do.
            let _ = self.make_reserve(alone);
        }
    }

    /// Keeps space back, beside what is kept already and then in its place: so there was as much
    /// again.
    pub(super) fn make_reserve(&self, alone: &Checkpointing) -> io::Result<()> {
        match self.options.reserve_bytes {
            0 => Ok(()),
            bytes => self.make_reserve_of(bytes, alone),
        }
    }

    /// Only the thread that may write checkpoints does it, so nobody else does it meanwhile.
    fn make_reserve_of(&self, bytes: u64, _alone: &Checkpointing) -> io::Result<()> {
        self.disk.remove(UNFINISHED)?;
        let file = self.disk.create(UNFINISHED)?;
        if let Err(error) = file.occupy(bytes) {
            drop(file);
            self.disk.remove(UNFINISHED)?;
            return Err(error);
        }
        // First, so that it is not missed if it is given up at this moment.
        self.reserve_given_up.store(false, Ordering::Relaxed);
        self.disk.rename(UNFINISHED, RESERVE_FILE)
    }

    /// Refuses what is queued, and from then on all appends. The `done`s have returned when this
    /// does. Holding the journal proves that no group is under way whose `done`s would come late.
    pub(super) fn refuse(&self, _between_groups: &Journal, reason: AppendError, refused: Refused) {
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
