//! The data directory lock, and the [`Disk`] implementation for real file systems.

mod real;

use std::io;

pub use real::RealDisk;
pub use system::{Disk, DiskFile, DiskSpace};

use crate::StoreError;

/// The lock file of a data directory, shared by both engines.
pub const LOCK_FILE: &str = "LOCK";

/// Locks the data directory until `disk` is dropped.
pub fn lock_directory(disk: &dyn Disk) -> Result<(), StoreError> {
    disk.lock(LOCK_FILE).map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => StoreError::Locked(disk.name()),
        _ => StoreError::Io {
            what: "cannot lock the data directory".to_owned(),
            source,
        },
    })
}

pub(crate) fn wrong_engine(disk: &dyn Disk, engine: &str) -> StoreError {
    StoreError::Format(format!(
        "{} holds a log made with --store {engine}; start with that, or choose another --data \
         directory",
        disk.name()
    ))
}
