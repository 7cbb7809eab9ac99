//! Decides whether other processes may read the database while the store has it open.
//!
//! Sharing needs a memory-mapped WAL index (the `-shm` file). A write to that mapping raises SIGBUS if it needs a new
//! block on a full disk. SQLite preallocates the file by writing one byte per 4 KiB. That does not protect file systems
//! with smaller blocks, such as small ext4 disks, or with copy-on-write. On those file systems, the index stays on the
//! heap, and this process has exclusive access.

use rusqlite::OpenFlags;

use crate::Disk;

/// The smallest block size at which SQLite's preallocation of the `-shm` file touches every block.
const BLOCK_BYTES_MIN: u64 = 4096;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LockingMode {
    AnyProcess,
    /// Only this process may open the database. All its connections must use the same VFS.
    ThisProcess,
}

impl LockingMode {
    pub(super) fn on(disk: &dyn Disk) -> Self {
        let allocated = disk
            .block_bytes()
            .is_ok_and(|bytes| bytes >= BLOCK_BYTES_MIN);
        if allocated && !disk.moves_blocks() {
            Self::AnyProcess
        } else {
            Self::ThisProcess
        }
    }

    pub(super) const fn vfs(self) -> &'static str {
        match self {
            Self::AnyProcess => "unix",
            // This VFS keeps the WAL index on the heap.
            Self::ThisProcess => "unix-excl",
        }
    }

    pub(super) fn reading(self) -> OpenFlags {
        match self {
            Self::AnyProcess => OpenFlags::SQLITE_OPEN_READ_ONLY,
            // Open read-write even for reading. A read-only connection would take its own locks, and thereby release
            // the lock that excludes other processes.
            Self::ThisProcess => OpenFlags::SQLITE_OPEN_READ_WRITE,
        }
    }
}
