//! Waiting for a file descriptor.
//!
//! A node leaves the store more descriptors than it needs. Should there be none all the same, because the whole system
//! has run out of them, the store waits: nothing is lost, and an open that failed says nothing about the disk.

use std::io;
use std::thread;
use std::time::Duration;

use rustix::io::Errno;

/// How often it is tried again.
const TRY_AGAIN_AFTER: Duration = Duration::from_millis(20);

/// Repeats an operation that opens something until it does not fail for want of a descriptor. Never give it a sync.
pub(super) fn with_descriptor<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let mut has_told = false;
    loop {
        match open() {
            Err(error) if is_shortage(&error) => {
                if !has_told {
                    tracing::warn!(%error, "the store waits for a file descriptor");
                }
                has_told = true;
                thread::sleep(TRY_AGAIN_AFTER);
            }
            opened => return opened,
        }
    }
}

/// Of the process, or of the system.
fn is_shortage(error: &io::Error) -> bool {
    let raw = error.raw_os_error().map(Errno::from_raw_os_error);
    matches!(raw, Some(Errno::MFILE | Errno::NFILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shortage_is_waited_out() {
        let mut answers = vec![Ok(1), Err(Errno::IO), Err(Errno::NFILE), Err(Errno::MFILE)];
        let mut open = || answers.pop().unwrap().map_err(io::Error::from);
        let failed = with_descriptor(&mut open).unwrap_err();
        assert_eq!(failed.raw_os_error(), Some(Errno::IO.raw_os_error()));
        assert_eq!(with_descriptor(open).unwrap(), 1);
    }
}
