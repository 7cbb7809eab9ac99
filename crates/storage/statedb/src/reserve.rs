//! A placeholder file that reserves disk space.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::{ROOM_BYTES, with_suffix};

/// The free space required to create the reserve. It exceeds the size of the log engine's reserve, so that this file
/// cannot take that space while startup is recreating the log engine's reserve.
const AMPLE_BYTES: u64 = 64 << 20;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

#[derive(Debug)]
pub(crate) struct DiskReserve {
    path: PathBuf,
    log: PathBuf,
    is_kept: bool,
}

impl DiskReserve {
    /// Returns the reserve of a database. A reserve file from a previous process is kept.
    pub(crate) fn beside(database: &Path) -> Self {
        Self {
            path: with_suffix(database, "-reserve"),
            log: with_suffix(database, "-wal"),
            is_kept: false,
        }
    }

    /// Preallocates the WAL of an open database, deleting the reserve if the space is needed.
    pub(crate) fn keep_log(&mut self) -> io::Result<()> {
        // SQLite locks only the database file, so opening and closing the WAL releases no lock.
        let log = match OpenOptions::new().write(true).open(&self.log) {
            // There is no WAL if SQLite uses a rollback journal.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            log => log?,
        };
        match allocate(&log, files::durable::allocate) {
            Err(_) if self.release() => allocate(&log, files::durable::allocate),
            done => done,
        }
    }

    /// Allocates the reserve. On a nearly full disk, no new reserve file is created, because other files need the
    /// space.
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

    /// Deletes the reserve. Returns false if there was none.
    pub(crate) fn release(&mut self) -> bool {
        self.is_kept = false;
        files::durable::free(&self.path).is_ok()
    }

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
        // Remove a partial reserve, whose blocks the next write may need.
        fs::remove_file(path)?;
    }
    taken
}

/// Allocates the file's blocks, unless they are all allocated already. The check is needed because on a full disk XFS
/// rejects even a redundant allocation.
fn allocate(file: &File, how: fn(&File, u64) -> io::Result<()>) -> io::Result<()> {
    match file.metadata()?.blocks() * BLOCK_BYTES {
        ROOM_BYTES.. => Ok(()),
        _ => how(file, ROOM_BYTES),
    }
}
