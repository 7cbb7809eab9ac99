//! Preallocates the next journal file in the background, so that commits do not wait for it to be zero-filled.
//!
//! If the journal fills faster than the zeros are written, the file is extended to its full size without zero-filling.
//! Groups are large at that write rate, so zero-filling would cost more than it saves.

use std::io;
use std::sync::atomic::Ordering;

use crate::{Disk, DiskFile, StepOutcome};

use super::super::Log;
use super::super::group::GROUP_ALIGN;
use super::super::poison::Failure;
use super::super::queue::RejectScope;
use super::{JOURNAL_DIR, RingFile, path};

const UNFINISHED: &str = "journal/unfinished";

/// A file is written and synced in this many pieces, so that it never delays the journal's sync for long.
const PIECES: u64 = 128;
/// The number of pieces for the first file. It is lower because preallocating that file does not delay any journal
/// sync.
const FIRST_FILE_PIECES: u64 = 8;

static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];

pub(in super::super) struct Preallocation {
    number: u32,
    file: Box<dyn DiskFile>,
    written: u64,
    is_first: bool,
}

enum PreallocationStep {
    Piece(Preallocation),
    /// The file has its full size, and its name is durable.
    Done(RingFile),
}

impl Log {
    /// Writes one piece of the next journal file, if the ring needs one. Returns `Blocked` if the disk is full; commits
    /// then wait for a checkpoint to free an existing file.
    pub fn make_journal_step(&self) -> StepOutcome {
        let mut making = self.making.lock();
        if self.poison.is_set() {
            return StepOutcome::Idle;
        }

        let bytes = self.options.journal_file_bytes;
        let next = if let Some(begun) = making.take() {
            let is_late = self.is_file_ending.load(Ordering::Relaxed);
            begun.advance(&*self.disk, bytes, is_late)
        } else {
            let mut journal = self.journal.lock();
            let Some(number) = journal.missing(self.covered()) else {
                return StepOutcome::Idle;
            };
            let is_first = journal.file_count() == 0;
            drop(journal);
            Preallocation::begin(&*self.disk, number, bytes, is_first)
        };

        match next {
            Ok(PreallocationStep::Piece(begun)) => *making = Some(begun),
            Ok(PreallocationStep::Done(made)) => {
                self.journal.lock().add(made);
                self.wakes.commit.notify();
            }
            Err(Failure::Full) => {
                let journal = self.journal.lock();
                return match journal.file_count() {
                    0 => self.enter_full_between_groups(&journal, RejectScope::All),
                    _ => StepOutcome::Blocked,
                };
            }
            Err(Failure::Fatal(reason)) => return self.fail(reason),
        }
        StepOutcome::Worked
    }

    pub(in super::super) fn is_making_first_file(&self) -> bool {
        self.making.lock().as_ref().is_some_and(|it| it.is_first)
    }
}

impl Preallocation {
    fn begin(
        disk: &dyn Disk,
        number: u32,
        bytes: u64,
        is_first: bool,
    ) -> Result<PreallocationStep, Failure> {
        remove_unfinished(disk).map_err(|error| failed(&error))?;
        let file = disk.create(UNFINISHED).map_err(|error| failed(&error))?;
        file.expect_rewrites();
        let begun = Self {
            number,
            file,
            written: 0,
            is_first,
        };
        match begun.file.reserve(bytes) {
            Ok(()) => Ok(PreallocationStep::Piece(begun)),
            Err(error) => begun.give_up(disk, &error),
        }
    }

    /// Writes one piece of zeros. With `is_late`, extends the file to its full size instead. The rename comes last, so a
    /// file with its final name is always complete.
    fn advance(
        mut self,
        disk: &dyn Disk,
        bytes: u64,
        is_late: bool,
    ) -> Result<PreallocationStep, Failure> {
        let fatal = |error: io::Error| Failure::fatal("cannot create a journal file", error);

        let pieces = if self.is_first {
            FIRST_FILE_PIECES
        } else {
            PIECES
        };
        let piece = (bytes / pieces).next_multiple_of(GROUP_ALIGN);
        let end = bytes.min(self.written + piece);

        let grown = if is_late {
            self.file.set_len(bytes).map(|()| bytes)
        } else {
            write_zeros(&*self.file, self.written, end - self.written).map(|()| end)
        };
        match grown {
            Ok(end) => self.written = end,
            Err(error) => return self.give_up(disk, &error),
        }
        self.file.sync_data().map_err(fatal)?;
        if self.written < bytes {
            return Ok(PreallocationStep::Piece(self));
        }

        disk.rename(UNFINISHED, &path(self.number)).map_err(fatal)?;
        disk.sync_dir(JOURNAL_DIR).map_err(fatal)?;
        Ok(PreallocationStep::Done(RingFile {
            number: self.number,
            file: self.file,
            last: 0,
        }))
    }

    fn give_up(self, disk: &dyn Disk, error: &io::Error) -> Result<PreallocationStep, Failure> {
        // Close the file first, or its space would not be freed.
        drop(self.file);
        remove_unfinished(disk)
            .map_err(|error| Failure::fatal("cannot create a journal file", error))?;
        Err(failed(error))
    }
}

pub(in super::super) fn remove_unfinished(disk: &dyn Disk) -> io::Result<()> {
    disk.remove(UNFINISHED)
}

fn failed(error: &io::Error) -> Failure {
    Failure::of_write("cannot create a journal file", error)
}

fn write_zeros(file: &dyn DiskFile, position: u64, bytes: u64) -> io::Result<()> {
    let whole = usize::try_from(bytes).map_err(|_| io::ErrorKind::FileTooLarge)?;
    let mut parts: Vec<&[u8]> = vec![ZEROS.as_slice(); whole / ZEROS.len()];
    parts.extend(ZEROS.get(..whole % ZEROS.len()));
    file.stream_at(&parts, position)
}
