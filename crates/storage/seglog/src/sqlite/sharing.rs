//! Whether other programs may read the database while the store has it open.
//!
//! All that do share an index of the WAL, which SQLite maps into memory from a file beside the
//! database (`-shm`). A write to that memory ends the process with SIGBUS when the file system needs space
//! for it and the disk is full. So SQLite writes one byte to each 4 KiB before, which allocates them, but
//! not everywhere: a block may be smaller, as on small ext4 disks, or be put in a new place when it is
//! written again. There the index is kept in the memory of this process, and the database is this
//! process's alone.

use rusqlite::OpenFlags;

use crate::Disk;

/// SQLite allocates blocks of at least this size whole.
const BLOCK_BYTES_MIN: u64 = 4096;

/// Who can open the database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sharing {
    /// Any process.
    Everybody,
    /// Connections of this process, all of them by the name of the same VFS.
    ThisProcess,
}

impl Sharing {
    /// What is safe on this disk.
    pub(super) fn on(disk: &dyn Disk) -> Self {
        let allocated = disk
            .block_bytes()
            .is_ok_and(|bytes| bytes >= BLOCK_BYTES_MIN);
        if allocated && !disk.moves_blocks() {
            Self::Everybody
        } else {
            Self::ThisProcess
        }
    }

    /// The part of SQLite that does the system calls.
    pub(super) const fn vfs(self) -> &'static str {
        match self {
            Self::Everybody => "unix",
            // "Keeps the wal-index in heap", says SQLite's page on VFSes.
            Self::ThisProcess => "unix-excl",
        }
    }

    /// How a connection that only reads opens the file.
    pub(super) fn reading(self) -> OpenFlags {
        match self {
            Self::Everybody => OpenFlags::SQLITE_OPEN_READ_ONLY,
            // Opened to read only, it would take locks of its own, and with them give up the one
            // that keeps other processes out.
            Self::ThisProcess => OpenFlags::SQLITE_OPEN_READ_WRITE,
        }
    }
}
