//! Blocks for what the files will grow by.
//!
//! SQLite writes to the WAL first, and makes the database file longer when it copies the WAL. On a disk
//! that is full by then the copy fails, the WAL cannot start over, and nothing can be written any more,
//! not even a deletion. So the blocks are allocated before the commit. Those of the WAL are allocated at
//! the start, for at least one commit of any kind.

use std::cell::Cell;
use std::io;
use std::sync::Arc;

use rusqlite::Connection;

use super::schema::DATABASE_FILE;
use super::{Fault, SqliteOptions};
use crate::{Disk, DiskFile};

/// Allocated in steps of this size, so that few commits have to.
const STEP_BYTES: u64 = 8 << 20;
/// The next step comes this early, for the pages that other changes add.
const MARGIN_BYTES: u64 = 256 * 1024;
/// A group of the largest size, with what its pages have unused.
const WAL_BYTES_MIN: u64 = 8 << 20;

/// Allocates blocks for the WAL, which is written over and over.
pub(super) fn allow_wal(disk: &dyn Disk) -> io::Result<()> {
    let wal = disk.open(&format!("{DATABASE_FILE}-wal"))?;
    // It has checksums of its own, so nothing is lost by writing in place.
    wal.expect_rewrites();
    wal.reserve(WAL_BYTES_MIN)
}

/// The database file, beside SQLite's own handles.
///
/// Closing any handle gives up all locks that this process has on the file, so the store keeps one until
/// SQLite has closed its own.
#[derive(Debug)]
pub(super) struct Growth {
    file: Arc<dyn DiskFile>,
    allocated: Cell<u64>,
}

impl Growth {
    pub(super) const fn new(file: Arc<dyn DiskFile>) -> Self {
        Self {
            file,
            allocated: Cell::new(0),
        }
    }

    /// Makes sure of blocks for the database as the open transaction leaves it.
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
        // Nothing at all when the batches found room in pages that others have left.
        Ok(self.file.reserve(needed)?)
    }
}
