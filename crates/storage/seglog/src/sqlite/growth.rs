//! Preallocates disk space for the database file and the WAL.
//!
//! SQLite extends the database file only during a checkpoint. If the disk is full by then, the checkpoint fails, the
//! WAL cannot restart, and not even a deletion can be written. So the database's blocks are allocated before each
//! commit. The WAL's blocks are allocated at startup, enough for any single commit.

use std::cell::Cell;
use std::io;
use std::sync::Arc;

use rusqlite::Connection;

use super::schema::DATABASE_FILE;
use super::{Fault, SqliteOptions};
use crate::{Disk, DiskFile};

/// The preallocation step, large enough that few commits need one.
const STEP_BYTES: u64 = 8 << 20;
/// Headroom for the pages that metadata changes add.
const MARGIN_BYTES: u64 = 256 * 1024;
/// The minimum preallocated size of the WAL. It is enough for the largest group commit, including unused space in its
/// pages.
const WAL_BYTES_MIN: u64 = 8 << 20;

/// Preallocates the WAL and disables copy-on-write for it.
pub(super) fn allow_wal(disk: &dyn Disk) -> io::Result<()> {
    let wal = disk.open(&format!("{DATABASE_FILE}-wal"))?;
    // The WAL has its own checksums, so it does not need those of the file system.
    wal.expect_rewrites();
    wal.reserve(WAL_BYTES_MIN)
}

/// A second handle to the database file, for preallocation.
///
/// Closing any handle releases all POSIX locks of this process on the file, so the store keeps this one open until
/// SQLite has closed its own.
#[derive(Debug)]
pub(super) struct Preallocator {
    file: Arc<dyn DiskFile>,
    allocated: Cell<u64>,
}

impl Preallocator {
    pub(super) const fn new(file: Arc<dyn DiskFile>) -> Self {
        Self {
            file,
            allocated: Cell::new(0),
        }
    }

    /// Preallocates the size that the database will have after the open transaction.
    pub(super) fn allow(&self, connection: &Connection) -> Result<(), Fault> {
        let pages: u32 = connection.pragma_query_value(None, "page_count", |row| row.get(0))?;
        let needed = u64::from(pages) * u64::from(SqliteOptions::PAGE_BYTES);
        if needed + MARGIN_BYTES <= self.allocated.get() {
            return Ok(());
        }
        if self.file.reserve(needed + STEP_BYTES).is_ok() {
            self.allocated.set(needed + STEP_BYTES);
            return Ok(());
        }
        // Fall back to the exact size, which needs no space if the batches reused free pages.
        Ok(self.file.reserve(needed)?)
    }
}
