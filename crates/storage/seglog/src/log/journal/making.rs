//! Makes the next journal file while the current one fills: no commit waits for its zeros.

use std::io;

use crate::{Disk, DiskFile, Progress};

use super::super::Log;
use super::super::group::GROUP_ALIGN;
use super::super::poison::Failure;
use super::super::queue::Refused;
use super::{JOURNAL_DIR, RingFile, path};

/// A file that is not full of zeros yet.
const UNFINISHED: &str = "journal/unfinished";

/// Pieces of a file, each synced, so that the journal's own sync never waits for much of it.
const PIECES: u64 = 32;

static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];

/// The file under way.
pub(in super::super) struct Making {
    number: u32,
    file: Box<dyn DiskFile>,
    written: u64,
}

/// How a file goes on.
enum Next {
    Piece(Making),
    /// It is full of zeros, and its name is durable.
    Done(RingFile),
}

impl Log {
    /// Writes one more piece of the next journal file, if the ring needs one. `Blocked` when the disk has no room for
    /// it: then the files that there are come free sooner or later.
    pub fn make_journal_step(&self) -> Progress {
        let mut making = self.making.lock();
        if self.poison.is_set() {
            return Progress::Idle;
        }
        let bytes = self.options.journal_file_bytes;
        let next = if let Some(begun) = making.take() {
            begun.go_on(&*self.disk, bytes)
        } else {
            let missing = self.journal.lock().missing(self.covered());
            let Some(number) = missing else {
                return Progress::Idle;
            };
            Making::begin(&*self.disk, number, bytes)
        };
        match next {
            Ok(Next::Piece(begun)) => *making = Some(begun),
            Ok(Next::Done(made)) => {
                self.journal.lock().add(made);
                self.wakes.commit.notify();
            }
            Err(Failure::Full) => {
                let journal = self.journal.lock();
                return match journal.file_count() {
                    0 => self.enter_full_between_groups(&journal, Refused::All),
                    _ => Progress::Blocked,
                };
            }
            Err(Failure::Fatal(reason)) => return self.fail(reason),
        }
        Progress::Worked
    }
}

impl Making {
    fn begin(disk: &dyn Disk, number: u32, bytes: u64) -> Result<Next, Failure> {
        remove_unfinished(disk).map_err(|error| failed(&error))?;
        let file = disk.create(UNFINISHED).map_err(|error| failed(&error))?;
        file.expect_rewrites();
        let begun = Self {
            number,
            file,
            written: 0,
        };
        match begun.file.reserve(bytes) {
            Ok(()) => Ok(Next::Piece(begun)),
            Err(error) => begun.give_up(disk, &error),
        }
    }

    /// The name comes last, so a file that has it is whole.
    fn go_on(mut self, disk: &dyn Disk, bytes: u64) -> Result<Next, Failure> {
        let fatal = |error: io::Error| Failure::fatal("cannot make a journal file", error);
        let piece = (bytes / PIECES).next_multiple_of(GROUP_ALIGN);
        let piece = piece.min(bytes - self.written);
        if let Err(error) = write_zeros(&*self.file, self.written, piece) {
            return self.give_up(disk, &error);
        }
        self.file.sync_data().map_err(fatal)?;
        self.written += piece;
        if self.written < bytes {
            return Ok(Next::Piece(self));
        }
        disk.rename(UNFINISHED, &path(self.number)).map_err(fatal)?;
        disk.sync_dir(JOURNAL_DIR).map_err(fatal)?;
        Ok(Next::Done(RingFile {
            number: self.number,
            file: self.file,
            last: 0,
        }))
    }

    fn give_up(self, disk: &dyn Disk, error: &io::Error) -> Result<Next, Failure> {
        // An open file keeps its space.
        drop(self.file);
        remove_unfinished(disk)
            .map_err(|error| Failure::fatal("cannot make a journal file", error))?;
        Err(failed(error))
    }
}

/// Gives back the space of a file that was never finished.
pub(in super::super) fn remove_unfinished(disk: &dyn Disk) -> io::Result<()> {
    disk.remove(UNFINISHED)
}

fn failed(error: &io::Error) -> Failure {
    Failure::of_write("cannot make a journal file", error)
}

fn write_zeros(file: &dyn DiskFile, position: u64, bytes: u64) -> io::Result<()> {
    let whole = usize::try_from(bytes).map_err(|_| io::ErrorKind::FileTooLarge)?;
    let mut parts: Vec<&[u8]> = vec![ZEROS.as_slice(); whole / ZEROS.len()];
    parts.extend(ZEROS.get(..whole % ZEROS.len()));
    file.stream_at(&parts, position)
}
