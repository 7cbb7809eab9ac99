//! Retries an open while file descriptors are exhausted.
//!
//! A node reserves enough file descriptors for the store, but the system as a whole can still run out. Such an error is
//! not a disk failure and loses no data, so the store waits instead of failing.

use std::io;
use std::thread;
use std::time::Duration;

use rustix::io::Errno;

const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Retries `open` for as long as it fails for lack of a file descriptor. `open` must not sync, because a sync must
/// never be retried.
pub(super) fn with_descriptor<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let mut has_logged = false;
    loop {
        match open() {
            Err(error) if is_shortage(&error) => {
                if !has_logged {
                    tracing::warn!(%error, "out of file descriptors; the store waits until one is free");
                }
                has_logged = true;
                thread::sleep(RETRY_INTERVAL);
            }
            opened => return opened,
        }
    }
}

fn is_shortage(error: &io::Error) -> bool {
    let raw = error.raw_os_error().map(Errno::from_raw_os_error);
    matches!(raw, Some(Errno::MFILE | Errno::NFILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_open_is_retried_only_when_descriptors_are_exhausted() {
        let mut answers = vec![Ok(1), Err(Errno::IO), Err(Errno::NFILE), Err(Errno::MFILE)];
        let mut open = || answers.pop().unwrap().map_err(io::Error::from);
        let failed = with_descriptor(&mut open).unwrap_err();
        assert_eq!(failed.raw_os_error(), Some(Errno::IO.raw_os_error()));
        assert_eq!(with_descriptor(open).unwrap(), 1);
    }
}
