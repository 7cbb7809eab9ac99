//! Small files, written whole or not at all.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

/// Puts `bytes` in the place of a file, or makes it, with these permission bits. After an error the file is as it was,
/// or has the new bytes if only the sync of its directory has failed.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let new = beside(path)?;
    let written = write_new(&new, bytes, mode).and_then(|()| fs::rename(&new, path));
    finish(path, &new, written)
}

/// Makes a file with these bytes and permission bits; `AlreadyExists` when there is one. An empty file counts as none:
/// a full disk may have left it, when it was written by other means.
pub fn create(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let new = beside(path)?;
    let written = write_new(&new, bytes, mode).and_then(|()| name(&new, path));
    finish(path, &new, written)
}

/// The bytes of a small file. `None` when there is no file, or nothing was ever written to it: it is empty, or a power cut
/// has left zeros.
pub fn read_unless_empty(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) if bytes.iter().all(|byte| *byte == 0) => Ok(None),
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Where the new bytes wait for the name.
fn beside(path: &Path) -> io::Result<PathBuf> {
    let name = path.file_name().ok_or(ErrorKind::InvalidInput)?;
    let mut new = OsString::from(name);
    new.push(".new");
    Ok(path.with_file_name(new))
}

fn write_new(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    // What a crash has left may have other permissions.
    absent_is_fine(fs::remove_file(path))?;
    let mut options = OpenOptions::new();
    let mut file = options.write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

/// Gives a new file its name, unless another one has it.
fn name(new: &Path, path: &Path) -> io::Result<()> {
    let renamed = || renameat_with(CWD, new, CWD, path, RenameFlags::NOREPLACE);
    match renamed() {
        Err(Errno::EXIST) if fs::symlink_metadata(path)?.len() == 0 => fs::rename(new, path),
        // A file system without that flag.
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => match read_unless_empty(path)? {
            None => fs::rename(new, path),
            Some(_) => Err(ErrorKind::AlreadyExists.into()),
        },
        renamed => Ok(renamed?),
    }
}

/// Makes the name durable, or removes what never got it.
fn finish(path: &Path, new: &Path, written: io::Result<()>) -> io::Result<()> {
    if written.is_err() {
        // The error that is told is the first one.
        let _ = fs::remove_file(new);
        return written;
    }
    sync_directory_of(path)
}

/// Makes the names in the directory of a file durable.
pub(crate) fn sync_directory_of(path: &Path) -> io::Result<()> {
    let parent = path.parent();
    let parent = parent.filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or_else(|| Path::new(".")))?.sync_all()
}

fn absent_is_fine(done: io::Result<()>) -> io::Result<()> {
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
    fn a_file_is_replaced_and_nothing_stays_beside_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        for (bytes, mode) in [(b"old".as_slice(), 0o600), (b"newer", 0o400), (b"", 0o600)] {
            // A crash has left something.
            fs::write(dir.path().join("file.new"), "half").unwrap();
            replace(&path, bytes, mode).unwrap();
            assert_eq!(fs::read(&path).unwrap(), bytes);
            let permissions = fs::metadata(&path).unwrap().permissions();
            assert_eq!(permissions.mode() & 0o7777, mode);
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn only_an_empty_file_gives_way_to_a_new_one() {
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

    /// A directory in its place cannot be renamed over, as a full disk cannot be written to.
    #[test]
    fn what_fails_leaves_no_trace() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("taken");
        fs::create_dir(&path).unwrap();
        replace(&path, b"bytes", 0o600).unwrap_err();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn zeros_count_as_nothing() {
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
