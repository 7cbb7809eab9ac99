//! Detects a full disk, and reserves and frees disk space.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

/// Probes for free space by creating a file of `bytes` bytes at `probe`, which must not exist. Returns false only if
/// that fails for lack of space.
#[must_use]
pub fn has_room(probe: &Path, bytes: u64) -> bool {
    let taken = File::create(probe).and_then(|file| occupy(&file, bytes));
    let _ = free(probe);
    !taken.is_err_and(|error| is_full(&error))
}

/// Returns the available bytes on the file system of `file`, which need not exist.
pub fn free_bytes(file: &Path) -> io::Result<u64> {
    let directory = file.parent().filter(|it| *it != Path::new(""));
    let disk = rustix::fs::statvfs(directory.unwrap_or_else(|| Path::new(".")))?;
    // Some network file systems report a total size of 0, which means unknown.
    let is_known = disk.f_blocks > 0;
    Ok(if is_known {
        disk.f_bavail * disk.f_frsize
    } else {
        u64::MAX
    })
}

/// Removes a file and frees its space immediately. XFS frees the blocks of an unlinked file lazily, so the file is
/// truncated first.
pub fn free(path: &Path) -> io::Result<()> {
    let emptied = File::options().write(true).open(path);
    let emptied = emptied.and_then(|file| file.set_len(0));
    fs::remove_file(path).and(emptied)
}

/// Preallocates `bytes` bytes without changing the file's length. Does nothing if the file system lacks support.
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
    fn a_full_disk_and_an_exceeded_quota_are_detected() {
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
    fn the_space_probe_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        assert!(has_room(&dir.path().join("probe"), 4096));
        assert!(has_room(&dir.path().join("nowhere/probe"), 4096));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
