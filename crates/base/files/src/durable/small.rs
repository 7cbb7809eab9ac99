//! Atomic writes of small files.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

/// Atomically replaces or creates a file, with the permission bits `mode`. After an error the file is unchanged, unless
/// only the directory sync failed.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let new = temporary_path(path)?;
    let written = write_new(&new, bytes, mode).and_then(|()| fs::rename(&new, path));
    finish(path, &new, written)
}

/// Atomically creates a file with the permission bits `mode`, or fails with `AlreadyExists`. An empty file is
/// overwritten, because a non-atomic write on a full disk may have left it.
pub fn create(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let new = temporary_path(path)?;
    let written = write_new(&new, bytes, mode).and_then(|()| name(&new, path));
    finish(path, &new, written)
}

/// Reads a small file. Returns `None` if the file is missing, empty, or all zeros, as after a power cut.
pub fn read_unless_empty(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) if bytes.iter().all(|byte| *byte == 0) => Ok(None),
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn temporary_path(path: &Path) -> io::Result<PathBuf> {
    let name = path.file_name().ok_or(ErrorKind::InvalidInput)?;
    let mut new = OsString::from(name);
    new.push(".new");
    Ok(path.with_file_name(new))
}

fn write_new(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    // Remove any temporary file left by a crash instead of reusing it, because it may have different permissions.
    ignore_not_found(fs::remove_file(path))?;
    let mut options = OpenOptions::new();
    let mut file = options.write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

/// Renames `new` to `path`, unless a non-empty file exists there.
fn name(new: &Path, path: &Path) -> io::Result<()> {
    let renamed = || renameat_with(CWD, new, CWD, path, RenameFlags::NOREPLACE);
    match renamed() {
        Err(Errno::EXIST) if fs::symlink_metadata(path)?.len() == 0 => fs::rename(new, path),
        // The file system does not support `RENAME_NOREPLACE`.
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => match read_unless_empty(path)? {
            None => fs::rename(new, path),
            Some(_) => Err(ErrorKind::AlreadyExists.into()),
        },
        renamed => Ok(renamed?),
    }
}

/// Syncs the directory after a successful write, or removes the temporary file after a failed one.
fn finish(path: &Path, new: &Path, written: io::Result<()>) -> io::Result<()> {
    if written.is_err() {
        // Report the write error, not the cleanup error.
        let _ = fs::remove_file(new);
        return written;
    }
    sync_directory_of(path)
}

pub(crate) fn sync_directory_of(path: &Path) -> io::Result<()> {
    let parent = path.parent();
    let parent = parent.filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or_else(|| Path::new(".")))?.sync_all()
}

fn ignore_not_found(done: io::Result<()>) -> io::Result<()> {
    match done {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        done => done,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    #[test]
    fn replacing_a_file_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        for (bytes, mode) in [(b"old".as_slice(), 0o600), (b"newer", 0o400), (b"", 0o600)] {
            fs::write(dir.path().join("file.new"), "half").unwrap();
            replace(&path, bytes, mode).unwrap();
            assert_eq!(fs::read(&path).unwrap(), bytes);
            let permissions = fs::metadata(&path).unwrap().permissions();
            assert_eq!(permissions.mode() & 0o7777, mode);
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn create_overwrites_only_an_empty_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        for before in [None, Some("")] {
            if let Some(text) = before {
                fs::write(&path, text).unwrap();
            }
            create(&path, b"first", 0o600).unwrap();
            let refused = create(&path, b"second", 0o600).unwrap_err();
            assert_eq!(refused.kind(), ErrorKind::AlreadyExists);
            assert_eq!(read_unless_empty(&path).unwrap().unwrap(), b"first");
            fs::remove_file(&path).unwrap();
        }
        symlink("nowhere", &path).unwrap();
        let refused = create(&path, b"third", 0o600).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::AlreadyExists);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    /// A rename onto a directory fails, which stands in for a full disk.
    #[test]
    fn a_failed_write_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("taken");
        fs::create_dir(&path).unwrap();
        replace(&path, b"bytes", 0o600).unwrap_err();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_file_of_only_zeros_counts_as_empty() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        assert_eq!(read_unless_empty(&path).unwrap(), None);
        for (bytes, expected) in [(&b""[..], false), (b"\0\0\0", false), (b"\0a", true)] {
            fs::write(&path, bytes).unwrap();
            assert_eq!(read_unless_empty(&path).unwrap().is_some(), expected);
        }
        read_unless_empty(dir.path()).unwrap_err();
    }
}
