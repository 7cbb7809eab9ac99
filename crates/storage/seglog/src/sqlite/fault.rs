//! What an error of SQLite means for the store.

use std::io;

use rusqlite::{ErrorCode, ffi};

use crate::{ReadError, StoreError};

/// An error, sorted by what has to follow.
#[derive(Debug)]
pub(super) enum Fault {
    /// No space: refuse, keep reading, try again later.
    Full,
    /// A write was refused, and nothing of it was kept. SQLite does not say whether it was for want of space, as when a
    /// quota is used up; see [`Reserve::judge`](super::Reserve::judge).
    Refused(String),
    /// The file holds something that cannot be: tell readers, stop writing.
    Damaged(String),
    /// Anything else: after a failed write or sync nothing may be acknowledged any more.
    Failed(String),
}

impl Fault {
    /// Whether it may be for want of space.
    pub(super) const fn may_be_full(&self) -> bool {
        matches!(self, Self::Full | Self::Refused(_))
    }

    pub(super) fn store_error(self, what: &str) -> StoreError {
        match self {
            Self::Full => StoreError::Full,
            Self::Damaged(message) => StoreError::Damaged(format!("{what}: {message}")),
            Self::Refused(message) | Self::Failed(message) => StoreError::Io {
                what: what.to_owned(),
                source: io::Error::other(message),
            },
        }
    }

    pub(super) fn read_error(self) -> ReadError {
        match self {
            Self::Full => ReadError::Io("the disk is full".to_owned()),
            Self::Refused(message) | Self::Damaged(message) | Self::Failed(message) => {
                ReadError::Io(message)
            }
        }
    }
}

impl From<rusqlite::Error> for Fault {
    fn from(error: rusqlite::Error) -> Self {
        let message = error.to_string();
        match error.sqlite_error_code() {
            Some(ErrorCode::DiskFull) => Self::Full,
            // The index of the WAL is in a file of its own, which could not grow. Nothing was written.
            _ if error.sqlite_extended_error_code() == Some(ffi::SQLITE_IOERR_SHMSIZE) => {
                Self::Full
            }
            _ if statedb::may_be_full(&error) => Self::Refused(message),
            Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => Self::Damaged(message),
            Some(_) => Self::Failed(message),
            // Not from SQLite itself: a column held what the schema does not allow.
            None => Self::Damaged(message),
        }
    }
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        match files::durable::is_full(&error) {
            true => Self::Full,
            false => Self::Failed(error.to_string()),
        }
    }
}
