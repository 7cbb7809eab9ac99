//! [`Disk`] on the local file system.

mod direct;
mod file;
mod shortage;

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::Builder;

use parking_lot::Mutex;
use rustix::fs::{FlockOperation, OFlags};
use sorted::Order as _;
use system::os::{self, Platform};

use super::{Disk, DiskFile, DiskSpace};
use crate::StoreError;

use self::direct::StagingBuffers;
use self::file::RealFile;
use self::shortage::with_descriptor;

#[derive(Debug)]
pub struct RealDisk {
    root: PathBuf,
    /// Lock files stay open, because closing one releases its lock.
    locks: Mutex<Vec<File>>,
    staging: Arc<StagingBuffers>,
    platform: &'static dyn Platform,
}

impl RealDisk {
    /// Opens the data directory at `path`, creating it with mode 0700 if it is missing. Fails if the path is a file or
    /// a dangling symbolic link.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, StoreError> {
        let path = path.as_ref();
        let root = directory(path).map_err(|source| StoreError::Io {
            what: format!("cannot use {} as data directory", path.display()),
            source,
        })?;
        Ok(Self {
            root,
            locks: Mutex::default(),
            staging: Arc::default(),
            platform: os::NATIVE,
        })
    }

    /// Replaces the native platform, so that tests on Linux can exercise the portable system calls.
    #[must_use]
    pub const fn with_platform(mut self, platform: &'static dyn Platform) -> Self {
        self.platform = platform;
        self
    }

    fn at(&self, path: &str) -> PathBuf {
        if path.is_empty() {
            self.root.clone()
        } else {
            self.root.join(path)
        }
    }
}

fn naming(path: &Path) -> impl FnOnce(io::Error) -> io::Error {
    move |error| match error.kind() {
        kind @ ErrorKind::PermissionDenied => {
            io::Error::new(kind, format!("{}: {error}", path.display()))
        }
        _ => error,
    }
}

/// Returns the canonical path of the directory, so that later changes to symbolic links have no effect.
fn directory(path: &Path) -> io::Result<PathBuf> {
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => path.canonicalize(),
        Ok(_) => Err(io::Error::new(
            ErrorKind::NotADirectory,
            "it is a file, not a directory",
        )),
        // Report a dangling symbolic link instead of creating its target.
        Err(error) if error.kind() == ErrorKind::NotFound && path.is_symlink() => Err(
            io::Error::new(ErrorKind::NotFound, "it is a symbolic link to nothing"),
        ),
        Err(error) if error.kind() == ErrorKind::NotFound => make_directory(path),
        Err(error) => Err(error),
    }
}

/// Creates the directory and its parents, and syncs the new directory entries.
fn make_directory(path: &Path) -> io::Result<PathBuf> {
    let made = missing(path);
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)?;
    let root = path.canonicalize()?;
    for holder in root.ancestors().skip(1).take(made) {
        File::open(holder)?.sync_all()?;
    }
    Ok(root)
}

fn missing(path: &Path) -> usize {
    path.ancestors()
        .take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists())
        .count()
}

impl Disk for RealDisk {
    fn open(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        let path = self.at(path);
        let file = with_descriptor(|| options().open(&path)).map_err(naming(&path))?;
        Ok(Box::new(RealFile::new(file, self)))
    }

    fn create(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        let mut new = options();
        new.create_new(true).mode(0o600);
        let path = self.at(path);
        let file = with_descriptor(|| new.open(&path)).map_err(naming(&path))?;
        Ok(Box::new(RealFile::new(file, self)))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let dir = self.at(dir);
        let entries = match with_descriptor(|| fs::read_dir(&dir)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(naming(&dir))?,
        };
        let mut names = Vec::new();
        for entry in entries {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.order();
        Ok(names)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        let dir = self.at(dir);
        let made = fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&dir);
        made.map_err(naming(&dir))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        ignore_not_found(fs::remove_file(self.at(path)))
    }

    fn remove_dir(&self, dir: &str) -> io::Result<()> {
        ignore_not_found(with_descriptor(|| fs::remove_dir_all(self.at(dir))))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.at(from), self.at(to))
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        with_descriptor(|| File::open(self.at(dir)))?.sync_all()
    }

    fn lock(&self, path: &str) -> io::Result<()> {
        let file = options()
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(self.at(path))
            .map_err(naming(&self.at(path)))?;
        rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        self.locks.lock().push(file);
        Ok(())
    }

    fn moves_blocks(&self) -> bool {
        let locks = self.locks.lock();
        locks
            .first()
            .is_some_and(|file| self.platform.is_copy_on_write(file))
    }

    fn block_bytes(&self) -> io::Result<u64> {
        Ok(rustix::fs::statvfs(&self.root)?.f_bsize)
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        Ok(self.space()?.map(|space| space.free_bytes))
    }

    fn space(&self) -> io::Result<Option<DiskSpace>> {
        let found = rustix::fs::statvfs(&self.root)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        let used = found.f_blocks.saturating_sub(found.f_bfree);
        // Some network file systems report a total size of 0, which means unknown.
        Ok((found.f_blocks > 0).then(|| DiskSpace {
            used_bytes: bytes(used),
            free_bytes: bytes(found.f_bavail),
        }))
    }

    fn name(&self) -> String {
        self.root.display().to_string()
    }

    fn sync_files(&self, files: &[Arc<dyn DiskFile>], at_once: usize) -> io::Result<()> {
        let next = AtomicUsize::new(0);
        let work = || {
            while let Some(file) = files.get(next.fetch_add(1, Ordering::Relaxed)) {
                file.sync_data()?;
            }
            Ok(())
        };
        match files {
            [] => Ok(()),
            [file] => file.sync_data(),
            _ => in_threads(at_once.min(files.len()), work),
        }
    }
}

/// Runs `work` on up to `count` threads, including the calling thread. Returns the first error.
fn in_threads(count: usize, work: impl Fn() -> io::Result<()> + Sync) -> io::Result<()> {
    std::thread::scope(|scope| {
        let start = |_| Builder::new().spawn_scoped(scope, &work).ok();
        let threads: Vec<_> = (1..count).map_while(start).collect();
        let mut result = work();
        for thread in threads {
            let ended = thread
                .join()
                .unwrap_or_else(|_| Err(io::Error::other("a sync panicked")));
            result = result.and(ended);
        }
        result
    })
}

/// Returns open options that never follow a symbolic link, so that the log touches only its own files.
fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options
        .read(true)
        .write(true)
        .custom_flags(OFlags::NOFOLLOW.bits().cast_signed());
    options
}

fn ignore_not_found(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

#[cfg(test)]
mod tests;
