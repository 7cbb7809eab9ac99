//! The data directory: its lock, and the [`Disk`] of this machine.

mod real;

use std::io;

pub use real::RealDisk;
pub use system::{Disk, DiskFile, DiskSpace};

use crate::StoreError;

/// The lock file of a data directory, whatever engine has its files there.
pub const LOCK_FILE: &str = "LOCK";

/// Takes the data directory for this process, for the life of the disk.
pub fn lock_directory(disk: &dyn Disk) -> Result<(), StoreError> {
    disk.lock(LOCK_FILE).map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => StoreError::Locked(disk.name()),
        _ => StoreError::Io {
            what: "cannot lock the data directory".to_owned(),
            source,
        },
    })
}

/// What the other engines say of a directory that holds a log of `engine`.
pub(crate) fn made_by(disk: &dyn Disk, engine: &str) -> StoreError {
    StoreError::Format(format!(
        "{} holds a log made with --store {engine}; start with that, or choose another --data \
         directory",
        disk.name()
    ))
}
