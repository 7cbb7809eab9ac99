//! Recognizes the SQLite errors that mean a full disk.

use std::io;

use rusqlite::{Error, ErrorCode, ffi};

/// Returns true if a change failed because the disk is full. The change was rolled back and can be retried.
pub fn is_full(error: &Error) -> bool {
    error.sqlite_error_code() == Some(ErrorCode::DiskFull)
}

/// Returns true if a change may have failed because of a quota, which SQLite reports only as a failed write or open.
/// The caller should then [probe for free space](files::durable::has_room).
pub fn may_be_full(error: &Error) -> bool {
    let code = error.sqlite_error().map(|error| error.extended_code.get());
    matches!(
        code,
        Some(ffi::SQLITE_IOERR_WRITE | ffi::SQLITE_CANTOPEN | ffi::SQLITE_IOERR_SHMOPEN)
    )
}

pub(crate) fn full(error: &Error) -> Error {
    failure(
        ffi::SQLITE_FULL,
        format!("no space left on the disk ({error})"),
    )
}

pub(crate) fn of_io(error: io::Error) -> Error {
    let code = if files::durable::is_full(&error) {
        ffi::SQLITE_FULL
    } else {
        ffi::SQLITE_IOERR
    };
    failure(code, error.to_string())
}

fn failure(code: i32, message: String) -> Error {
    Error::SqliteFailure(ffi::Error::new(code), Some(message))
}
