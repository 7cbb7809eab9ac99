//! Creates and inspects the servers' data directories, and controls their pages in the page cache.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use tempfile::TempDir;

/// Creates a directory for the servers' data, which is removed on drop.
pub(crate) fn scratch(dir: &Path) -> Result<TempDir> {
    TempDir::new_in(dir).context("create a directory for the data")
}

/// Writes all dirty pages of the file system that holds `dir`.
pub(crate) fn sync(dir: &Path) -> Result<()> {
    nix::unistd::syncfs(File::open(dir)?).context("sync the file system")
}

/// Removes the files under `dir` from the page cache.
pub(crate) fn evict(dir: &Path) -> Result<()> {
    // Only clean pages can be evicted. One `syncfs` is much faster than an `fsync` of thousands of files.
    sync(dir)?;
    for path in files(dir) {
        let file = match File::open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            file => file.with_context(|| format!("open {}", path.display()))?,
        };
        posix_fadvise(file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?;
    }
    Ok(())
}

/// Lists the regular files under `dir`. Ignores errors, because the servers delete files concurrently.
pub(crate) fn files(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in dir.read_dir().into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => found.extend(files(&entry.path())),
            Ok(kind) if kind.is_file() => found.push(entry.path()),
            _ => {}
        }
    }
    found
}

pub(crate) fn allocated_bytes(files: &[PathBuf]) -> u64 {
    let existing = files.iter().filter_map(|file| file.metadata().ok());
    existing.map(|metadata| metadata.blocks() * 512).sum()
}
