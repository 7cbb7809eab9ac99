//! Reads and writes certificate and key files.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use files::text::{OpenDirectory, TextFileError};
use model::limits::PEER_SECURITY_FILE_BYTES_MAX;
use zeroize::Zeroizing;

use crate::ClusterKeys;
use crate::security::SecurityError;

/// Creates a directory with mode 0700. Leaves an existing directory unchanged.
pub(super) fn make_dir(path: &Path) -> Result<(), SecurityError> {
    let mut builder = DirBuilder::new();
    builder.recursive(true);
    builder.mode(0o700);
    builder.create(path).map_err(failed("make", path))
}

/// Renames each temporary ("draft") directory to its final path, and rolls back on failure.
pub(super) fn name_dirs(dirs: &[(PathBuf, PathBuf)]) -> Result<(), SecurityError> {
    for (at, (draft, path)) in dirs.iter().enumerate() {
        if let Err(error) = fs::rename(draft, path) {
            // Ignore rollback errors, and report the original one.
            for (draft, path) in dirs.iter().take(at) {
                let _ = fs::rename(path, draft);
            }
            return Err(failed("make", path)(error));
        }
    }
    Ok(())
}

/// Removes a directory tree, ignoring errors.
pub(super) fn remove_dir(path: &Path) {
    let _ = fs::remove_dir_all(path);
}

pub(super) fn remove(path: &Path) -> Result<(), SecurityError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(failed("remove", path)(error)),
        _ => Ok(()),
    }
}

/// Returns whether a non-empty file exists. A full disk may leave an empty one behind.
pub(super) fn exists_nonempty(path: &Path) -> bool {
    // An unreadable file counts as present; the later read reports the error.
    !matches!(files::durable::read_unless_empty(path), Ok(None))
}

/// Restricts an empty directory to its owner. Returns `Some` if other users can still access the directory.
pub(super) fn close(path: &Path) -> Result<Option<OpenDirectory>, SecurityError> {
    files::text::close_to_others(path).map_err(failed("close", path))
}

#[derive(Debug, Clone, Copy)]
pub(super) enum FileAccess {
    All,
    Owner,
}

impl FileAccess {
    const fn mode(self) -> u32 {
        match self {
            Self::All => 0o644,
            Self::Owner => 0o600,
        }
    }
}

/// Creates a file atomically.
pub(super) fn create(path: &Path, text: &str, readers: FileAccess) -> Result<(), SecurityError> {
    files::durable::create(path, text.as_bytes(), readers.mode()).map_err(failed("write", path))
}

/// Replaces a file atomically.
pub(super) fn replace(path: &Path, text: &str, readers: FileAccess) -> Result<(), SecurityError> {
    files::durable::replace(path, text.as_bytes(), readers.mode()).map_err(failed("write", path))
}

/// Writes and syncs a file in a draft directory. Not atomic: the caller removes the draft on failure.
pub(super) fn write(path: &Path, text: &str, readers: FileAccess) -> Result<(), SecurityError> {
    let mut options = OpenOptions::new();
    let options = options.write(true).create_new(true).mode(readers.mode());
    let written = options.open(path).and_then(|mut file| {
        file.write_all(text.as_bytes())?;
        file.sync_all()
    });
    written.map_err(failed("write", path))
}

pub(crate) fn read_cluster_keys(path: &Path) -> Result<ClusterKeys, SecurityError> {
    let text = read_secret(path)?;
    ClusterKeys::from_text(&text).map_err(|source| SecurityError::Key {
        path: path.to_owned(),
        source,
    })
}

/// Reads a secret file. Fails if other users can read it.
pub(super) fn read_secret(path: &Path) -> Result<Zeroizing<String>, SecurityError> {
    files::text::read_secret(path, PEER_SECURITY_FILE_BYTES_MAX).map_err(unread(path))
}

pub(super) fn read_text(path: &Path) -> Result<Zeroizing<String>, SecurityError> {
    files::text::read(path, PEER_SECURITY_FILE_BYTES_MAX).map_err(unread(path))
}

fn unread(path: &Path) -> impl FnOnce(TextFileError) -> SecurityError {
    move |error| match error {
        TextFileError::Io(source) => failed("read", path)(source),
        error => content(path, &error.to_string()),
    }
}

fn failed(doing: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> SecurityError {
    let path = path.to_owned();
    move |source| SecurityError::File {
        doing,
        path,
        source,
    }
}

fn content(path: &Path, reason: &str) -> SecurityError {
    SecurityError::Content {
        path: path.to_owned(),
        reason: reason.to_owned(),
    }
}
