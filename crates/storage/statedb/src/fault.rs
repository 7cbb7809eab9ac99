//! Which errors of SQLite say that the disk is full.

use std::io;

use rusqlite::{Error, ErrorCode, ffi};

/// Whether a change has failed because the disk is full: nothing of it was kept, and it can be tried again.
#[must_use]
pub fn is_full(error: &Error) -> bool {
    error.sqlite_error_code() == Some(ErrorCode::DiskFull)
}

/// Whether a change may have failed because the disk is full. SQLite knows that a disk has no space left; where it is the
/// user's or the directory's share that is used up, it says only that a write has failed, or that it cannot make a file.
/// The caller checks whether [a file could be made](files::durable::has_room).
#[must_use]
pub fn may_be_full(error: &Error) -> bool {
    let code = error.sqlite_error().map(|error| error.extended_code);
    matches!(
        code,
        Some(ffi::SQLITE_IOERR_WRITE | ffi::SQLITE_CANTOPEN | ffi::SQLITE_IOERR_SHMOPEN)
    )
}

/// The same error, in the words of a full disk.
pub(crate) fn full(error: &Error) -> Error {
    failure(
        ffi::SQLITE_FULL,
        format!("no space left on the disk ({error})"),
    )
}

/// An error of the system, as SQLite would tell it.
pub(crate) fn of_io(error: io::Error) -> Error {
    let code = match files::durable::is_full(&error) {
        true => ffi::SQLITE_FULL,
        false => ffi::SQLITE_IOERR,
    };
    failure(code, error.to_string())
}

fn failure(code: i32, message: String) -> Error {
    Error::SqliteFailure(ffi::Error::new(code), Some(message))
}
