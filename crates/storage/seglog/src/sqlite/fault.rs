//! Classifies SQLite errors.

use std::io;

use rusqlite::{ErrorCode, ffi};

use crate::{ReadError, StoreError};

#[derive(Debug)]
pub(super) enum Fault {
    /// The disk is full. Reject appends, keep serving reads, and retry later.
    Full,
    /// A write failed and was rolled back. SQLite does not say whether the cause was a lack of space, such as an
    /// exhausted disk quota; see [`DiskReserve::judge`](super::DiskReserve::judge).
    Refused(String),
    /// The database is corrupt. Report it to readers, and stop writing.
    Damaged(String),
    /// Any other error. After a failed write or sync, nothing more may be acknowledged.
    Failed(String),
}

impl Fault {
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
            // The WAL index file could not grow. Nothing was written.
            _ if error.sqlite_extended_error_code() == Some(ffi::SQLITE_IOERR_SHMSIZE) => {
                Self::Full
            }
            _ if statedb::may_be_full(&error) => Self::Refused(message),
            Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => Self::Damaged(message),
            Some(_) => Self::Failed(message),
            // A conversion error in rusqlite: a column holds a value that the schema does not allow.
            None => Self::Damaged(message),
        }
    }
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        if files::durable::is_full(&error) {
            Self::Full
        } else {
            Self::Failed(error.to_string())
        }
    }
}
