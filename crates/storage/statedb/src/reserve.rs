//! A file that holds nothing but space.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::{ROOM_BYTES, with_suffix};

/// More than the reserve of the store, which is free for a moment when a start renews it.
const AMPLE_BYTES: u64 = 64 << 20;
/// The unit in which the system counts blocks.
const BLOCK_BYTES: u64 = 512;

/// Space beside a database, given up when a change needs it.
#[derive(Debug)]
pub(crate) struct Reserve {
    path: PathBuf,
    /// The write-ahead log.
    log: PathBuf,
    /// Whether this process has taken it.
    is_kept: bool,
}

impl Reserve {
    /// The reserve of a database. What an earlier process has kept is still there.
    pub(crate) fn beside(database: &Path) -> Self {
        Self {
            path: with_suffix(database, "-reserve"),
            log: with_suffix(database, "-wal"),
            is_kept: false,
        }
    }

    /// Takes the blocks of the write-ahead log of an open database, if need be those of the reserve.
    pub(crate) fn keep_log(&mut self) -> io::Result<()> {
        // SQLite's locks are on the database itself, so this file can be opened and closed.
        let log = match OpenOptions::new().write(true).open(&self.log) {
            // There is none where SQLite keeps a rollback journal.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            log => log?,
        };
        match allocate(&log, files::durable::allocate) {
            Err(_) if self.release() => allocate(&log, files::durable::allocate),
            done => done,
        }
    }

    /// Takes the space, unless it is there, or others need what is left of a disk that is nearly full.
    pub(crate) fn keep(&mut self) -> io::Result<()> {
        if self.is_kept {
            return Ok(());
        }
        if !self.path.exists() && files::durable::free_bytes(&self.path)? < AMPLE_BYTES {
            return Err(io::ErrorKind::StorageFull.into());
        }
        take(&self.path)?;
        self.is_kept = true;
        Ok(())
    }

    /// Gives the space up. False if there was none.
    pub(crate) fn release(&mut self) -> bool {
        self.is_kept = false;
        files::durable::free(&self.path).is_ok()
    }

    /// Whether the disk, or what this user may have of it, is full.
    pub(crate) fn has_no_room_beside(&self) -> bool {
        !files::durable::has_room(&self.probe(), ROOM_BYTES)
    }

    fn probe(&self) -> PathBuf {
        self.path.with_extension("probe")
    }
}

fn take(path: &Path) -> io::Result<()> {
    let mut options = OpenOptions::new();
    let file = options
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    let taken = allocate(&file, files::durable::occupy);
    if taken.is_err() {
        // Part of a reserve is of no use, and its blocks may be what is missing.
        fs::remove_file(path)?;
    }
    taken
}

/// Gives a file its blocks. On a full disk xfs refuses that also to a file that has them all.
fn allocate(file: &File, how: fn(&File, u64) -> io::Result<()>) -> io::Result<()> {
    match file.metadata()?.blocks() * BLOCK_BYTES {
        ROOM_BYTES.. => Ok(()),
        _ => how(file, ROOM_BYTES),
    }
}
