//! Whether a disk is full, which the system says in several ways.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

/// Whether something was not written for want of space: the disk is full, or this user's or directory's share of it.
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

/// Whether a file of this size could be made at `probe`, which must not exist. True as well when that fails for another
/// reason than want of space.
#[must_use]
pub fn has_room(probe: &Path, bytes: u64) -> bool {
    let taken = File::create(probe).and_then(|file| occupy(&file, bytes));
    // Its space comes back, however it ends.
    let _ = free(probe);
    !taken.is_err_and(|error| is_full(&error))
}

/// What can still be written to the disk of a file, which need not exist.
pub fn free_bytes(file: &Path) -> io::Result<u64> {
    let directory = file.parent().filter(|it| *it != Path::new(""));
    let disk = rustix::fs::statvfs(directory.unwrap_or_else(|| Path::new(".")))?;
    // Some network file systems have no sizes at all.
    let is_known = disk.f_blocks > 0;
    Ok(if is_known {
        disk.f_bavail * disk.f_frsize
    } else {
        u64::MAX
    })
}

/// Removes a file whose space is needed at once. xfs frees the blocks of a removed file later, but those of an emptied
/// one immediately.
pub fn free(path: &Path) -> io::Result<()> {
    let emptied = File::options().write(true).open(path);
    let emptied = emptied.and_then(|file| file.set_len(0));
    fs::remove_file(path).and(emptied)
}

/// Gives a file its blocks up to this size, and leaves its length. Does nothing on a file system that cannot.
pub fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    system::os::NATIVE.allocate(file, 0, bytes)
}

/// Takes disk space for a placeholder file that is never read. May change the file's length.
pub fn occupy(file: &File, bytes: u64) -> io::Result<()> {
    system::os::NATIVE.occupy(file, bytes)
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn both_kinds_of_full_disks_are_known() {
        for (errno, expected) in [
            (Errno::NOSPC, true),
            (Errno::DQUOT, true),
            (Errno::IO, false),
            (Errno::FBIG, false),
        ] {
            assert_eq!(is_full(&errno.into()), expected, "{errno}");
        }
    }

    #[test]
    fn room_is_looked_for_without_a_trace() {
        let dir = tempfile::tempdir().unwrap();
        assert!(has_room(&dir.path().join("probe"), 4096));
        assert!(has_room(&dir.path().join("nowhere/probe"), 4096));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
